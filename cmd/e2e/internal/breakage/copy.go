package breakage

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// copyLiveDir replaces the directory to with a copy of from, whose owner may write to it meanwhile. It leaves out
// files that disappear before they are copied. With empty, the new directory has no files.
func copyLiveDir(to, from string, empty bool) error {
	if err := errors.Join(os.RemoveAll(to), os.MkdirAll(to, 0o750)); err != nil || empty {
		return err
	}
	return filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		if err == nil {
			err = copyEntry(to, from, path, e)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func copyEntry(to, from, path string, e fs.DirEntry) error {
	below, err := filepath.Rel(from, path)
	if err != nil {
		return err
	}
	target := filepath.Join(to, below)
	switch {
	case e.IsDir():
		return os.MkdirAll(target, 0o750)
	case !e.Type().IsRegular():
		return nil
	}
	source, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }() // only read
	file, err := os.OpenFile(target, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(file, source)
	return errors.Join(err, file.Close())
}
