package resources

import (
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/internal/machine"
	"github.com/kringdb/kring/internal/system"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// CoreSetMeter measures the cores on which this process may run. Other members and programs may use them too.
// Calls of its methods must not overlap.
type CoreSetMeter struct {
	quotas []*kringv1.CoreSet_Quota // as Cores last read them
	last   coreTimes
	waits  threadWaits
}

// bootID names the running kernel. The containers of a machine share it.
var bootID = sync.OnceValues(func() ([]byte, error) { return os.ReadFile("/proc/sys/kernel/random/boot_id") })

// Cores returns how many cores this process can keep busy, such as 0.25. GOMAXPROCS is only an upper bound: Go rounds a
// container's limit up, and to at least 2. Each call reads the limits again, because they can change while a container
// runs.
func (m *CoreSetMeter) Cores() float64 {
	quotas := cgroupQuotas(os.DirFS("/"))
	m.quotas = nil
	for _, q := range quotas {
		// Containers see one group under different paths, but with the same inode.
		var dir unix.Stat_t
		if unix.Stat("/"+q.dir, &dir) == nil { // otherwise it has just been removed
			id := machineID(dir.Dev, dir.Ino)
			m.quotas = append(m.quotas, &kringv1.CoreSet_Quota{Id: id, Cores: float32(q.cores)})
		}
	}
	cores := min(lowestQuota(quotas), float64(runtime.GOMAXPROCS(0)))
	var bound unix.CPUSet
	if unix.SchedGetaffinity(0, &bound) == nil { // it fails only with more than 1,024 cores
		cores = min(cores, float64(bound.Count()))
	}
	return cores
}

// DiskID returns the same number for all directories on one file system of one machine; 0: not known.
func DiskID(dir string) uint64 {
	var stat unix.Stat_t
	if system.Simulated() != nil || unix.Stat(dir, &stat) != nil {
		return 0
	}
	return machineID(stat.Dev)
}

// machineID turns numbers that are unique on this machine into one that is unique in a cluster; 0: not known.
func machineID(numbers ...any) uint64 {
	boot, err := bootID()
	if err != nil {
		return 0
	}
	hash := fnv.New64a()
	hash.Write(fmt.Append(nil, boot, numbers))
	return hash.Sum64()
}

// coreTimes sums the seconds of some cores since the start of the machine.
type coreTimes struct {
	id         uint64
	cores      uint32
	idle, busy float64
}

// Measure returns the cores, and how busy they were since the last call. The first call counts none as idle. It
// returns nil if the system hides the figures.
func (m *CoreSetMeter) Measure() *kringv1.CoreSet {
	if system.Simulated() != nil {
		return nil
	}
	now, err := readCoreTimes()
	if err != nil {
		return nil
	}
	before := m.last
	m.last = now
	if before == (coreTimes{}) {
		return &kringv1.CoreSet{Id: now.id, Cores: now.cores, Quotas: m.quotas}
	}
	set := now.since(before)
	if set == nil {
		return nil
	}
	set.Quotas = m.quotas
	// Reading the waits opens a file for each thread, and threads hardly wait while many cores are idle.
	earlier := m.waits
	m.waits = threadWaits{}
	if set.GetIdleCores() < float32(set.GetCores())/2 {
		m.waits = readThreadWaits()
		set.WaitingThreads = m.waits.since(earlier)
	}
	return set
}

// threadWaits is the time in which this process's threads were ready to run and had no core. The zero value is unknown.
type threadWaits struct {
	at    time.Time
	total time.Duration
}

func readThreadWaits() threadWaits {
	threads, err := procfs.AllThreads(os.Getpid())
	if err != nil {
		return threadWaits{}
	}
	waits := threadWaits{at: time.Now()}
	for _, thread := range threads {
		if stat, err := thread.Schedstat(); err == nil { // otherwise it has ended, or the kernel does not count
			waits.total += time.Duration(stat.WaitingNanoseconds)
		}
	}
	return waits
}

// since returns the mean number of waiting threads. A thread that ends takes its waits out of the total.
func (w threadWaits) since(earlier threadWaits) float32 {
	if earlier.at.IsZero() || w.total <= earlier.total {
		return 0
	}
	return float32(w.total-earlier.total) / float32(w.at.Sub(earlier.at))
}

func (t coreTimes) since(before coreTimes) *kringv1.CoreSet {
	idle, busy := t.idle-before.idle, t.busy-before.busy
	if t.id != before.id || idle+busy <= 0 {
		return nil
	}
	return &kringv1.CoreSet{Id: t.id, Cores: t.cores, IdleCores: float32(float64(t.cores) * idle / (idle + busy))}
}

func readCoreTimes() (coreTimes, error) {
	boot, err := bootID()
	if err != nil {
		return coreTimes{}, err
	}
	var bound unix.CPUSet
	if err := unix.SchedGetaffinity(0, &bound); err != nil {
		return coreTimes{}, err
	}
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return coreTimes{}, err
	}
	stat, err := proc.Stat()
	if err != nil {
		return coreTimes{}, err
	}
	return sumCoreTimes(boot, &bound, stat.CPU), nil
}

// sumCoreTimes counts the time of programs with a low priority as idle, because they yield it to a node.
func sumCoreTimes(boot []byte, bound *unix.CPUSet, all map[int64]procfs.CPUStat) coreTimes {
	id := machine.CoreSetID(crc32.ChecksumIEEE(boot), crc32.ChecksumIEEE(fmt.Append(nil, *bound)))
	t := coreTimes{id: id, cores: uint32(bound.Count())}
	for core, s := range all {
		if bound.IsSet(int(core)) {
			t.idle += s.Idle + s.Iowait + s.Nice
			t.busy += s.User + s.System + s.IRQ + s.SoftIRQ + s.Steal
		}
	}
	return t
}
