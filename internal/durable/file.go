// Package durable creates files and directories that survive a power cut.
package durable

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// tempFileMode is the mode that os.CreateTemp gives a file.
const tempFileMode fs.FileMode = 0o600

// ReplaceFile writes a temporary file in the directory of path, syncs it, renames it and syncs the directory. The file
// at path is therefore always complete, even after a crash. A symbolic link stays, and its target is replaced.
func ReplaceFile(path string, mode fs.FileMode, write func(io.Writer) error) error {
	path, err := resolveSymlinks(path)
	if err != nil {
		return err
	}
	// A crash can leave the temporary file behind. Package datadir recognises it by its suffix.
	return replace(path, filepath.Base(path)+".*.tmp", mode, write)
}

// WriteFile is ReplaceFile for data in memory.
func WriteFile(path string, data []byte, mode fs.FileMode) error {
	return ReplaceFile(path, mode, bytesWriter(data))
}

// WriteFileWithTempPrefix is WriteFile with mode 0600, for callers that clean up after a crash: the name of the temporary file
// begins with prefix. It follows no link, so that this file is always in the directory of path.
func WriteFileWithTempPrefix(path, prefix string, data []byte) error {
	return replace(path, prefix, tempFileMode, bytesWriter(data))
}

func bytesWriter(data []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}
}

func replace(path, pattern string, mode fs.FileMode, write func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), pattern)
	if err != nil {
		return err
	}
	if err = write(f); err == nil && mode != tempFileMode { // some network mounts refuse every chmod
		err = f.Chmod(mode)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return syncDirectory(filepath.Dir(path))
}

// maxLinks limits a chain of symbolic links.
const maxLinks = 40

// resolveSymlinks returns the path that the symbolic links at path lead to. Nothing may be there yet.
func resolveSymlinks(path string) (string, error) {
	for range maxLinks {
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
