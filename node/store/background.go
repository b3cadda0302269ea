package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
)

const (
	// urgentSublevels is how many runs of flushed data may wait for a compaction before flushes and compactions stop
	// pausing.
	urgentSublevels = 8
	// With stallSublevels runs, flushes wait for compactions (awaitCompactions). With maxSublevels, Pebble blocks writes even if it cannot compact.
	stallSublevels, maxSublevels = 12, 1000
	// With fewer runs than yieldSublevels, they make way for moves. The gap up to urgentSublevels lets them catch up with their usual
	// pauses. If flushes follow each other within yieldAfter, as those of small copies do, the runs could block writes within a few pauses.
	yieldSublevels, yieldAfter = 5, 500 * time.Millisecond
	// With so many runs, a compaction without room stops the store. Further flushes would only fill the disk.
	lastSublevels = 11
	// These are Pebble's names for the writes of compactions and flushes.
	categoryCompaction, categoryFlush vfs.DiskWriteCategory = "pebble-compaction", "pebble-memtable-flush"
	// writeAtOnce is how much of a table is written in one system call. Pebble's 4 KiB take three times the CPU time in the kernel.
	writeAtOnce = 64 << 10
)

// background knows how urgent flushes and compactions are.
type background struct {
	pacer     *pacer.Pacer
	disk      *cold.Disk
	scheduler *scheduler
	db        atomic.Pointer[pebble.DB] // nil until it is open
	closing   atomic.Bool               // they must not pause
	sublevels atomic.Int32              // runs in Pebble's level 0, see countRuns
	outdated  atomic.Bool               // a flush, a compaction or an ingestion has ended since that count
	unhurried atomic.Bool               // a flush is in progress, no install waits for it, and the next one is not due
	flushed   atomic.Int64              // when the last flush ended, in Unix nanoseconds
}

func newBackground() background {
	p := pacer.New()
	return background{pacer: p, disk: cold.New(p)}
}

// Pacer implements pacer.Owner.
func (d *disk) Pacer() *pacer.Pacer { return d.background.pacer }

// noteFlush is Pebble's event. So it also sees the flushes of installs.
func (b *background) noteFlush(pebble.FlushInfo) {
	b.outdated.Store(true)
	b.flushed.Store(time.Now().UnixNano())
}

// countRuns renews sublevels. Pebble's events cannot do that, because they hold its lock.
func (b *background) countRuns() {
	if db := b.db.Load(); db != nil && b.outdated.Swap(false) {
		b.sublevels.Store(db.Metrics().Levels[0].Sublevels)
	}
}

// awaitCompactions delays a flush while level 0 has too many runs, so that writes stall once the memtables are full. Unlike Pebble's own
// write stall, it waits only while compactions run. Pebble cannot compact a damaged table, and the repair of that table needs flushes.
func (b *background) awaitCompactions() {
	for b.countRuns(); b.sublevels.Load() >= stallSublevels; b.countRuns() {
		release := b.disk.Prioritize(cold.Tables)
		running := b.scheduler.awaitProgress()
		release()
		if !running {
			return
		}
	}
}

// begin starts a flush or a compaction. canWait reports whether it may make way for moves.
func (b *background) begin(job pacer.Job, canWait func() bool) *pacer.Work {
	return b.pacer.Begin(job, func() pacer.Urgency { return b.urgency(canWait()) })
}

func (b *background) urgency(canWait bool) pacer.Urgency {
	b.countRuns()
	switch runs := b.sublevels.Load(); {
	case b.closing.Load() || runs >= urgentSublevels || b.disk.Prioritized(cold.Tables):
		return pacer.Urgent
	case canWait && runs < yieldSublevels && time.Since(time.Unix(0, b.flushed.Load())) > yieldAfter:
		return pacer.CanWait
	}
	return pacer.Due
}

// backgroundFS is Pebble's file system. Writers of its tables pause.
type backgroundFS struct {
	vfs.FS
	manifest   *manifest
	background *background
	space      *space      // nil: there are no compactions
	fatal      func(error) // does not return
}

