package wal

import (
	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// withoutReadahead turns readahead off for f, until restore is called.
//
// Linux keeps the pages that it reads ahead together. If the log later recycles the file, each small write counts as a
// write of all those pages (see zeroBytes). Only that count suffers if the advice fails, so its errors are ignored.
func withoutReadahead(f vfs.File) (restore func()) {
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return func() {}
	}
	_ = unix.Fadvise(int(fd), 0, 0, unix.FADV_RANDOM)
	return func() { _ = unix.Fadvise(int(fd), 0, 0, unix.FADV_NORMAL) }
}
