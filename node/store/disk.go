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
	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/gaps"
	"github.com/kringdb/kring/node/store/internal/rangeindex"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// disk is the store on a file system. Its directory:
//
//	IDENTITY   ids of the node, its cluster and this store (identity.go)
//	RESTORED   after a restore of the coordinators: the newest partition map version to ignore (restored.go)
//	SETTINGS   the cluster's settings, for coordinators that have lost them (settings.go)
//	STARTS     random ids of the starts since the last one that the cluster accepted (starts.go)
//	QUARANTINED, quarantine-N/   marker of a damaged store, and files of earlier ones (quarantine.go)
//	LOCK       locked while a process has the directory open
//	RESERVE    disk space reserved for a start and for the collector on a full disk (ballast.go)
//	log/       the segments of the log (package wal)
//	data/      Pebble
//	data/values/   large values (separate.go)
//	data/CHECK, data/DAMAGE, data/SYNCED   progress of the check, files to repair, length of Pebble's MANIFEST
//
// A log record is durable once the log has been synced. Everything else is derived from the log. Applied entries stay
// in memory (staged.go) until a flush (flush.go) makes them durable. The flush also writes the M and L records, which
// replace older parts of the log, and drops the segments that are no longer needed.
//
// Lock order: open, installing, flushing, staged.flushing, applying, mu. staged.mu comes after applying.
type disk struct {
	options Options
	dir     string
	lock    io.Closer
	log     *wal.Log
	db      *pebble.DB
	// dataOptions are the options of db, for tables that the store writes itself (tables.go).
	dataOptions *pebble.Options
	recovered   []entry.Recovered
	salvaging   bool // damage is expected and does not stop the store (salvage.go)
	// held is set once a Pebble goroutine is blocked until the process ends (pebbleLogger.Fatalf).
	held     atomic.Bool
	fatal    chan struct{} // closed when held is set
	fatalErr error         // set before fatal is closed
	running  atomic.Bool   // load has succeeded
	closing  atomic.Bool
	// releasing is set once the log closes. Errors of Pebble then no longer stop the store.
	releasing  atomic.Bool
	separating atomic.Bool // the cluster level allows value files
	background background
	// open is held shared by calls that use the files, and exclusively by Close.
	open sync.RWMutex

	// generations[p] is the current generation of p; 0: the first. Get reads it without a lock.
	generations [ring.MaxPartitions]atomic.Uint32

	membership

	flusher   flusher
	reclaimer reclaimer
	collector collector
	pruner    pruner
	answers   answerSweeper
	indexer   indexer
	ingester  ingester
	files     valueFiles
	sizes     valueSizes
	space     space
	ballast   ballast
	manifest  manifest
	damage    damage
	repairer  repairer
	excisions tablerepair.Excisions
	// installing is held shared while an install writes. A repair holds it exclusively from the reading of a range to its excision.
	installing sync.RWMutex
	// applying is held shared from the moment a batch becomes visible until `applied` includes it. A caller that needs
	// both to agree holds it exclusively.
	applying sync.RWMutex
	scratch  sync.Pool // of *[]byte
	reads    *cold.Disk
	cache    valueCache
	staged   staged
	index    *rangeindex.Index
	expiries map[ring.PartitionID]*expiryIndex // guarded by staged.flushing
	gaps     gaps.Set

	mu         sync.Mutex
	onSynced   func(Position, error)
	partitions partitions
	unindexed  []uint64           // segments of the past, oldest first; changed with flushing held, too
	dirty      []ring.PartitionID // their M records must be written
	isDirty    [ring.MaxPartitions / 64]uint64
	dirtyBytes int64                      // applied since the last flush
	flushBytes int64                      // dirtyBytes at which the next flush starts
	replayLeft int64                      // entries to apply before the flush that ends a long replay; 0: none is due
	left       []leftGeneration           // to be deleted with the next flush
	deleted    []void                     // by a flush that is still in progress
	snapshots  map[*diskSnapshot]struct{} // open ones
	installs   map[*diskInstall]struct{}  // neither finished nor aborted
	retainMore bool
	requests   replayed.Notes // until Start
	loaded     bool           // the user has read the entries that Recovered reports, so a flush may trim them

	snapshotCount uint64 // opened so far
}

var _ Store = (*disk)(nil)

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
	if d.lock, err = lockDir(fs, dir); err != nil {
		return nil, err
	}
	defer func() {
		// If a Pebble goroutine is blocked, load may still use the files, and only the end of the process releases
		// them.
		if err != nil && !d.held.Load() {
			err = errors.Join(err, d.release())
		}
	}()
	d.space.fs, d.space.dir, d.space.dataDir = fs, dir, d.dataDir()
	d.space.onFull, d.space.opened = d.flusher.wake, time.Now()
	d.ballast = ballast{fs: fs, dir: dir, warn: d.options.Logger.Warn}
	d.ballast.spend()
	if err := d.loadUnlessHeld(); err != nil {
		return nil, err
	}
	d.running.Store(true)
	d.askSpace()
	if stopped := new(diskio.StoppedError); errors.As(d.log.Err(), &stopped) {
		return nil, stopped.Cause
	}
	d.noteReplay()
	d.start()
	return d, nil
}

