// Package diskio has the errors and the file operations that all packages of the store share.
package diskio

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/internal/cold"
)

// Package store exports and documents these errors.
var (
	ErrCorrupt = errors.New("store: corrupt")
	ErrClosed  = errors.New("store: closed")
)

// CorruptionAdvice says what an operator can do about ErrCorrupt.
const CorruptionAdvice = "this copy cannot be trusted: keep the data directory aside for inspection, check the disk, and " +
	"start the node with an empty directory so that it is rebuilt from the other copies"

// CorruptAt returns the error for damage at offset of a file.
func CorruptAt(file string, offset int64, what string) error {
	return fmt.Errorf("%w: %s at offset %d: %s; %s", ErrCorrupt, file, offset, what, CorruptionAdvice)
}

// StoppedError is the ErrClosed of a store that has stopped permanently, with the cause.
type StoppedError struct{ Cause error }

func (e *StoppedError) Error() string   { return fmt.Sprintf("%v: stopped by: %v", ErrClosed, e.Cause) }
func (e *StoppedError) Unwrap() []error { return []error{ErrClosed, e.Cause} }

// WrapPebbleError adds context to an error from Pebble. A corruption error becomes an ErrCorrupt.
func WrapPebbleError(err error) error {
	switch {
	case err == nil || errors.Is(err, ErrCorrupt):
		return err
	case pebble.IsCorruptionError(err):
		return fmt.Errorf("%w: data: %w; %s", ErrCorrupt, err, CorruptionAdvice)
	}
	return fmt.Errorf("store: data: %w", err)
}

// IsUnreadable reports whether err shows that a part of a file is wrong or gone. Other errors say nothing about the file.
func IsUnreadable(err error) bool {
	return errors.Is(WrapPebbleError(err), ErrCorrupt) || errors.Is(err, syscall.EIO) || errors.Is(err, iofs.ErrNotExist)
}

// IsNoSpace reports whether err says that there is no space, on the disk or in a quota.
func IsNoSpace(err error) bool { return vfs.IsNoSpaceError(err) || errors.Is(err, syscall.EDQUOT) }

// IsNotExist reports whether err says that a file does not exist.
func IsNotExist(err error) bool { return errors.Is(err, iofs.ErrNotExist) }

// ReadPrefix returns the first bytes of a file, or all if it is shorter.
func ReadPrefix(fs vfs.FS, name string, length int64) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	b := make([]byte, length)
	n, err := cold.ReadInBackground(f, b, 0)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return b[:n], errors.Join(err, f.Close())
}

// SyncDir makes the names in dir durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// MakeDir creates dir and its missing parents, durably.
func MakeDir(fs vfs.FS, dir string) error {
	var above []string // directories with a new entry to sync
	for d := dir; ; {
		if _, err := fs.Stat(d); err == nil {
			break
		}
		parent := fs.PathDir(d)
		above = append(above, parent)
		if parent == d {
			break
		}
		d = parent
	}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, d := range above {
		if err := SyncDir(fs, d); err != nil {
			return err
		}
	}
	return nil
}
