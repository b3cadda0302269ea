package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// MkdirAll creates a directory and its parents with mode 0700, so that they survive a crash.
func MkdirAll(dir string) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	if err := MkdirAll(parent); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	if err := syncDirectory(parent); err != nil {
		return errors.Join(err, os.Remove(dir)) // otherwise, the next call would take it for durable
	}
	return nil
}

// RemoveAll removes a directory with its contents, so that it does not return after a crash.
func RemoveAll(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return syncDirectory(filepath.Dir(filepath.Clean(dir)))
}

// syncDirectory accepts a file system that cannot sync directories, such as some SMB and FUSE mounts.
func syncDirectory(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err = f.Sync(); isDirSyncUnsupported(dir, err) {
		err = nil
	}
	return errors.Join(err, f.Close())
}

// isDirSyncUnsupported reports whether err means that the file system of dir lacks the call. A failed write of a device can have
// the same codes, so the type of the file system decides.
func isDirSyncUnsupported(dir string, err error) bool {
	refused := errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.ENOTTY)
	return refused && !syncsDirectories(dir)
}
