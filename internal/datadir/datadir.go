// Package datadir keeps the data directories of different roles apart. A directory belongs to the role whose files are in
// it. A directory with none of them may be used only if it is empty, apart from what an interrupted first start leaves.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Role is the kind of member that a data directory belongs to.
type Role string

// The roles that have a data directory.
const (
	Coordinator Role = "coordinator"
	Node        Role = "node"
)

// LockName is the name of the file that a member locks while it uses its directory.
const LockName = "LOCK"

// ErrForeign means that a directory holds files of another role, or files that Kring has not written.
var ErrForeign = errors.New("not a data directory of this member")

// markerFiles holds the files that show whose a directory is. The identity file comes first. If only that one is missing, the
// directory is damaged, and still belongs to the role.
var markerFiles = map[Role][]string{
	Coordinator: {"coordinator.json", "NEW", "REMOVED", "snapshots"},
	Node:        {"IDENTITY", "QUARANTINED", "STARTS", "SETTINGS", "RESTORED"},
}

// preIdentityFiles holds the files that a member may write before its identity file.
var preIdentityFiles = map[string]bool{
	LockName: true, "RESERVE": true, "log": true, "data": true, "gossip-addresses": true, "ACCESS": true, "HISTORY": true,
	"lost+found": true, // exists in the root of a mounted file system
}

// logSuffixes holds the endings of the files in the log of each role.
var logSuffixes = map[Role][]string{Coordinator: {".wal", ".db"}, Node: {".log"}}

// BelongsToRole reports whether a directory with files of these names belongs to role.
func BelongsToRole(role Role, names []string) bool {
	return slices.ContainsFunc(markerFiles[role], func(file string) bool { return slices.Contains(names, file) })
}

// ListNames returns the names in dir. There are none if dir does not exist.
func ListNames(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = e.Name()
	}
	return names, nil
}

// CheckDir is Check for a directory of the operating system.
func CheckDir(role Role, dir string) error {
	names, err := ListNames(dir)
	if err != nil {
		return err
	}
	log, err := ListNames(filepath.Join(dir, "log"))
	if err != nil {
		return err
	}
	return Check(role, dir, names, log)
}

// Check returns ErrForeign unless a member of this role may use dir. names holds the names in dir, and log those in its
// subdirectory log. Check changes nothing.
func Check(role Role, dir string, names, log []string) error {
	if BelongsToRole(role, names) {
		return nil
	}
	remedy := fmt.Sprintf("nothing was changed; give the %s a directory of its own, such as %s", role, suggestDir(role, dir))
	for other := range markerFiles {
		if other != role && (BelongsToRole(other, names) || slices.ContainsFunc(log, func(name string) bool { return isLogFile(other, name) })) {
			return fmt.Errorf("%w: %s is the data directory of a %s: %s", ErrForeign, dir, other, remedy)
		}
	}
	var unknown []string
	for _, name := range names {
		if !preIdentityFiles[name] && !isHiddenOrTemp(name) {
			unknown = append(unknown, name)
		}
	}
	for _, name := range log {
		if !isLogFile(role, name) && !isHiddenOrTemp(name) {
			unknown = append(unknown, filepath.Join("log", name))
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	slices.Sort(unknown)
	return fmt.Errorf("%w: %s holds no data of a %s and is not empty, there is %s in it: %s", ErrForeign, dir, role, abbreviateList(unknown), remedy)
}

// suggestDir returns a directory for role in place of dir. If dir is named after a role, the suggestion lies beside it: an
// operator who replaces that member's disk deletes everything inside.
func suggestDir(role Role, dir string) string {
	dir = filepath.Clean(dir)
	if named := Role(filepath.Base(dir)); named != role && markerFiles[named] != nil {
		dir = filepath.Dir(dir)
	}
	return filepath.Join(dir, string(role))
}

func isLogFile(role Role, name string) bool {
	return slices.ContainsFunc(logSuffixes[role], func(suffix string) bool { return strings.HasSuffix(name, suffix) })
}

// isHiddenOrTemp reports whether a file is hidden or temporary. File managers, network file systems and interrupted writes
// leave such files.
func isHiddenOrTemp(name string) bool {
	return strings.HasPrefix(name, ".") || strings.HasSuffix(name, ".tmp") || strings.HasSuffix(name, ".new")
}

const maxListedFiles = 3

func abbreviateList(names []string) string {
	if len(names) <= maxListedFiles {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedFiles], ", "), len(names)-maxListedFiles)
}