func newDisk(dir string, options Options) *disk {
	d := &disk{
		options: options.withDefaults(), dir: dir, fatal: make(chan struct{}),
		snapshots: make(map[*diskSnapshot]struct{}), installs: make(map[*diskInstall]struct{}),
		expiries: make(map[ring.PartitionID]*expiryIndex),
	}
	d.background = newBackground()
	d.reads = d.background.disk
	d.options.FS, d.files.reads = diskio.ReportWriteErrors(d.reads.Observe(d.options.FS), d.failWrite), d.reads
	d.membership = membership{fs: d.options.FS, dir: dir, onSettings: d.followLevel}
	d.scratch.New = func() any { return new([]byte) }
	d.flusher = flusher{worker: newWorker(), full: make(chan struct{}, 1)}
	d.space.reserve, d.space.segment = uint64(d.options.ReserveBytes), uint64(d.options.SegmentBytes)
	d.space.onLow = func() { notify(d.flusher.full) } // another program may have filled the disk of an idle store
	d.collector = collector{
		store: d, options: &d.options, files: &d.files, sizes: &d.sizes, space: &d.space, ballast: &d.ballast, damage: &d.damage,
		pacer: d.Pacer(), worker: newWorker(),
	}
	d.reclaimer = reclaimer{store: d, options: &d.options, space: &d.space, worker: newWorker()}
	d.reclaimer.wait = halfToWhole(2 * d.options.ReclaimAfter)
	d.pruner = pruner{disk: d, worker: newWorker()}
	d.answers = answerSweeper{disk: d, worker: newWorker(), partitions: make(map[ring.PartitionID]*answerIndex)}
	d.files.init(d.options.FS, d.logDir(), d.dataDir())
	d.ingester.ingest = d.ingestTables
	d.sizes.init()
	d.damage.init()
	d.files.onMissing, d.repairer.disk = d.damage.noteFile, d
	d.manifest.fs, d.manifest.dir = d.options.FS, d.dataDir()
	d.flushBytes = halfToWhole(d.options.FlushBytes)
	d.cache.init(d.options.ValueCacheBytes)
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

func (d *disk) logDir() string  { return d.options.FS.PathJoin(d.dir, "log") }
func (d *disk) dataDir() string { return d.options.FS.PathJoin(d.dir, "data") }

// loadUnlessHeld runs load. If a Pebble goroutine is blocked meanwhile, it returns an error at once, because load may
// then never return.
func (d *disk) loadUnlessHeld() error {
	loaded := make(chan error, 1)
	go func() { loaded <- d.load() }()
	select {
	case err := <-loaded:
		return err
	case <-d.fatal:
		return d.log.Err()
	}
}

// load reads or creates all files. It does not start the store's goroutines.
func (d *disk) load() error {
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
		KeepPast: d.options.HistoryBytes > 0,
		OnSynced: d.reportSynced, OnFail: d.onFail, OnFile: d.space.ask, OnDamage: d.damage.signal,
		HasValues: d.files.has, OnValues: d.keepValues, Pacer: d.Pacer(), Disk: d.reads,
	})
	if err := d.openPebble(id.Boot == 0); err != nil {
		return err
	}
	if id.Boot == 0 {
		err = d.create()
	} else {
		err = d.replay()
	}
	if err != nil {
		return err
	}
	return d.membership.begin(id)
}

// openPebble opens the data. Unless the directory is new, it first verifies that Pebble will find all its tables.
func (d *disk) openPebble(isNew bool) (err error) {
	if err := d.removeTables(); err != nil {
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
	d.db, d.dataOptions, err = openData(&d.manifest, d.engineOptions(), &d.background, &d.space, d.failData)
	return err
}

// checkOwner returns ErrForeign if the directory has files of another role, or unknown files. They are no damaged data of
// this node, so they must stay where they are.
func (d *disk) checkOwner() error {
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
func (d *disk) prepareDirectory(id Identity, found bool) (Identity, error) {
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
				fs.PathJoin(d.dir, identityFile), sub, diskio.Advice)
		}
	}
	if !found {
		id = Identity{Node: d.options.Node, Store: newStoreID()}
		if err := writeIdentity(fs, d.dir, id); err != nil {
			return Identity{}, err
		}
	}
	for _, sub := range []string{d.logDir(), d.dataDir()} {
		if err := fs.MkdirAll(sub, 0o755); err != nil {
			return Identity{}, fmt.Errorf("store: %w", err)
		}
	}
	return id, diskio.SyncDir(fs, d.dir)
}

