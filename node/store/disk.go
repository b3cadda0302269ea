package store

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/internal/datadir"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/gaps"
	"github.com/kringdb/kring/node/store/internal/rangeindex"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// diskStore is the store on a file system. Its directory:
//
//	IDENTITY   ids of the node, its cluster and this store (membership_identity.go)
//	RESTORED   after a restore of the coordinators: the newest partition map version to ignore (membership_restored.go)
//	SETTINGS   the cluster's settings, for coordinators that have lost them (membership_settings.go)
//	STARTS     random ids of the starts since the last one that the cluster accepted (membership_starts.go)
//	QUARANTINED, quarantine-N/   marker of a damaged store, and files of earlier ones (quarantine.go)
//	LOCK       locked while a process has the directory open
//	RESERVE    disk space reserved for a start and for the collector on a full disk (space_ballast.go)
//	log/       the segments of the log (package wal)
//	data/      Pebble
//	data/values/   large values (value_separation.go)
//	data/CHECK, data/DAMAGE, data/SYNCED   progress of the check, files to repair, length of Pebble's MANIFEST
//
// A log record is durable once the log has been synced. Everything else is derived from the log. Applied entries stay
// in memory (staged.go) until a flush (flush.go) makes them durable. The flush also writes the M and L records, which
// replace older parts of the log, and drops the segments that are no longer needed.
//
// Lock order: closeMu, installMu, flusher.flushMu, staged.flushMu, applyMu, mu. staged.mu comes after applyMu.
type diskStore struct {
	options Options
	dir     string
	dirLock io.Closer
	log     *wal.Log
	db      *pebble.DB
	// pebbleOptions are the options of db, for tables that the store writes itself (install_tables.go).
	pebbleOptions *pebble.Options
	recovered     []entry.Recovered
	salvaging     bool // damage is expected and does not stop the store (salvage.go)
	// pebbleHung is set once a Pebble goroutine is blocked until the process ends (pebbleLogger.Fatalf).
	pebbleHung atomic.Bool
	fatalCh    chan struct{} // closed when pebbleHung is set
	fatalErr   error         // set before fatalCh is closed
	running    atomic.Bool   // load has succeeded
	closing    atomic.Bool
	// releasing is set once the log closes. Errors of Pebble then no longer stop the store.
	releasing       atomic.Bool
	valueSeparation atomic.Bool // the cluster level allows value files
	pacing          compactionPacing
	// closeMu is held shared by calls that use the files, and exclusively by Close.
	closeMu sync.RWMutex

	// generations[p] is the current generation of p; 0: the first. Get reads it without a lock.
	generations [ring.MaxPartitions]atomic.Uint32

	membership
	cachePurger
	cacheWarmer cacheWarmer

	flusher    flusher
	reclaimer  reclaimer
	collector  valueCollector
	pruner     expiryPruner
	answers    answerSweeper
	indexer    indexer
	ingester   ingester
	valueFiles valueFiles
	valueSizes valueSizes
	space      diskSpace
	ballast    ballast
	manifest   manifest
	damage     damageTracker
	repairer   repairer
	excisions  tablerepair.Excisions
	// installMu is held shared while an install writes. A repair holds it exclusively from the reading of a range to its excision.
	installMu sync.RWMutex
	// applyMu is held shared from the moment a batch becomes visible until appliedSeq includes it. A caller that needs
	// both to agree holds it exclusively.
	applyMu       sync.RWMutex
	scratch       sync.Pool // holds *[]byte
	device        *cold.Disk
	cache         valueCache
	staged        stagingBuffer
	rangeIndex    *rangeindex.Index
	expiryIndexes map[ring.PartitionID]*expiryIndex // guarded by stagingBuffer.flushMu
	tombstoneGaps gaps.Set

	mu                  sync.Mutex
	onSynced            func(Position, error)
	partitions          partitions
	unindexedSegments   []uint64           // history segments, oldest first; changed with flusher.flushMu held, too
	dirtyPartitions     []ring.PartitionID // their M records must be written
	dirtyBitmap         [ring.MaxPartitions / 64]uint64
	dirtyBytes          int64                      // applied since the last flush
	flushThreshold      int64                      // dirtyBytes at which the next flush starts
	replayEntriesLeft   int64                      // entries to apply before the flush that ends a long replay; 0: none is due
	obsoleteGenerations []obsoleteGeneration       // the next flush deletes them
	deletedGenerations  []deletedRange             // deleted by a flush that is still in progress
	snapshots           map[*diskSnapshot]struct{} // open ones
	installs            map[*diskInstall]struct{}  // neither finished nor aborted
	retainMore          bool
	replayedRequests    replayed.RequestIndex // kept until Start
	recoveredLoaded     bool                  // the user has read the entries that Recovered reports, so a flush may trim them

	snapshotCount uint64 // opened so far
}

