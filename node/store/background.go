package store

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/store/internal/tablerepair"
)

// Pebble's flushes and compactions compute for as long as they have work. If the process has a single processor, or the
// machine is busy, a request waits behind them for a whole time slice of the scheduler. In Go that is 10 ms, and it
// happens at each step of the request, on several nodes. So flushes and compactions pause for as long as they worked.
// They do so often enough that a request waits for at most a millisecond. If writes would soon have to wait for them,
// they do not pause.
const (
	workAtOnce = time.Millisecond // how long a file's writer works between pauses
	// urgentSublevels is how many runs of flushed data may wait for a compaction before flushes and compactions stop
	// pausing. At 12 runs, Pebble blocks writes.
	urgentSublevels = 8
	// On a busy node, a compaction would take the time that moves need, and it rewrites data that may be about to leave. So with
	// fewer runs than yieldSublevels, it pauses for yieldFor while the node moves copies. The gap up to urgentSublevels lets it
	// catch up with its usual pauses.
	yieldSublevels, yieldFor = 5, 250 * time.Millisecond
	// A flush cannot wait so long. Until the next one is due, it pauses spreadFactor times as long as it has worked.
	spreadFactor = 6
	// With so many runs, a compaction without room stops the store. It would otherwise hang soon.
	lastSublevels = 11
	// categoryCompaction is Pebble's name for the writes of compactions.
	categoryCompaction vfs.DiskWriteCategory = "pebble-compaction"
	// writeAtOnce is how much of a table is written in one system call. Pebble's 4 KiB take three times the CPU time in the kernel.
	writeAtOnce = 64 << 10
)

// background decides how long flushes and compactions pause.
type background struct {
	db        atomic.Pointer[pebble.DB]   // nil until it is open
	closing   atomic.Bool                 // they must not pause
	sublevels atomic.Int32                // runs in Pebble's level 0, see countRuns
	outdated  atomic.Bool                 // a flush, a compaction or an ingestion has ended since that count
	unhurried atomic.Bool                 // a flush is in progress, no install waits for it, and the next one is not due
	flushed   atomic.Int64                // when the last flush ended, in Unix nanoseconds
	moving    atomic.Pointer[func() bool] // see YieldToMoves
}

// YieldToMoves makes compactions that can wait nearly stop while moving returns true.
func (d *disk) YieldToMoves(moving func() bool) { d.background.moving.Store(&moving) }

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

// makesWay reports whether moves go first. If flushes follow each other closely, as those of small copies do, the runs could block
// writes within a few pauses.
func (b *background) makesWay() bool {
	moving := b.moving.Load()
	return b.sublevels.Load() < yieldSublevels && time.Since(time.Unix(0, b.flushed.Load())) > 2*yieldFor &&
		moving != nil && (*moving)()
}

// pause pauses after a turn of work. mayYield is false for flushes, and for compactions that must free space.
func (b *background) pause(worked time.Duration, mayYield bool) {
	switch makesWay := b.makesWay(); {
	case b.closing.Load() || b.sublevels.Load() >= urgentSublevels:
	case makesWay && mayYield:
		time.Sleep(yieldFor)
	case makesWay && b.unhurried.Load():
		time.Sleep(min(spreadFactor*worked, yieldFor))
	default: // the pause is limited: between files, and while it waited for the disk, the writer did not compute
		time.Sleep(min(worked, 2*workAtOnce))
	}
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
	table := &backgroundFile{File: file, background: f.background, resumed: time.Now(), buffer: make([]byte, 0, writeAtOnce)}
	if category == categoryCompaction && f.space != nil {
		table.space, table.leave = f.space, f.space.margin()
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
	background *background
	resumed    time.Time // end of the last pause
	buffer     []byte    // not written yet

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
	if worked := time.Since(f.resumed); worked >= workAtOnce {
		f.background.countRuns()
		f.background.pause(worked, f.space != nil && !f.space.low())
		f.resumed = time.Now()
	}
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
