package spill

import (
	"errors"
	"fmt"
	"os"
)

// File is a temporary file.
type File struct {
	*os.File
	unlinked bool
}

// Create returns a new file in the directory for temporary files. Where the system allows it, the file has no name, so that a
// killed process leaves nothing behind.
func Create() (*File, error) {
	f, err := os.CreateTemp("", "kring-")
	if err != nil {
		return nil, ExplainError(err)
	}
	return &File{File: f, unlinked: os.Remove(f.Name()) == nil}, nil
}

// Close closes and removes the file. f may be nil.
func (f *File) Close() error {
	if f == nil {
		return nil
	}
	err := f.File.Close()
	if !f.unlinked {
		err = errors.Join(err, os.Remove(f.Name()))
	}
	return err
}

// ExplainError adds the remedy to an error of a temporary file. It returns nil for nil.
func ExplainError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: set TMPDIR to a writable directory with free space", err)
}
