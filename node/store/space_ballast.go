package store

import (
	"errors"
	iofs "io/fs"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/wal"
)

// A store cannot be opened on a disk with no free space at all: a start must write a little before it can delete. So
// while there is space, the store keeps a file that reserves this little. A start that finds less free space deletes
// the file.
//
// The collector must also write before it can delete. So a store with value files reserves room for one more of them.
const (
	ballastFile  = "RESERVE"
	ballastBytes = 2 << 20 // more than a start writes: a small log file and Pebble's bookkeeping
)

// ballast manages that file.
type ballast struct {
	fs   vfs.FS
	dir  string
	warn func(message string, args ...any)

	mu         sync.Mutex
	exists     bool
	extraBytes int64 // reserved after ballastBytes, since this start
}

func (b *ballast) path() string { return b.fs.PathJoin(b.dir, ballastFile) }

// releaseIfDiskFull deletes the file if less than ballastBytes is free. It must be called before anything is written.
func (b *ballast) releaseIfDiskFull() {
	b.mu.Lock()
	defer b.mu.Unlock()
	usage, err := b.fs.GetDiskUsage(b.dir)
	if _, serr := b.fs.Stat(b.path()); serr != nil {
		return
	}
	b.exists = true
	if err != nil || usage.AvailBytes >= ballastBytes {
		return
	}
	b.exists = false
	b.warn("almost nothing is free on the disk: the start uses what was set aside for it", "file", b.path(), "free_bytes", usage.AvailBytes)
	if err := b.fs.Remove(b.path()); err != nil {
		b.warn("what was set aside for a start on a full disk could not be given back", "file", b.path(), "error", err)
	}
}

// release deletes the file for the collector, and reports whether there was one.
func (b *ballast) release() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.exists {
		return false
	}
	b.exists, b.extraBytes = false, 0
	err := b.fs.Remove(b.path())
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		b.warn("the reserved space could not be released", "file", b.path(), "error", err)
	}
	return err == nil
}

// maybeCreate creates the file if there is none and free is several times its size. It reserves more bytes after ballastBytes. If
// the disk has no room for it, the store works without the reserve.
func (b *ballast) maybeCreate(free uint64, more int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.exists && more <= b.extraBytes || free < 4*ballastBytes+uint64(more) {
		return
	}
	b.exists, b.extraBytes = true, more // even if write fails: it is not tried again
	if err := b.write(more); err != nil {
		b.warn("nothing could be set aside for a start on a full disk", "file", b.path(), "error", err)
	}
}

func (b *ballast) write(more int64) error {
	f, err := b.fs.Create(b.path(), wal.Category)
	if err != nil {
		return err
	}
	left := int64(ballastBytes)
	if more > 0 && f.Preallocate(ballastBytes, more) != nil { // the file system cannot reserve space
		left += more
	}
	for zeros := make([]byte, 256<<10); left > 0 && err == nil; left -= int64(len(zeros)) {
		_, err = f.Write(zeros)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		if rerr := b.fs.Remove(b.path()); !errors.Is(rerr, iofs.ErrNotExist) {
			err = errors.Join(err, rerr)
		}
	}
	return err
}
