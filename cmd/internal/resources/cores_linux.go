package resources

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"

	"github.com/prometheus/procfs"
	"golang.org/x/sys/unix"
)

// quota is the CPU limit of a control group.
type quota struct {
	dir   string // of the group, without the leading slash
	cores float64
}

// cgroupQuotas returns the CPU limits of this process's control groups and of those above them.
func cgroupQuotas(root fs.FS) (quotas []quota) {
	for _, dir := range cgroupDirs(root, "cpu") {
		var quotaAndPeriod []uint64 // version 2 has both in the first file
		for _, name := range []string{"cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us"} {
			quotaAndPeriod = append(quotaAndPeriod, readNumbers(root, path.Join(dir, name))...)
		}
		if n := quotaAndPeriod; len(n) == 2 && n[0] > 0 && n[1] > 0 {
			quotas = append(quotas, quota{dir: dir, cores: float64(n[0]) / float64(n[1])})
		}
	}
	return quotas
}

// lowestQuota returns the lowest limit in cores, or infinity if there is none.
func lowestQuota(quotas []quota) float64 {
	lowest := math.Inf(1)
	for _, q := range quotas {
		lowest = min(lowest, q.cores)
	}
	return lowest
}

// SplitCores gives half of this process's cores to its children, and the others to their children. With one core, it does nothing.
func SplitCores() error {
	var first, second unix.CPUSet
	if err := unix.SchedGetaffinity(0, &second); err != nil || second.Count() < 2 {
		return os.NewSyscallError("sched_getaffinity", err)
	}
	for core := 0; first.Count()+1 < second.Count(); core++ {
		if second.IsSet(core) {
			first.Set(core)
			second.Clear(core)
		}
	}
	all, err := procfs.AllProcs()
	if err != nil {
		return err
	}
	parents := map[int]int{}
	for _, p := range all {
		if stat, err := p.Stat(); err == nil { // otherwise it has ended, or belongs to another user
			parents[p.PID] = stat.PPID
		}
	}
	for pid, parent := range parents {
		switch os.Getpid() {
		case parent:
			err = errors.Join(err, setAffinity(pid, &first))
		case parents[parent]:
			err = errors.Join(err, setAffinity(pid, &second))
		}
	}
	return err
}

// setAffinity binds all threads of a process to cores. A process or thread that has ended is no error.
func setAffinity(pid int, cores *unix.CPUSet) error {
	threads, err := procfs.AllThreads(pid)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, t := range threads {
		if err := unix.SchedSetaffinity(t.PID, cores); err != nil && !errors.Is(err, unix.ESRCH) {
			return fmt.Errorf("bind process %d to its cores: %w", pid, err)
		}
	}
	return nil
}
