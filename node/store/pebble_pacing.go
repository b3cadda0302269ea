package store

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
)

const (
	// urgentSublevels is how many runs of flushed data may wait for a compaction before flushes and compactions stop
	// pausing.
	urgentSublevels = 8
	// With stallSublevels runs, flushes wait for compactions (awaitCompactions). With maxSublevels, Pebble blocks writes even if it cannot compact.
	stallSublevels, maxSublevels = 12, 1000
	// Pebble begins to compact at calmSublevels runs. Each further one raises the share of compactions.
	calmSublevels = 2
	// With so many runs, a compaction without room stops the store. Further flushes would only fill the disk.
	noSpaceFatalSublevels = 11
	// These are Pebble's names for the writes of compactions and flushes.
	categoryCompaction, categoryFlush vfs.DiskWriteCategory = "pebble-compaction", "pebble-memtable-flush"
	// tableWriteBytes is how much of a table is written in one system call. Pebble's 4 KiB take three times the CPU time in the kernel.
	tableWriteBytes = 64 << 10
)

// compactionPacing knows how urgent flushes and compactions are.
type compactionPacing struct {
	pacer          *pacer.Pacer
	device         *cold.Disk
	scheduler      *compactionScheduler
	db             atomic.Pointer[pebble.DB] // nil until it is open
	closing        atomic.Bool               // flushes and compactions must not pause
	sublevels      atomic.Int32              // most tables of level 0 that cover one key, see refreshSublevels
	sublevelsStale atomic.Bool               // a flush, a compaction or an ingestion has ended since that count
	flushCanWait   atomic.Bool               // a flush is in progress, and nothing waits for it
	dirtyPercent   atomic.Int64              // how much of the next flush has been applied
	listingsWait   atomic.Bool               // the reclaimer compacts tombstones that slow listings down
}

func newCompactionPacing() compactionPacing {
	p := pacer.New()
	return compactionPacing{pacer: p, device: cold.New(p)}
}

// Pacer implements pacer.Owner.
func (d *diskStore) Pacer() *pacer.Pacer { return d.pacing.pacer }

// refreshSublevels renews sublevels. Pebble's events cannot do that, because they hold its lock.
func (p *compactionPacing) refreshSublevels() {
	if db := p.db.Load(); db != nil && p.sublevelsStale.Swap(false) {
		p.sublevels.Store(level0Depth(db))
	}
}

// level0Depth returns the most tables of level 0 that cover one key. Up to calmSublevels, it may return more.
//
// Pebble's own number of sublevels is too high while copies arrive. Each flush spans all partitions, so it lies above
// the copies before it and below those after it, although no key is in two copies.
func level0Depth(db *pebble.DB) int32 {
	// Pebble reports the end of a compaction before SSTables shows its result. Metrics waits for that.
	sublevels := db.Metrics().Levels[0].Sublevels
	if sublevels <= calmSublevels { // SSTables would copy the tables of all levels
		return sublevels
	}
	levels, err := db.SSTables()
	if err != nil { // Pebble lacks the file of a table, and its next read of that table stops the store
		return sublevels
	}
	spans := make([]keyspan.Span, len(levels[0]))
	for i := range spans {
		t := &levels[0][i]
		spans[i] = spanOfTable(t)
		if t.Largest.IsExclusiveSentinel() {
			spans[i].To = t.Largest.UserKey
		}
	}
	return int32(keyspan.Depth(spans))
}

// awaitCompactions delays a flush while level 0 has too many runs, so that writes stall once the memtables are full. Unlike Pebble's own
// write stall, it waits only while compactions run. Pebble cannot compact a damaged table, and the repair of that table needs flushes.
func (p *compactionPacing) awaitCompactions() {
	for p.refreshSublevels(); p.sublevels.Load() >= stallSublevels; p.refreshSublevels() {
		release := p.device.Prioritize(cold.WorkTables)
		running := p.scheduler.awaitProgress()
		release()
		if !running {
			return
		}
	}
}

// beginFlush starts a flush. It speeds up as the next one approaches.
func (p *compactionPacing) beginFlush() *pacer.Worker {
	return p.pacer.NewWorker(pacer.Flush, func() pacer.Urgency {
		return p.urgency(p.flushCanWait.Load(), pacer.Urgency(p.dirtyPercent.Load())/100)
	})
}

// beginCompaction starts a compaction. It speeds up with each run that waits for it.
func (p *compactionPacing) beginCompaction(space *diskSpace) *pacer.Worker {
	return p.pacer.NewWorker(pacer.Compaction, func() pacer.Urgency { return p.compactionUrgency(space) })
}

// compactionUrgency is at least pacer.Due if the disk or listings need compactions. The runs show neither of these.
func (p *compactionPacing) compactionUrgency(space *diskSpace) pacer.Urgency {
	return p.urgency(!space.isLow() && !p.listingsWait.Load(), p.compactionBacklog())
}

// compactionBacklog reaches pacer.Due one run before compactions become urgent.
func (p *compactionPacing) compactionBacklog() pacer.Urgency {
	p.refreshSublevels()
	return pacer.Urgency(max(p.sublevels.Load()-calmSublevels, 0)) / (urgentSublevels - 1 - calmSublevels)
}