var _ Store = (*diskStore)(nil)

// New opens the store in dir and counts the start. If dir does not exist, New creates it. No other process may have it
// open. New returns ErrForeign if dir belongs to a node other than options.Node. It returns ErrCorrupt if synced data
// is missing or damaged, and ErrQuarantined if dir is already marked as damaged (Replace).
//
// Do not copy or restore the files of a store. The cluster knows the newest start of each store (Starts) and refuses
// one that is behind.
func New(dir string, options Options) (_ Store, err error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	d := newDisk(dir, options)
	fs := d.options.FS
	if err := diskio.MakeDir(fs, dir); err != nil {
		return nil, fmt.Errorf("store: %w", err)
	}
	if d.dirLock, err = lockDir(fs, dir); err != nil {
		return nil, err
	}
	defer func() {
		// If a Pebble goroutine is blocked, load may still use the files, and only the end of the process releases
		// them.
		if err != nil && !d.pebbleHung.Load() {
			err = errors.Join(err, d.closeFiles())
		}
	}()
	d.space.fs, d.space.dir, d.space.dataDir = fs, dir, d.dataDir()
	d.space.onFull, d.space.openedAt = d.flusher.wake, time.Now()
	d.ballast = ballast{fs: fs, dir: dir, warn: d.options.Logger.Warn}
	d.ballast.releaseIfDiskFull()
	if err := d.loadUnlessPebbleHangs(); err != nil {
		return nil, err
	}
	d.running.Store(true)
	d.checkDiskSpace()
	if stopped := new(diskio.StoppedError); errors.As(d.log.Err(), &stopped) {
		return nil, stopped.Cause
	}
	d.scheduleFlushAfterReplay()
	d.start()
	return d, nil
}

func newDisk(dir string, options Options) *diskStore {
	d := &diskStore{
		options: options.withDefaults(), dir: dir, fatalCh: make(chan struct{}),
		snapshots: make(map[*diskSnapshot]struct{}), installs: make(map[*diskInstall]struct{}),
		expiryIndexes: make(map[ring.PartitionID]*expiryIndex),
	}
	d.pacing = newCompactionPacing()
	d.device = d.pacing.device
	d.options.FS, d.valueFiles.device = diskio.ReportWriteErrors(d.device.WrapFS(d.options.FS), d.onWriteError), d.device
	d.membership = membership{fs: d.options.FS, dir: dir, onSettings: d.maybeEnableValueSeparation}
	d.scratch.New = func() any { return new([]byte) }
	d.flusher = flusher{worker: newWorker(), flushNowCh: make(chan struct{}, 1)}
	d.space.reserveBytes, d.space.segmentBytes = uint64(d.options.ReserveBytes), uint64(d.options.SegmentBytes)
	d.space.onLow = func() { notify(d.flusher.flushNowCh) } // another program may have filled the disk of an idle store
	d.collector = valueCollector{
		store: d, options: &d.options, files: &d.valueFiles, sizes: &d.valueSizes, space: &d.space, ballast: &d.ballast, damage: &d.damage,
		pacer: d.Pacer(), worker: newWorker(),
	}
	d.reclaimer = reclaimer{store: d, options: &d.options, space: &d.space, pacing: &d.pacing, worker: newWorker()}
	d.reclaimer.batchDelay = jitter(2 * d.options.ReclaimAfter)
	d.pruner = expiryPruner{store: d, worker: newWorker()}
	d.answers = answerSweeper{disk: d, worker: newWorker(), partitions: make(map[ring.PartitionID]*answerIndex)}
	d.valueFiles.init(d.options.FS, d.logDir(), d.dataDir())
	d.ingester.ingest = d.ingestTables
	d.valueSizes.init()
	d.damage.init()
	d.valueFiles.onMissing, d.repairer.store = d.damage.recordFile, d
	d.manifest.fs, d.manifest.dir = d.options.FS, d.dataDir()
	d.flushThreshold = jitter(d.options.FlushBytes)
	d.cache.init(d.options.ValueCacheBytes)
	d.cacheWarmer = cacheWarmer{worker: newWorker(), store: d}
	d.cachePurger = cachePurger{
		worker: newWorker(), values: &d.cache, staged: &d.staged, warmer: &d.cacheWarmer, pacer: d.Pacer(),
	}
	d.initIndex()
	return d
}