// create begins an empty log and writes the L record for it.
func (d *disk) create() error {
	if err := d.log.OpenSegment(); err != nil {
		return err
	}
	return d.putLogMeta(logMeta{first: d.log.FirstRecent().Number, synced: d.log.Head()})
}

func (d *disk) publishGeneration(id ring.PartitionID, p *partition) {
	if p.generation != firstGeneration {
		d.generations[id].Store(p.generation)
	}
}

func (d *disk) generation(id ring.PartitionID) uint32 {
	if id >= ring.MaxPartitions {
		return firstGeneration
	}
	return max(firstGeneration, d.generations[id].Load())
}

func (d *disk) start() {
	d.log.Start()
	d.reclaimer.db, d.reclaimer.log, d.collector.log = d.db, d.log, d.log
	d.reclaimDeleted()
	d.collector.wake()
	d.flusher.run(d.log, d.flushLoop)
	d.reclaimer.run(d.log, d.reclaimer.loop)
	d.collector.run(d.log, d.collector.loop)
	d.pruner.run(d.log, d.pruner.loop)
	d.answers.run(d.log, d.answers.loop)
	d.indexer.run(d.log, d.indexer.loop)
}

func (d *disk) reportSynced(position uint64, err error) {
	d.mu.Lock()
	onSynced := d.onSynced
	d.mu.Unlock()
	if onSynced != nil {
		onSynced(Position(position), err)
	}
}

func (d *disk) onFail(err error) {
	d.options.Logger.Error("the store has stopped", "directory", d.dir, "error", err, "remedy", Remedy(err))
	d.options.OnStop(err)
}

// failWrite stops the store because a write or a sync has failed. While the store loads, New returns such an error.
func (d *disk) failWrite(err error) {
	if d.running.Load() && !d.releasing.Load() {
		d.log.Fail(err)
	}
}

// engineOptions returns the options for the log and for Pebble. Their files bypass failWrite, because both stop the
// store themselves, and failData must first know whether Pebble can still be closed.
func (d *disk) engineOptions() Options {
	o := d.options
	o.FS = o.FS.Unwrap()
	return o
}

// failData stops the store because of an error in Pebble, unless it is damage to one table, or a compaction that can wait for room.
func (d *disk) failData(err error) {
	if errors.Is(err, errCramped) && d.background.sublevels.Load() < lastSublevels {
		if !d.space.noteCramped() {
			d.options.Logger.Warn("deleted keys keep their space, because the disk has no room for a compaction: delete more keys, or free some space",
				"free_bytes", d.space.free.Load())
		}
		return
	}
	if !errors.As(err, new(fatalError)) && isConfined(d.confine(err)) {
		return
	}
	held := errors.As(err, new(fatalError)) && !d.held.Swap(true)
	if !d.releasing.Load() {
		d.log.Fail(diskio.DataError(err))
	}
	if held {
		d.fatalErr = diskio.DataError(err)
		close(d.fatal)
	}
}

// distrust handles a read error. It notes damage to one value or table for a repair (confine). Any other error stops the
// store, and distrust returns it as the error of a stopped store.
func (d *disk) distrust(err error) error {
	if err = d.confine(err); err == nil || isConfined(err) || errors.Is(err, ErrClosed) || d.salvaging {
		return err
	}
	d.log.Fail(err)
	return &diskio.StoppedError{Cause: err}
}

// Close syncs the log, flushes and stops. Calls after the first return nil at once.
func (d *disk) Close() (err error) {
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
	d.background.closing.Store(true)
	d.indexer.close()
	d.answers.close()
	d.pruner.close()
	d.collector.close()
	d.reclaimer.close()
	d.flusher.close()
	d.open.Lock()
	defer d.open.Unlock()
	d.closeInstalls()
	// Flush even if nothing has changed. The L record then holds the end of the log, so that New notices a lost log
	// file.
	err = errors.Join(d.flush(true), d.closeSnapshots())
	if errors.Is(err, ErrClosed) {
		err = nil // the failure was reported when it happened
	}
	return errors.Join(err, d.release())
}

// release closes what load opened.
func (d *disk) release() error {
	var err error
	d.closing.Store(true)
	d.releasing.Store(true)
	if d.log != nil {
		if err = d.log.Close(); errors.Is(err, ErrClosed) {
			err = nil // the failure was reported when it happened
		}
	}
	if d.held.Load() {
		return err // Pebble cannot be closed, and the directory stays locked until the process ends
	}
	if d.db != nil {
		closed := make(chan error, 1)
		go func() { closed <- d.db.Close() }()
		select {
		case closeErr := <-closed:
			err = errors.Join(err, diskio.DataError(closeErr))
		case <-d.fatal: // Pebble waits for a compaction that never ends
			return errors.Join(err, d.fatalErr)
		}
	}
	return errors.Join(err, d.files.close(), d.lock.Close())
}