// urgency returns the backlog of a job that can wait, unless writes would soon wait for it, or the node is idle.
func (p *compactionPacing) urgency(canWait bool, backlog pacer.Urgency) pacer.Urgency {
	p.refreshSublevels()
	switch {
	case p.closing.Load() || p.sublevels.Load() >= urgentSublevels || p.device.Prioritized(cold.WorkTables):
		return pacer.Urgent
	case !canWait:
		return pacer.Due
	}
	return min(max(backlog, p.pacer.DueIfIdle()), pacer.Due)
}

// pacedFS is Pebble's file system. Writers of its tables pause.
type pacedFS struct {
	vfs.FS
	manifest *manifest
	pacing   *compactionPacing
	space    *diskSpace  // nil: there are no compactions
	fatal    func(error) // does not return
}

// Unwrap returns the underlying file system. Pebble looks for it.
func (f pacedFS) Unwrap() vfs.FS { return f.FS }

func (f pacedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	file, err := f.FS.Create(name, category)
	if base := f.PathBase(name); err == nil && strings.HasPrefix(base, manifestPrefix) {
		return &manifestFile{File: file, manifest: f.manifest, name: base}, nil
	}
	if err != nil || !strings.HasSuffix(name, tablerepair.Suffix) {
		// Pebble writes its other files while it holds a lock that requests wait for.
		return file, err
	}
	table := &pacedTableFile{File: file, buffer: make([]byte, 0, tableWriteBytes)}
	if category == categoryCompaction && f.space != nil {
		table.space, table.minFreeBytes = f.space, f.space.compactionMargin()
		table.work = f.pacing.beginCompaction(f.space)
	} else {
		if category == categoryFlush {
			f.pacing.awaitCompactions()
		}
		table.work = f.pacing.beginFlush()
	}
	return table, nil
}

func (f pacedFS) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	file, err := f.FS.Open(name, options...)
	if err != nil || !strings.HasSuffix(name, tablerepair.Suffix) {
		return file, err
	}
	return tablerepair.WrapFile(file, name), nil
}

// GetDiskUsage hides errors from Pebble. Pebble only wants to know whether there is room for large compactions, but it would
// report the error like one that leaves its files in doubt, and the store would stop. The store watches the free space itself.
func (f pacedFS) GetDiskUsage(path string) (vfs.DiskUsage, error) {
	usage, err := f.FS.GetDiskUsage(path)
	if err != nil {
		return vfs.DiskUsage{}, vfs.ErrUnsupported
	}
	return usage, nil
}

// OpenDir returns a directory that calls fatal if a sync fails. Pebble itself would panic after some failed syncs, in
// its own goroutines.
func (f pacedFS) OpenDir(name string) (vfs.File, error) {
	dir, err := f.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return fatalSyncDir{File: dir, name: name, fatal: f.fatal}, nil
}

type fatalSyncDir struct {
	vfs.File
	name  string
	fatal func(error)
}

func (d fatalSyncDir) Sync() error {
	if err := d.File.Sync(); err != nil {
		d.fatal(fmt.Errorf("sync %s: %w", d.name, err))
	}
	return nil
}

// pacedTableFile is a table. Pebble writes each table in one goroutine.
type pacedTableFile struct {
	vfs.File
	work   *pacer.Worker
	buffer []byte // not written yet

	space        *diskSpace // nil: the table is not that of a compaction
	minFreeBytes uint64     // free bytes that the compaction must not take
}

// errCompactionNoSpace ends a compaction before it fills the disk. Pebble then deletes its output, and loses nothing. So the store can try
// a compaction without knowing how much of its input is garbage.
var errCompactionNoSpace = fmt.Errorf("the disk has no room for a compaction: %w", syscall.ENOSPC)

func (f *pacedTableFile) Write(b []byte) (int, error) {
	f.buffer = append(f.buffer, b...)
	if len(f.buffer) >= tableWriteBytes {
		if err := f.writeBuffer(); err != nil {
			return 0, err
		}
	}
	f.work.Pause(context.Background())
	return len(b), nil
}

// writeBuffer writes the buffer, unless that would take a compaction beyond its room. Others may take that room at any time, so a full
// disk ends the compaction in the same way. After an error, the buffer is empty too: Pebble closes the file only if a last sync succeeds.
func (f *pacedTableFile) writeBuffer() error {
	b := f.buffer
	if len(b) == 0 {
		return nil
	}
	f.buffer = b[:0]
	if f.space != nil && f.space.freeBytesAbove(f.minFreeBytes) < uint64(len(b)) {
		return errCompactionNoSpace
	}
	_, err := f.File.Write(b)
	if f.space != nil && errors.Is(err, syscall.ENOSPC) {
		return errCompactionNoSpace
	}
	return err
}

func (f *pacedTableFile) Sync() error     { return firstError(f.writeBuffer(), f.File.Sync()) }
func (f *pacedTableFile) SyncData() error { return firstError(f.writeBuffer(), f.File.SyncData()) }
func (f *pacedTableFile) Close() error    { return firstError(f.writeBuffer(), f.File.Close()) }

func (f *pacedTableFile) SyncTo(length int64) (fullSync bool, err error) {
	if err := f.writeBuffer(); err != nil {
		return false, err
	}
	return f.File.SyncTo(length)
}