// lockDir locks dir against other processes.
func lockDir(fs vfs.FS, dir string) (io.Closer, error) {
	lock, err := fs.Lock(fs.PathJoin(dir, "LOCK"))
	if err != nil {
		// The lock file could not be opened, so no other process is to blame.
		if opening := new(iofs.PathError); errors.As(err, &opening) {
			return nil, fmt.Errorf("store: %w", err)
		}
		return nil, fmt.Errorf("store: %s is in use by another process: stop that one or choose another directory: %w", dir, err)
	}
	return lock, nil
}

func (d *diskStore) logDir() string  { return d.options.FS.PathJoin(d.dir, "log") }
func (d *diskStore) dataDir() string { return d.options.FS.PathJoin(d.dir, "data") }

// loadUnlessPebbleHangs runs load. If a Pebble goroutine is blocked meanwhile, it returns an error at once, because load may
// then never return.
func (d *diskStore) loadUnlessPebbleHangs() error {
	loaded := make(chan error, 1)
	go func() { loaded <- d.load() }()
	select {
	case err := <-loaded:
		return err
	case <-d.fatalCh:
		return d.log.Err()
	}
}

// load reads or creates all files. It does not start the store's goroutines.
func (d *diskStore) load() error {
	if err := refuseQuarantined(d.options, d.dir); err != nil {
		return err
	}
	id, found, err := readIdentity(d.options.FS, d.dir)
	if err != nil {
		return err
	}
	if found && d.options.Node != "" && id.Node != d.options.Node {
		return fmt.Errorf("%w: %s belongs to node %q, not %q: give each node a directory of its own",
			ErrForeign, d.dir, id.Node, d.options.Node)
	}
	if !found || id.Boot == 0 {
		if id, err = d.prepareDirectory(id, found); err != nil {
			return err
		}
	}
	d.log = wal.New(wal.Config{
		FS: d.engineOptions().FS, Dir: d.logDir(), SegmentBytes: d.options.SegmentBytes, Store: id.Store,
		KeepHistory: d.options.HistoryBytes > 0,
		OnSynced:    d.reportSynced, OnFail: d.onFail, OnFileCreated: d.space.refresh, OnDamage: d.damage.notifyFound,
		HasValues: d.valueFiles.has, AdoptValueFile: d.adoptSegmentValues, Pacer: d.Pacer(), Disk: d.device,
	})
	if err := d.openPebble(id.Boot == 0); err != nil {
		return err
	}
	if id.Boot == 0 {
		err = d.createLog()
	} else {
		err = d.replay()
	}
	if err != nil {
		return err
	}
	return d.membership.loadAndRecordStart(id)
}

// openPebble opens the data. Unless the directory is new, it first verifies that Pebble will find all its tables.
func (d *diskStore) openPebble(isNew bool) (err error) {
	if err := d.removeUningestedTables(); err != nil {
		return err
	}
	if !isNew {
		if err := d.manifest.verify(); err != nil {
			return err
		}
	}
	if err := d.damage.load(d.options.FS, d.dataDir()); err != nil {
		d.options.Logger.Warn("the list of damaged files is lost; the next check finds them again", "error", err)
	}
	d.db, d.pebbleOptions, err = openPebbleDB(&d.manifest, d.engineOptions(), &d.pacing, &d.space, d.onPebbleError)
	return err
}