// Unwrap returns the underlying file system. Pebble looks for it.
func (f backgroundFS) Unwrap() vfs.FS { return f.FS }

func (f backgroundFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if base := f.PathBase(name); err == nil && strings.HasPrefix(base, manifestPrefix) {
		return &manifestFile{File: file, of: f.manifest, name: base}, nil
	}
	if err != nil || !strings.HasSuffix(name, tablerepair.Suffix) {
		// Pebble writes its other files while it holds a lock that requests wait for.
		return file, err
	}
	table := &backgroundFile{File: file, buffer: make([]byte, 0, writeAtOnce)}
	if category == categoryCompaction && f.space != nil {
		table.space, table.leave = f.space, f.space.margin()
		table.work = f.background.begin(pacer.Compaction, func() bool { return !f.space.low() })
	} else {
		if category == categoryFlush {
			f.background.awaitCompactions()
		}
		table.work = f.background.begin(pacer.Flush, f.background.unhurried.Load)
	}
	return table, nil
}

func (f backgroundFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, tablerepair.Suffix) {
		return file, err
	}
	return tablerepair.WrapFile(file, name), nil
}

// GetDiskUsage hides errors from Pebble. Pebble only wants to know whether there is room for large compactions, but it would
// report the error like one that leaves its files in doubt, and the store would stop. The store watches the free space itself.
func (f backgroundFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := f.FS.GetDiskUsage(path)
	if err != nil {
		return vfs.DiskUsage{}, vfs.ErrUnsupported
	}
	return usage, nil
}

// OpenDir returns a directory that calls fatal if a sync fails. Pebble itself would panic after some failed syncs, in
// its own goroutines.
func (f backgroundFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return backgroundDir{File: dir, name: name, fatal: f.fatal}, nil
}

type backgroundDir struct {
	vfs.File
	name  string
	fatal func(error)
}

func (d backgroundDir) Sync() error {
	if err := d.File.Sync(); err != nil {
		d.fatal(fmt.Errorf("sync %s: %w", d.name, err))
	}
	return nil
}

// backgroundFile is a table. Pebble writes each table in one goroutine.
type backgroundFile struct {
	vfs.File
	work   *pacer.Work
	buffer []byte // not written yet

	space *space // nil: the table is not that of a compaction
	leave uint64 // free bytes that the compaction must not take
}

// errCramped ends a compaction before it fills the disk. Pebble then deletes its output, and loses nothing. So the store can try
// a compaction without knowing how much of its input is garbage.
var errCramped = fmt.Errorf("the disk has no room for a compaction: %w", syscall.ENOSPC)

func (f *backgroundFile) Write(b []byte) (int, error) {
	f.buffer = append(f.buffer, b...)
	if len(f.buffer) >= writeAtOnce {
		if err := f.writeBuffer(); err != nil {
			return 0, err
		}
	}
	f.work.Pause(context.Background())
	return len(b), nil
}

// writeBuffer writes the buffer, unless that would take a compaction beyond its room. Others may take that room at any time, so a full
// disk ends the compaction in the same way. After an error, the buffer is empty too: Pebble closes the file only if a last sync succeeds.
func (f *backgroundFile) writeBuffer() error {
	b := f.buffer
	if len(b) == 0 {
		return nil
	}
	f.buffer = b[:0]
	if f.space != nil && f.space.roomAbove(f.leave) < uint64(len(b)) {
		return errCramped
	}
	_, err := f.File.Write(b)
	if f.space != nil && errors.Is(err, syscall.ENOSPC) {
		return errCramped
	}
	return err
}

func (f *backgroundFile) Sync() error     { return firstError(f.writeBuffer(), f.File.Sync()) }
func (f *backgroundFile) SyncData() error { return firstError(f.writeBuffer(), f.File.SyncData()) }
func (f *backgroundFile) Close() error    { return firstError(f.writeBuffer(), f.File.Close()) }

func (f *backgroundFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.writeBuffer(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}
