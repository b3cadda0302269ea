package cold

import (
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// WrapFS returns a file system whose files reach the device through the queue of d.
func (d *Disk) WrapFS(fs vfs.FS) vfs.FS {
	// System calls on a descriptor would bypass any other file system, such as one that injects faults.
	o := &observedFS{FS: fs, disk: d, usesSyscalls: hasSystemCalls && fs == vfs.Default}
	o.supportsNoWaitReads.Store(o.usesSyscalls)
	o.supportsDirectIO.Store(o.usesSyscalls)
	return o
}

type observedFS struct {
	vfs.FS
	disk                                  *Disk
	usesSyscalls                          bool
	supportsNoWaitReads, supportsDirectIO atomic.Bool // true until the file system refuses

	probeOnce    sync.Once
	hasWriteBack bool // set by supportsWriteBack
}

// supportsWriteBack probes the call once, with an empty file. That needs no I/O, so an error can only come from a
// kernel or a seccomp filter without the call. The code of the error cannot tell: failed writes have the same codes.
func (o *observedFS) supportsWriteBack(empty vfs.File) bool {
	o.probeOnce.Do(func() {
		if o.usesSyscalls {
			_, err := writeBack(empty.Fd(), 0, PieceBytes)
			o.hasWriteBack = err == nil
		}
	})
	return o.hasWriteBack
}

// Unwrap returns the underlying file system. Pebble looks for it.
func (o *observedFS) Unwrap() vfs.FS { return o.FS }

func (o *observedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := o.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return o.wrap(f, name), nil
}

// OpenReadWrite opens a file of the log.
func (o *observedFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := o.FS.OpenReadWrite(name, c, options...)
	if err != nil {
		return nil, err
	}
	return &logFile{file: o.wrap(f, name)}, nil
}

// Create creates a file that is written in the background.
func (o *observedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := o.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	if f.Fd() != vfs.InvalidFd && !o.supportsWriteBack(f) { // writing a piece back could take a full sync
		return f, nil
	}
	return &writeBackFile{File: f, fs: o, workKind: workKindOf(o.PathBase(name), c)}, nil
}

func (o *observedFS) wrap(f vfs.File, name string) *file {
	wrapped := &file{File: f, fs: o, id: xxhash.Sum64String(name)}
	wrapped.cachesPieces.Store(strings.HasSuffix(name, ".sst"))
	return wrapped
}
