package store

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/ring"
)

// Defaults of Options.
const (
	DefaultSegmentBytes    = 16 << 20
	DefaultFlushBytes      = 32 << 20
	DefaultFlushEvery      = 5 * time.Minute
	DefaultRetainFor       = 10 * time.Second
	DefaultRetainBytes     = 64 << 20
	DefaultRetainMoreBytes = 256 << 20
	DefaultHistoryFor      = 10 * time.Minute
	DefaultCacheBytes      = 32 << 20
	DefaultValueCacheBytes = 32 << 20
	DefaultMemTableBytes   = 32 << 20
	DefaultReclaimAfter    = 2 * time.Minute
	DefaultSeparateBytes   = 2 << 10
)

// minSegmentBytes leaves room for a frame's header and a record or two.
const minSegmentBytes = 4 << 10

// Options configure a store. The zero value of every field means its default.
type Options struct {
	// FS is the file system for all files of the store. Default: the operating system's.
	FS vfs.FS
	// Node is the node's id. New writes it into a new directory. An existing directory must have the same one
	// (ErrForeign). Empty: any.
	Node ring.NodeID

	// SegmentBytes is the size of a log file, which is written in advance. A larger record gets a file of its own.
	SegmentBytes int64
	// FlushBytes is how much may be applied before the data is flushed, and so the most that New replays after a crash.
	// Each flush picks a random threshold between half of it and all of it. Separated values count a quarter.
	FlushBytes int64
	// FlushEvery is how long applied data waits for a flush if FlushBytes is not reached. Each flush picks a random
	// time between half of it and all of it. It limits how long the log keeps a small number of entries.
	FlushEvery time.Duration
	// RetainFor is how long entries stay readable in the log, if RetainBytes allows.
	RetainFor time.Duration
	// RetainBytes is the log size above which applied and flushed entries are dropped before RetainFor. Other entries
	// always stay, even if the log grows beyond it.
	RetainBytes int64
	// RetainMoreBytes replaces RetainBytes and RetainFor while Store.RetainMore is on. On a low disk, RetainBytes still applies.
	RetainMoreBytes int64
	// HistoryBytes is the log size up to which Historian can read older entries, too. The index takes 12 bytes of memory
	// for each entry. The store keeps none on a low disk. Default: none.
	HistoryBytes int64
	// HistoryFor is how long these entries stay, if HistoryBytes allows.
	HistoryFor time.Duration
	// CacheBytes is the size of Pebble's block cache.
	CacheBytes int64
	// ValueCacheBytes is the size of the cache of read values, which exists beside the block cache; negative: none. A
	// read of a cached value takes a tenth of the time of a read from Pebble. The index of listings takes up to half of it.
	ValueCacheBytes int64
	// MemTableBytes is the size of a Pebble memtable. Up to four exist at a time.
	MemTableBytes int64
	// SeparateBytes is the length from which a value is kept in a value file and not in Pebble, once the cluster has
	// clusterlevel.ValueFiles (Store.SetSettings).
	SeparateBytes int
	// ReclaimAfter is the least time from the deletion of a partition's old data to the compaction that frees its disk
	// space. The wait is random, up to twice as long, so that nodes do not compact at the same time. Each further
	// deletion starts it again, so that deletions in a row cost one compaction. In total it is at most thirty times as
	// long. On a low disk, there is no wait. A twelfth of it is the least time between two searches for garbage
	// in value files.
	ReclaimAfter time.Duration
	// ReserveBytes is how much of the disk should stay free. With less, the store is full (Store.Full). Default: four
	// segments and two memtables. With less than three times as much, or less than 24 segments, the disk is low.
	ReserveBytes int64

	// OnStop is called once, with the reason, when an error stops the store. Calls in progress may never return then.
	// OnStop must not block. Default: none.
	OnStop func(error)

	// Logger receives messages about recovery and problems, including those of Pebble. Default: none.
	Logger *slog.Logger
}

// defaultFS is replaced in builds for fault tests (faults.go).
var defaultFS = vfs.Default

func (o Options) withDefaults() Options {
	if o.FS == nil {
		o.FS = defaultFS
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnStop == nil {
		o.OnStop = func(error) {}
	}
	setDefault(&o.SegmentBytes, DefaultSegmentBytes)
	setDefault(&o.FlushBytes, DefaultFlushBytes)
	setDefault(&o.FlushEvery, DefaultFlushEvery)
	setDefault(&o.RetainFor, DefaultRetainFor)
	setDefault(&o.RetainBytes, DefaultRetainBytes)
	setDefault(&o.RetainMoreBytes, max(o.RetainBytes, DefaultRetainMoreBytes))
	setDefault(&o.HistoryFor, DefaultHistoryFor)
	setDefault(&o.CacheBytes, DefaultCacheBytes)
	setDefault(&o.ValueCacheBytes, DefaultValueCacheBytes)
	setDefault(&o.MemTableBytes, DefaultMemTableBytes)
	setDefault(&o.SeparateBytes, DefaultSeparateBytes)
	setDefault(&o.ReclaimAfter, DefaultReclaimAfter)
	setDefault(&o.ReserveBytes, 4*o.SegmentBytes+2*o.MemTableBytes)
	return o
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Validate returns an error if an option is out of range or the options contradict each other.
func (o Options) Validate() error {
	o = o.withDefaults()
	switch {
	case o.SegmentBytes < minSegmentBytes || o.SegmentBytes > 1<<30:
		return fmt.Errorf("store: SegmentBytes %d, must be %d to 1 GiB", o.SegmentBytes, minSegmentBytes)
	case o.ReserveBytes < 0 || o.FlushBytes < 0 || o.FlushEvery < 0 || o.RetainFor < 0 || o.ReclaimAfter < 0 ||
		o.RetainBytes < 0 || o.CacheBytes < 0 || o.HistoryBytes < 0 || o.HistoryFor < 0 || o.SeparateBytes < 0:
		return errors.New("store: sizes and times must not be negative")
	case o.RetainMoreBytes < o.RetainBytes:
		return fmt.Errorf("store: RetainMoreBytes %d, must be at least RetainBytes, %d", o.RetainMoreBytes, o.RetainBytes)
	case o.MemTableBytes < 64<<10 || o.MemTableBytes > 1<<30:
		return fmt.Errorf("store: MemTableBytes %d, must be 64 KiB to 1 GiB", o.MemTableBytes)
	}
	return nil
}
