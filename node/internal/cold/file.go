package cold

import (
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Observe returns a file system whose read-only files report to d, and read ahead while d is cold.
func (d *Disk) Observe(fs vfs.FS) vfs.FS {
	// System calls on a descriptor would bypass any other file system, such as one that injects faults.
	o := &observedFS{FS: fs, disk: d, native: hasSystemCalls && fs == vfs.Default}
	o.tellsMisses.Store(o.native)
	return o
}

type observedFS struct {
	vfs.FS
	disk        *Disk
	native      bool
	tellsMisses atomic.Bool // readCached works
}

// Unwrap returns the underlying file system. Pebble looks for it.
func (o *observedFS) Unwrap() vfs.FS { return o.FS }

func (o *observedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	f, err := o.FS.Open(name, options...)
	if err != nil {
		return nil, err
	}
	return &file{File: f, fs: o, id: xxhash.Sum64String(name)}, nil
}

type file struct {
	vfs.File
	fs *observedFS
	id uint64
}

func (f *file) ReadAt(b []byte, offset int64) (int, error) {
	d := f.fs.disk
	mayWait := d.Cold() && !f.readAhead(offset, int64(len(b)))
	missed := false
	if f.fs.tellsMisses.Load() {
		switch readCached(f.Fd(), b, offset) {
		case hit:
			return len(b), nil
		case miss:
			missed = true
			d.markCold()
		case unsupported:
			f.fs.tellsMisses.Store(false)
		case incomplete:
		}
	}
	n, took, err := f.read(b, offset, missed || mayWait)
	if missed {
		d.noteMiss(took)
	} else {
		d.noteTimed(len(b), took)
	}
	return n, err
}

func (f *file) read(b []byte, offset int64, mayWait bool) (n int, took time.Duration, err error) {
	if mayWait {
		f.fs.disk.blocked.Add(1)
		defer f.fs.disk.blocked.Add(-1)
		if f.fs.native {
			if took, ok := readBlocking(f.Fd(), b, offset); ok {
				return len(b), took, nil
			}
		}
	}
	began := time.Now()
	n, err = f.File.ReadAt(b, offset) // it also reports what has failed above
	return n, time.Since(began), err
}

// outcome is the result of readCached.
type outcome uint8

const (
	hit outcome = iota
	miss
	incomplete // some bytes are not cached, the file has ended, or the read has failed
	unsupported
)

// readAhead prefetches what follows a sequential read. It reports whether the read itself was prefetched earlier.
func (f *file) readAhead(offset, length int64) (prefetched bool) {
	from, to := f.fs.disk.streams.advance(f.id, offset, length, time.Since(f.fs.disk.began))
	Prefetch(f.File, from, to-from)
	return from >= offset+length
}

// prefetchAtOnce is the most that Linux reads for one hint, with the default settings of a disk.
const prefetchAtOnce = 128 << 10

// Prefetch asks the operating system to read a part of a file in the background.
func Prefetch(f vfs.File, offset, length int64) {
	for end := offset + length; offset < end; offset += prefetchAtOnce {
		if f.Prefetch(offset, min(end-offset, prefetchAtOnce)) != nil {
			return // this is only a hint, and the real read reports a failing disk
		}
	}
}
