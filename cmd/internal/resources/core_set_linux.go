package resources

import (
	"fmt"
	"hash/crc32"
	"os"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/internal/machine"
	"github.com/kringdb/kring/internal/system"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// CoreSetMeter measures the cores on which this process may run. Other members and programs may use them too.
type CoreSetMeter struct{ last coreTimes }

// coreTimes sums the seconds of some cores since the start of the machine.
type coreTimes struct {
	id         uint64
	cores      uint32
	idle, busy float64
}

// Measure returns the cores, and how idle they were since the last call. The first call counts none as idle. It
// returns nil if the system hides the figures. Calls must not overlap.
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
		return &kringv1.CoreSet{Id: now.id, Cores: now.cores}
	}
	return now.since(before)
}

func (t coreTimes) since(before coreTimes) *kringv1.CoreSet {
	idle, busy := t.idle-before.idle, t.busy-before.busy
	if t.id != before.id || idle+busy <= 0 {
		return nil
	}
	return &kringv1.CoreSet{Id: t.id, Cores: t.cores, IdleCores: float32(float64(t.cores) * idle / (idle + busy))}
}

func readCoreTimes() (coreTimes, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id") // the containers of a machine share it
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
