package resources

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// cgroupDirs returns the directories of this process's control groups and of those above them, in versions 1 and 2. The
// limits of all of them apply. root is the root of the file system.
func cgroupDirs(root fs.FS, controller string) (dirs []string) {
	groups := groupsOf(readLines(root, "proc/self/cgroup"), controller)
	for _, m := range cgroupMounts(readLines(root, "proc/self/mountinfo"), controller) {
		group, ok := groups[m.version]
		if !ok {
			continue
		}
		// A container sees only its own part of the tree, which begins at m.root. The path of the group starts at the
		// root of the whole tree, or at that of the container.
		for at := path.Join("/", strings.TrimPrefix(group, m.root)); ; at = path.Dir(at) {
			dirs = append(dirs, strings.TrimPrefix(path.Join(m.mountPoint, at), "/"))
			if at == "/" {
				break
			}
		}
	}
	return dirs
}

// groupsOf returns the control groups of the process by version. It reads lines such as
// "0::/system.slice/kring.service" and "9:memory:/docker/1f".
func groupsOf(lines []string, controller string) map[int]string {
	groups := map[int]string{}
	for _, line := range lines {
		fields := strings.SplitN(line, ":", 3)
		switch {
		case len(fields) != 3:
		case fields[0] == "0" && fields[1] == "":
			groups[2] = fields[2]
		case slices.Contains(strings.Split(fields[1], ","), controller):
			groups[1] = fields[2]
		}
	}
	return groups
}

// cgroupMount is a directory where control groups are mounted.
type cgroupMount struct {
	version          int
	root, mountPoint string // mountPoint shows the tree from root on
}

// cgroupMounts reads lines such as "34 25 0:30 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw".
func cgroupMounts(lines []string, controller string) (mounts []cgroupMount) {
	for _, line := range lines {
		place, kind, ok := strings.Cut(line, " - ")
		places, kinds := strings.Fields(place), strings.Fields(kind)
		if !ok || len(places) < 5 || len(kinds) < 3 {
			continue
		}
		switch {
		case kinds[0] == "cgroup2":
			mounts = append(mounts, cgroupMount{version: 2, root: places[3], mountPoint: places[4]})
		case kinds[0] == "cgroup" && slices.Contains(strings.Split(kinds[2], ","), controller):
			mounts = append(mounts, cgroupMount{version: 1, root: places[3], mountPoint: places[4]})
		}
	}
	return mounts
}

func readLines(root fs.FS, name string) []string {
	b, err := fs.ReadFile(root, name)
	if err != nil {
		return nil // no control groups here
	}
	return strings.Split(strings.TrimSpace(string(b)), "\n")
}

// readNumbers returns the numbers in a file of one line. If the file is missing or sets no limit, as "max" and -1 do, it
// returns nil.
func readNumbers(root fs.FS, name string) (numbers []uint64) {
	for word := range strings.FieldsSeq(strings.Join(readLines(root, name), " ")) {
		n, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			return nil
		}
		numbers = append(numbers, n)
	}
	return numbers
}
