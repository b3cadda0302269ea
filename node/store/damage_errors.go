package store

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// Only data that was read and is wrong proves that a directory is damaged. An error of the operating system does not. A
// full disk, a quota, missing permission, a read-only file system or too few open files say nothing about the data.
// Such an error stops the store, which leaves the directory as it is. The store can be opened again once the cause is
// gone.
//
// A failed write or sync is no exception, although the operating system may then show data that the disk lacks. The
// next start writes and syncs again everything that no successful sync covers. The store does this with the newest
// frames of the log (segment.resync), and Pebble with its list of tables. Each table was synced before that list named
// it. The file system's journal protects the names of files.

// Damaged reports whether err proves that the directory is damaged. err comes from New, Close or the callback of Start.
// A damaged directory must not be opened again as the same store. Damaged is false for a damaged value or table that
// has not stopped the store.
func Damaged(err error) bool { return errors.Is(err, ErrCorrupt) && !isLocalDamage(err) }

// Remedy says what an operator can do about the error that stopped a store, as an imperative clause.
func Remedy(err error) string {
	for _, r := range []struct {
		cause  error
		remedy string
	}{
		{syscall.ENOSPC, "free some space on the disk"},
		{syscall.EDQUOT, "raise the disk quota or free some space"},
		{syscall.EROFS, "find out in the kernel's log why the file system is read-only, and mount it for writing"},
		{iofs.ErrPermission, "let the user of this process read and write the directory and everything in it"},
		{syscall.EMFILE, "raise the limit of open files of this process (ulimit -n, LimitNOFILE= in systemd)"},
		{syscall.ENFILE, "raise the limit of open files of this machine (sysctl fs.file-max)"},
		{syscall.EIO, "check the disk and the kernel's log"},
	} {
		if errors.Is(err, r.cause) {
			return r.remedy
		}
	}
	return "remove the cause"
}

// Confirm finds out whether a failed read proves damage. If err is from a read that ended in EIO, Confirm opens the
// file again and reads all of it. If that fails with EIO too, the data is lost, and the result says so (Damaged). Any
// other err is returned as it is. The store must be closed or have stopped. fs is nil for the operating system's.
func Confirm(fs vfs.FS, err error) error {
	var failed *iofs.PathError
	if Damaged(err) || !errors.Is(err, syscall.EIO) || !errors.As(err, &failed) || failed.Op != "read" {
		return err
	}
	if fs == nil {
		fs = defaultFS
	}
	if again := readWhole(fs, failed.Path); errors.Is(again, syscall.EIO) {
		return fmt.Errorf("%w: %w, and again after the file was reopened; %s", ErrCorrupt, err, diskio.CorruptionAdvice)
	}
	return err
}

func readWhole(fs vfs.FS, name string) error {
	f, err := fs.Open(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, f)
	return errors.Join(err, f.Close())
}
