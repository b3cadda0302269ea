package output

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ReplaceFile writes another file beside path, syncs it and renames it. So the file at path is always complete, also after
// a crash.
// A link stays, and its target is replaced.
func ReplaceFile(path string, mode fs.FileMode, write func(io.Writer) error) (err error) {
	if path, err = behindLinks(path); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer func() {
		if err == nil {
			return
		}
		if rerr := os.Remove(f.Name()); !errors.Is(rerr, fs.ErrNotExist) { // it has its name already
			err = errors.Join(err, rerr)
		}
	}()
	if err = write(f); err == nil {
		err = f.Chmod(mode)
	}
	if err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// mostLinks limits a chain of symbolic links.
const mostLinks = 40

// behindLinks returns the path that the symbolic links at path lead to. Nothing may be there yet.
func behindLinks(path string) (string, error) {
	for range mostLinks {
		target, err := os.Readlink(path)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.EINVAL) { // EINVAL: no link
			return path, nil
		}
		if err != nil {
			return "", err
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = target
	}
	return "", fmt.Errorf("%s: too many symbolic links", path)
}
