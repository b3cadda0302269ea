package resources

import (
	"io/fs"
	"math"
	"os"
	"path"
	"syscall"
)

// memoryBytes returns how much memory this process may use. That is the machine's memory, or the lowest limit of its
// control group and those above it. Containers and systemd (MemoryMax=, MemoryHigh=) set such limits. 0 means unknown.
func memoryBytes() uint64 {
	memory := uint64(math.MaxUint64)
	var info syscall.Sysinfo_t
	if err := syscall.Sysinfo(&info); err == nil {
		memory = uint64(info.Totalram) * uint64(info.Unit) //nolint:unconvert // narrower on 32-bit systems
	}
	if memory = min(memory, cgroupMemory(os.DirFS("/"))); memory == math.MaxUint64 {
		return 0
	}
	return memory
}

// cgroupMemory returns the lowest memory limit of this process's control groups, or math.MaxUint64 if there is none.
func cgroupMemory(root fs.FS) uint64 {
	lowest := uint64(math.MaxUint64)
	for _, dir := range cgroupDirs(root, "memory") {
		for _, name := range []string{"memory.limit_in_bytes", "memory.max", "memory.high"} {
			if limit := readNumbers(root, path.Join(dir, name)); len(limit) == 1 {
				lowest = min(lowest, limit[0])
			}
		}
	}
	return lowest
}
