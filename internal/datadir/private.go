package datadir

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// othersMode has the permissions of the group and of other users.
const othersMode = 0o077

// CreatePrivately makes all files and directories that this process creates from now on private to its user, whatever
// umask it has inherited. Pebble and raft offer no other way to choose their modes.
func CreatePrivately() { syscall.Umask(othersMode) }

// MakePrivate takes the permissions of other users from the entries of dir, which protects everything below them.
// Older releases, copies and Kubernetes leave such permissions. dir itself keeps its mode, because it may be the root
// of a volume that belongs to another user. A failure is only logged, because some network file systems refuse every
// chmod.
func MakePrivate(dir string, logger *slog.Logger) {
	names, err := ListNames(dir)
	errs := []error{err}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return name == "lost+found" }) {
		path := filepath.Join(dir, name)
		info, err := os.Stat(path)
		if err == nil && info.Mode()&othersMode != 0 {
			err = os.Chmod(path, info.Mode()&^othersMode)
		}
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	if err := errors.Join(errs...); err != nil {
		logger.Warn("other users of this machine may be able to read the data: give the directory the mode 0700",
			"directory", dir, "error", err)
	}
}