// checkOwner returns ErrForeign if the directory has files of another role, or unknown files. They are no damaged data of
// this node, so they must stay where they are.
func (d *diskStore) checkOwner() error {
	var names [2][]string
	for i, dir := range []string{d.dir, d.logDir()} {
		var err error
		if names[i], err = d.options.FS.List(dir); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return fmt.Errorf("store: %w", err)
		}
	}
	if err := datadir.Check(datadir.Node, d.dir, names[0], names[1]); err != nil {
		return fmt.Errorf("%w: %w", ErrForeign, err)
	}
	return nil
}

// prepareDirectory writes an identity of boot 0 and creates the empty subdirectories. If there is an identity already,
// an earlier creation was interrupted. It starts again, because nothing was stored yet.
func (d *diskStore) prepareDirectory(id Identity, found bool) (Identity, error) {
	fs := d.options.FS
	if !found {
		if err := d.checkOwner(); err != nil {
			return Identity{}, err
		}
	}
	for _, sub := range []string{d.logDir(), d.dataDir()} {
		if found {
			if err := fs.RemoveAll(sub); err != nil {
				return Identity{}, fmt.Errorf("store: %w", err)
			}
		} else if names, err := fs.List(sub); err != nil && !errors.Is(err, iofs.ErrNotExist) {
			return Identity{}, fmt.Errorf("store: %w", err) // its content is unknown
		} else if len(names) > 0 {
			return Identity{}, fmt.Errorf("%w: %s is missing but %s is not empty; %s", ErrCorrupt,
				fs.PathJoin(d.dir, identityFile), sub, diskio.CorruptionAdvice)
		}
	}
	if !found {
		id = Identity{Node: d.options.Node, Store: newStoreID()}
		if err := writeIdentity(fs, d.dir, id); err != nil {
			return Identity{}, err
		}
	}
	for _, sub := range []string{d.logDir(), d.dataDir()} {
		if err := fs.MkdirAll(sub, 0o700); err != nil {
			return Identity{}, fmt.Errorf("store: %w", err)
		}
	}
	return id, diskio.SyncDir(fs, d.dir)
}

// createLog begins an empty log and writes the L record for it.
func (d *diskStore) createLog() error {
	if err := d.log.OpenSegment(); err != nil {
		return err
	}
	return d.putLogMeta(logMeta{firstSegment: d.log.FirstRecent().Number, synced: d.log.DurablePoint()})
}

func (d *diskStore) publishGeneration(id ring.PartitionID, p *partition) {
	if p.generation != firstGeneration {
		d.generations[id].Store(p.generation)
	}
}

func (d *diskStore) generation(id ring.PartitionID) uint32 {
	if id >= ring.MaxPartitions {
		return firstGeneration
	}
	return max(firstGeneration, d.generations[id].Load())
}

func (d *diskStore) start() {
	d.log.Start()
	d.reclaimer.db, d.reclaimer.log, d.collector.log = d.db, d.log, d.log
	d.scheduleReclaim()
	d.collector.wake()
	d.flusher.run(d.log, d.flushLoop)
	d.reclaimer.run(d.log, d.reclaimer.loop)
	d.collector.run(d.log, d.collector.loop)
	d.pruner.run(d.log, d.pruner.loop)
	d.answers.run(d.log, d.answers.loop)
	d.indexer.run(d.log, d.indexer.loop)
	d.cachePurger.run(d.log, d.cachePurger.loop)
	d.cacheWarmer.run(d.log, d.cacheWarmer.loop)
}

func (d *diskStore) reportSynced(position uint64, err error) {
	d.mu.Lock()
	onSynced := d.onSynced
	d.mu.Unlock()
	if onSynced != nil {
		onSynced(Position(position), err)
	}
}

