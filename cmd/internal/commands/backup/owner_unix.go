//go:build unix

package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// owner is the user and the group of a directory.
type owner struct{ user, group int }

// ownerOf returns the owner of dir. If dir is missing, it returns that of the nearest directory above it.
func ownerOf(dir string) (owner, error) {
	dir, err := filepath.Abs(dir)
	for err == nil {
		var info fs.FileInfo
		if info, err = os.Stat(dir); err == nil {
			if s, ok := info.Sys().(*syscall.Stat_t); ok {
				return owner{int(s.Uid), int(s.Gid)}, nil
			}
			return owner{os.Getuid(), os.Getgid()}, nil
		}
		if errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir) {
			dir, err = filepath.Dir(dir), nil
		}
	}
	return owner{}, err
}

// chownAll changes the owner of dir and of everything in it, if root runs this process. Otherwise a service with a user of its
// own could not open what root has created.
func (o owner) chownAll(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, o.user, o.group)
	})
}
