package store

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
)

// filterBitsPerKey gives a false positive rate of about 1%.
const filterBitsPerKey = 10

// pebbleFormat is the version of Pebble's files. It stays the same when the library changes: older releases could not open
// newer files. A new version needs a new cluster level.
const pebbleFormat = pebble.FormatValueSeparation

// openPebbleDB opens Pebble without a WAL. After a crash, Pebble has the state of its last flush, and the log has the rest.
// fail is called, perhaps more than once, when Pebble finds damage or fails. space
// is nil for data that is only read. The returned options include Pebble's defaults.
func openPebbleDB(m *manifest, o Options, background *compactionPacing, space *diskSpace, fail func(error)) (*pebble.DB, *pebble.Options, error) {
	compact := space != nil
	if err := removeOptionsFiles(o.FS, m.dir); err != nil {
		return nil, nil, err
	}
	// Pebble counts its memtables against the cache, and keeps two even when it is idle. Without room for them, it would
	// cache no block at all, not even filters and indexes.
	cache := pebble.NewCache(o.CacheBytes + 2*o.MemTableBytes)
	defer cache.Unref() // the database holds its own reference
	scheduler := newCompactionScheduler()
	background.scheduler = scheduler
	var endStall func() // Pebble has one write stall at a time, and reports both of its ends under its lock
	events := &pebble.EventListener{
		WriteStallBegin: func(pebble.WriteStallBeginInfo) { endStall = background.device.Prioritize(cold.WorkTables) },
		WriteStallEnd:   func() { endStall() },
		BackgroundError: func(err error) { fail(err); scheduler.backOffAfterError(err) },
		FlushEnd:        func(pebble.FlushInfo) { background.sublevelsStale.Store(true) },
		TableIngested:   func(pebble.TableIngestInfo) { background.sublevelsStale.Store(true) },
		CompactionEnd: func(info pebble.CompactionInfo) {
			background.sublevelsStale.Store(true)
			scheduler.compactionEnded(info)
		},
		DataCorruption: func(info pebble.DataCorruptionInfo) {
			fail(&tablerepair.Error{Path: info.Path, Err: fmt.Errorf("%w: %s: %w; %s", ErrCorrupt, info.Path, info.Details, diskio.CorruptionAdvice)})
		},
	}
	if space != nil {
		space.dbSize.Observe(events)
	}
	logger := pebbleLogger{log: o.Logger, fail: fail}
	options := &pebble.Options{
		FS:         &pacedFS{FS: o.FS, manifest: m, pacing: background, space: space, fatal: func(err error) { logger.Fatalf("%v", err) }},
		Cache:      cache,
		DisableWAL: true,
		// The default is the oldest format, which has weaker checks.
		FormatMajorVersion: pebbleFormat,
		MemTableSize:       uint64(o.MemTableBytes),
		// Writes stall only when three memtables wait for a flush.
		MemTableStopWritesThreshold: 4,
		L0StopWritesThreshold:       maxSublevels,
		CompactionConcurrencyRange:  func() (int, int) { return 1, 2 },
		MaxManifestFileSize:         maxManifestBytes,
		MaxOpenFiles:                maxOpenTables(openFileLimit()),
		EventListener:               events,
		DisableAutomaticCompactions: !compact,
		Logger:                      logger,
	}
	// Without filters, a read looks at a block in every run of flushed data and in every level until it finds the key.
	// Levels inherit the filter of level 0. The lowest level has none, because Pebble's reads would not use it
	// (IterOptions.UseL6Filters).
	options.Levels[0].FilterPolicy = bloom.FilterPolicy(filterBitsPerKey)
	options.Levels[lowestLevel].FilterPolicy = pebble.NoFilterPolicy
	// Package cold reads ahead, and only while the disk is cold. Pebble's own guesses would read much in vain.
	options.Local.ReadaheadConfig = objstorageprovider.NewReadaheadConfig()
	options.Local.ReadaheadConfig.Set(objstorageprovider.NoReadahead, objstorageprovider.NoReadahead)
	// Ingested tables are durable at once. By default, they may become durable only with the next flush of the
	// memtables.
	options.Experimental.DisableIngestAsFlushable = func() bool { return true }
	if !compact {
		// If the MANIFEST is damaged, the tables that Pebble takes for unused may have the last copy of some data.
		options.Cleaner, options.ErrorIfNotExists = pebble.ArchiveCleaner{}, true
	}
	full := options.Clone()
	full.EnsureDefaults()
	options.Experimental.CompactionScheduler = scheduler
	db, err := pebble.Open(m.dir, options)
	if err != nil {
		scheduler.Unregister()
		return nil, nil, openError(err)
	}
	background.db.Store(db)
	background.sublevelsStale.Store(true)
	scheduler.enable()
	return db, full, nil
}

