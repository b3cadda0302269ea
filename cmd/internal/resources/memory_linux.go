package resources

import (
	"io/fs"
	"math"
	"os"
	"path"
	"strconv"
	"strings"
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

// cgroupMemory returns the lowest memory limit of this process's control groups, versions 1 and 2, or math.MaxUint64 if
// there is none. root is the root of the file system.
func cgroupMemory(root fs.FS) uint64 {
	lowest := uint64(math.MaxUint64)
	groups := memoryGroups(readLines(root, "proc/self/cgroup"))
	for _, m := range cgroupMounts(readLines(root, "proc/self/mountinfo")) {
		group, ok := groups[m.version]
		if !ok {
			continue
		}
		// A container sees only its own part of the tree, which begins at m.root. The path of the group starts at the
		// root of the whole tree, or at that of the container.
		for at := path.Join("/", strings.TrimPrefix(group, m.root)); ; at = path.Dir(at) {
			for _, name := range limitFiles[m.version] {
				lowest = min(lowest, readLimit(root, strings.TrimPrefix(path.Join(m.at, at, name), "/")))
			}
			if at == "/" {
				break
			}
		}
	}
	return lowest
}

// limitFiles are the files that contain the limits of a control group, by version.
var limitFiles = map[int][]string{1: {"memory.limit_in_bytes"}, 2: {"memory.max", "memory.high"}}

// memoryGroups returns the control groups of the process by version. It reads lines such as
// "0::/system.slice/kring.service" and "9:memory:/docker/1f".
func memoryGroups(lines []string) map[int]string {
	groups := map[int]string{}
	for _, line := range lines {
		fields := strings.SplitN(line, ":", 3)
		switch {
		case len(fields) != 3:
		case fields[0] == "0" && fields[1] == "":
			groups[2] = fields[2]
		case hasWord(fields[1], "memory"):
			groups[1] = fields[2]
		}
	}
	return groups
}

// cgroupMount is a directory where control groups are mounted.
type cgroupMount struct {
	version  int
	root, at string // directory at shows the tree from root on
}

// cgroupMounts reads lines such as "34 25 0:30 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw".
func cgroupMounts(lines []string) (mounts []cgroupMount) {
	for _, line := range lines {
		place, kind, ok := strings.Cut(line, " - ")
		places, kinds := strings.Fields(place), strings.Fields(kind)
		if !ok || len(places) < 5 || len(kinds) < 3 {
			continue
		}
		switch {
		case kinds[0] == "cgroup2":
			mounts = append(mounts, cgroupMount{version: 2, root: places[3], at: places[4]})
		case kinds[0] == "cgroup" && hasWord(kinds[2], "memory"):
			mounts = append(mounts, cgroupMount{version: 1, root: places[3], at: places[4]})
		}
	}
	return mounts
}

func hasWord(list, word string) bool {
	for item := range strings.SplitSeq(list, ",") {
		if item == word {
			return true
		}
	}
	return false
}

func readLines(root fs.FS, name string) []string {
	b, err := fs.ReadFile(root, name)
	if err != nil {
		return nil // no control groups here
	}
	return strings.Split(strings.TrimSpace(string(b)), "\n")
}

// readLimit returns the limit in a file. "max" or a missing file means no limit.
func readLimit(root fs.FS, name string) uint64 {
	b, err := fs.ReadFile(root, name)
	if err != nil {
		return math.MaxUint64
	}
	limit, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return math.MaxUint64
	}
	return limit
}