func (d *diskStore) onFail(err error) {
	d.options.Logger.Error("the store has stopped", "directory", d.dir, "error", err, "remedy", Remedy(err))
	d.options.OnStop(err)
}

// onWriteError stops the store because a write or a sync has failed. While the store loads, New returns such an error.
func (d *diskStore) onWriteError(err error) {
	if d.running.Load() && !d.releasing.Load() {
		d.log.Fail(err)
	}
}

// engineOptions returns the options for the log and for Pebble. Their files bypass onWriteError, because both stop the
// store themselves, and onPebbleError must first know whether Pebble can still be closed.
func (d *diskStore) engineOptions() Options {
	o := d.options
	o.FS = o.FS.Unwrap()
	return o
}

// onPebbleError stops the store because of an error in Pebble, unless it is damage to one table, or a compaction that can wait for room.
func (d *diskStore) onPebbleError(err error) {
	if errors.Is(err, errCompactionNoSpace) && d.pacing.sublevels.Load() < noSpaceFatalSublevels {
		if !d.space.startNoSpaceBackoff() {
			d.options.Logger.Warn("deleted keys keep their space, because the disk has no room for a compaction: delete more keys, or free some space",
				"free_bytes", d.space.free.Load())
		}
		return
	}
	if !errors.As(err, new(fatalError)) && isLocalDamage(d.recordIfLocalDamage(err)) {
		return
	}
	held := errors.As(err, new(fatalError)) && !d.pebbleHung.Swap(true)
	if !d.releasing.Load() {
		d.log.Fail(diskio.WrapPebbleError(err))
	}
	if held {
		d.fatalErr = diskio.WrapPebbleError(err)
		close(d.fatalCh)
	}
}

// handleReadError handles a read error. It records damage to one value or table for a repair (recordIfLocalDamage).
// Any other error stops the store, and handleReadError returns it as the error of a stopped store.
func (d *diskStore) handleReadError(err error) error {
	if err = d.recordIfLocalDamage(err); err == nil || isLocalDamage(err) || errors.Is(err, ErrClosed) || d.salvaging {
		return err
	}
	d.log.Fail(err)
	return &diskio.StoppedError{Cause: err}
}

// Close syncs the log, flushes and stops. Calls after the first return nil at once.
func (d *diskStore) Close() (err error) {
	if d.closing.Swap(true) {
		return nil
	}
	if d.log.Err() == nil {
		defer func() {
			if failure := new(diskio.StoppedError); errors.As(d.log.Err(), &failure) {
				err = errors.Join(failure, err)
			}
		}()
	}
	d.pacing.closing.Store(true)
	d.cachePurger.close()
	d.cacheWarmer.close()
	d.indexer.close()
	d.answers.close()
	d.pruner.close()
	d.collector.close()
	d.reclaimer.close()
	d.flusher.close()
	d.closeMu.Lock()
	defer d.closeMu.Unlock()
	d.closeInstalls()
	// Flush even if nothing has changed. The L record then holds the end of the log, so that New notices a lost log
	// file.
	err = errors.Join(d.flush(true), d.closeSnapshots())
	if errors.Is(err, ErrClosed) {
		err = nil // the failure was reported when it happened
	}
	return errors.Join(err, d.closeFiles())
}

// closeFiles closes what load opened.
func (d *diskStore) closeFiles() error {
	var err error
	d.closing.Store(true)
	d.releasing.Store(true)
	if d.log != nil {
		if err = d.log.Close(); errors.Is(err, ErrClosed) {
			err = nil // the failure was reported when it happened
		}
	}
	if d.pebbleHung.Load() {
		return err // Pebble cannot be closed, and the directory stays locked until the process ends
	}
	if d.db != nil {
		closed := make(chan error, 1)
		go func() { closed <- d.db.Close() }()
		select {
		case closeErr := <-closed:
			err = errors.Join(err, diskio.WrapPebbleError(closeErr))
		case <-d.fatalCh: // Pebble waits for a compaction that never ends
			return errors.Join(err, d.fatalErr)
		}
	}
	return errors.Join(err, d.valueFiles.close(), d.dirLock.Close())
}