// maxOpenTables returns how many tables stay open between reads, for a limit of open files. After a join, a node has a
// few tables for each partition, and opening one takes longer than reading it. Several nodes may share a process, so
// each takes only a part of the limit. A gateway in the process leaves only 4,096 files for the store and all links.
func maxOpenTables(fileLimit uint64) int {
	const least, most, limitDivisor = 500, 2048, 16
	return int(min(max(fileLimit/limitDivisor, least), most))
}

// openFileLimit returns the process's limit of open files; 0: unknown.
func openFileLimit() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return uint64(limit.Cur) //nolint:unconvert // it is signed on FreeBSD
}

// openError is diskio.WrapPebbleError for pebble.Open, which does not mark a table that is missing or has the wrong size as corruption.
func openError(err error) error {
	if diskio.IsNotExist(err) || strings.Contains(err.Error(), "object size mismatch") {
		return fmt.Errorf("%w: data: %w; %s", ErrCorrupt, err, diskio.CorruptionAdvice)
	}
	return diskio.WrapPebbleError(err)
}

// pebbleLogger passes Pebble's messages to the store's logger. Pebble calls Fatalf when it cannot know what its files
// contain.
type pebbleLogger struct {
	log  *slog.Logger
	fail func(error)
}

func (l pebbleLogger) Infof(format string, args ...any) {
	if l.log.Enabled(context.Background(), slog.LevelDebug) {
		l.log.Debug("pebble: " + fmt.Sprintf(format, args...))
	}
}

func (l pebbleLogger) Errorf(format string, args ...any) {
	l.log.Error("pebble: " + fmt.Sprintf(format, args...))
}

// Fatalf must not return, and a library must not end the process. So it stops the store and blocks the calling
// goroutine permanently, which would otherwise continue to change the files.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	failure := fatalError{message: fmt.Sprintf(format, args...)}
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			failure.cause = err
		}
	}
	l.fail(failure)
	select {}
}

// fatalError means that a Pebble goroutine is blocked until the process ends, so that Pebble cannot be closed.
type fatalError struct {
	message string
	cause   error // nil: Pebble gave none
}

func (e fatalError) Error() string { return "pebble: " + e.message }
func (e fatalError) Unwrap() error { return e.cause }

// countData counts the applied records of a partition and computes their digest. It checks each record.
func (d *diskStore) countData(iter *pebble.Iterator, c *Copy) error {
	sum := newDigest()
	var inline []byte
	for valid := iter.First(); valid; valid = iter.Next() {
		value, err := iter.ValueAndErr()
		var f decodedRecord
		if err == nil {
			err = f.decode(iter.Key(), value)
		}
		if err == nil && f.ptr.separated() {
			inline, err = appendInline(&d.valueFiles, inline[:0], value, f.ptr)
			value = inline
		}
		if err != nil {
			return firstError(diskio.WrapPebbleError(err), iter.Close())
		}
		sum.add(iter.Key()[dataKeyPrefixBytes:], value)
	}
	if err := firstError(iter.Error(), iter.Close()); err != nil {
		return diskio.WrapPebbleError(err)
	}
	c.Keys, c.Digest = sum.keys, sum.sum()
	return nil
}

// cloneBytes is bytes.Clone, but never returns nil: an empty value is not an absent one.
func cloneBytes(b []byte) []byte {
	if len(b) == 0 {
		return []byte{}
	}
	return bytes.Clone(b)
}
