package store

import (
	"errors"

	"github.com/kringdb/kring/node/internal/backlog"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// Position counts the records appended since the store was opened, from 1. A record is durable once the callback of
// Start has received its position or a higher one.
type Position uint64

// Errors that callers tell apart.
var (
	// ErrTrimmed means that the log does not hold a requested entry: it was dropped, or is not appended yet.
	ErrTrimmed = errors.New("store: entry is no longer in the log")
	// ErrCorrupt means that synced data on disk is missing or does not match its checksum. If that concerns one value or
	// table, only the reads of that piece fail, until the node has repaired it. Otherwise it is final (Damaged): the store
	// stops (see Start), and the replica must be rebuilt from the other copies.
	ErrCorrupt = diskio.ErrCorrupt
	// ErrMalformed means that a snapshot item from another node is invalid. It does not mean that this disk is damaged.
	ErrMalformed = errors.New("store: malformed")
	// ErrClosed means that Close was called or that the store has stopped after an error. A failed sync is never
	// retried.
	ErrClosed = diskio.ErrClosed
	// ErrForeign means the data directory belongs to another cluster or member, or holds unknown files.
	ErrForeign = errors.New("store: data directory belongs to another cluster or member")
)

// Identity identifies a store. It is kept in a file of its own, which is written, synced and renamed.
type Identity struct {
	ClusterID string // empty until a cluster has accepted the node
	Node      ring.NodeID
	Store     ring.StoreID // random, drawn when the directory is created
	Boot      uint64       // number of this start, from 1
}

// Value is one key's applied state.
type Value struct {
	Version    uint64 // seq of the entry that wrote it
	Epoch      ring.Epoch
	HybridTime uint64
	Value      []byte
	Attributes entry.Attributes
}

// Expiry is a key with its expiry time, in Unix milliseconds of hybrid time.
type Expiry struct {
	Key    []byte
	Millis uint64
}

// Answer is the stored answer to an idempotent request.
type Answer struct {
	Version  uint64
	Millis   uint64 // hybrid time of its entry, or Applied.Millis if that is earlier
	Existed  bool
	IsNumber bool
	Number   int64
	Hash     []byte // hash of the request
	Value    []byte // entry.Idempotency.Answer
}

// Applied is one committed entry to apply.
type Applied struct {
	Partition ring.PartitionID
	Entry     *entry.Entry // not retained
	ReadHere  bool         // this node serves the partition's reads, so the value is likely to be read soon
	Millis    uint64       // the current time in Unix milliseconds; 0: use the entry's
}

// Copy is what Count finds in this store's copy of a partition.
type Copy struct {
	Partition ring.PartitionID
	Keys      uint64
	Applied   uint64
	// Checksum of all records in key order; copies with equal data and equal Applied have equal digests.
	Digest uint64

	Last       uint64     // sequence number of the last entry in the log
	LastEpoch  ring.Epoch // epoch of that entry; 0: unknown
	HybridTime uint64     // at least that of every applied entry; 0: none was applied
}

// Stats are gauges, and counters since the store was opened.
type Stats struct {
	LogBytes    uint64 // bytes in segment files
	DataBytes   uint64 // bytes in Pebble and in value files
	Syncs       uint64
	Records     uint64  // records appended
	CacheHits   uint64  // reads that found their key in memory
	CacheMisses uint64  // reads that went to Pebble
	SyncP99     float64 // milliseconds, over the last few hundred syncs
	Appended    Position
	Synced      Position
	Unsynced    uint64 // bytes appended and not yet synced
	FreeBytes   uint64 // free space on the disk, at most a second old; 0: unknown
	Compacting  bool   // Pebble compacts or flushes now
}

// Store is a node's storage. All methods are safe for concurrent use. But the caller must order the Append calls for
// one partition, and likewise its Apply calls.
type Store interface {
	Scanner
	Checker
	Measurer
	Sizer
	backlog.Store
	replayed.Store
	pacer.Owner

	Identity() Identity
	// SetClusterID records that cluster id has accepted this start of the store. The record is durable on return. It
	// returns ErrForeign if another cluster is recorded.
	SetClusterID(id string) error
	// Starts returns random numbers, never zero, each of which identifies a start of the store. own is this start.
	// before lists the earlier starts since the last accepted one (SetClusterID), which comes first. It is empty once
	// this start is accepted. A copied or restored directory lacks the starts that the cluster has accepted since, so
	// the cluster detects it.
	Starts() (own uint64, before []uint64)
	// Settings returns the cluster settings that SetSettings stored last; zero: none.
	Settings() ring.Settings
	// SetSettings stores the cluster settings, which must be valid. They are durable on return.
	SetSettings(s ring.Settings) error
	// TablesAbove returns the highest version passed to RaiseTablesAbove; 0: none. The node ignores partition maps of
	// that version or a lower one.
	TablesAbove() uint64
	// RaiseTablesAbove stores version if it is higher than the stored one. It is durable on return.
	RaiseTablesAbove(version uint64) error
	// Access returns what KeepAccess stored last; nil: nothing.
	Access() ([]byte, error)
	// KeepAccess stores the list of tokens. It is durable on return.
	KeepAccess(list []byte) error
	// Lineage returns what KeepLineage has stored last; nil: nothing.
	Lineage() ([]byte, error)
	// KeepLineage returns when b is durable.
	KeepLineage(b []byte) error
	// LogEnds returns how far the log was durable at this start, and how far it is now. Neither ever falls.
	LogEnds() (found, now uint64)
	// Recovered returns what New found of each partition, in partition order. Partitions without any record are absent.
	// The entries that it reports stay readable until the caller has loaded them, even on a full disk. The caller says so
	// with Start, or with its first Append.
	Recovered() []entry.Recovered

	// Start sets the callback that reports syncs. Call it at most once, before the first Append. From then on, the
	// store may trim the entries that Recovered has reported.
	//
	// onSynced(position, nil) means that every record up to position is durable. Positions rise. onSynced(0, err) means
	// that the store has stopped permanently. It comes at most once and is the last call. One goroutine of the store
	// makes all calls, one at a time and without holding a lock. It does nothing else meanwhile, so onSynced should
	// return quickly.
	Start(onSynced func(Position, error))

	// Append queues records for the log, in order, and returns the position of the last. It does no I/O: the log
	// goroutine writes all waiting records, syncs once and reports that (Start). Payloads are copied. The caller limits
	// the queue by limiting its writes in progress (Stats.Unsynced). A stopped store drops records and never reports
	// them.
	//
	// Entries of one partition must have consecutive sequence numbers. A step back requires a RecordTruncate, which
	// must not go below the last applied entry. If a record breaks these rules, the caller has a bug, and Append
	// panics.
	Append(records []entry.Record) Position
	// Entries returns the encoded entries from..to (inclusive) of a partition's log: as many as fit maxBytes, but at
	// least one. They may not be synced yet. It returns ErrTrimmed if the log does not hold from.
	Entries(p ring.PartitionID, from, to uint64, maxBytes int) ([][]byte, error)
	// KeepLog, EntryBytes, LogSince, Space and FlushSoon serve the accounts of moves. account.Store describes them.
	KeepLog(after map[ring.PartitionID]uint64)
	EntryBytes(id ring.PartitionID, after, through uint64) uint64
	LogSince(id ring.PartitionID, after uint64) uint64
	Space() (free, reserve uint64, ok bool)
	FlushSoon()

	// Apply makes committed entries visible, all at once. Entries of one partition, no-ops included, come in order of
	// their sequence numbers. Each must follow the last applied one and be in the log. Otherwise the caller has a bug,
	// and Apply panics. Applied data becomes durable with the store's next flush. Until then, the log covers it.
	Apply(batch []Applied) error
	// Get returns the applied state of key, and false if the key is absent. The returned data is shared with other
	// readers and must not be modified.
	Get(p ring.PartitionID, key []byte) (Value, bool, error)
	// Head is Get with the value's length in place of the value: Value.Value is nil.
	Head(p ring.PartitionID, key []byte) (Value, int, bool, error)
	// Disk returns the device, which knows whether reads are likely to wait for it.
	Disk() *cold.Disk
	// InMemory is Get or Head without a read of a file. If known is false, the other results mean nothing.
	InMemory(p ring.PartitionID, key []byte, withValue bool) (v Value, size int, found, known bool)
	// GetUpTo is Get for a value of up to maxBytes bytes, and Head for a longer one.
	GetUpTo(p ring.PartitionID, key []byte, maxBytes int) (v Value, size int, found bool, err error)
	// Uncache frees the cached values of a partition whose reads have gone to another node. It does not wait for that.
	Uncache(p ring.PartitionID)
	// Walk calls visit for the applied keys from from on, in byte order, until it returns false. All keys are of one
	// moment after the call began. visit must not block, and must not keep its arguments.
	Walk(p ring.PartitionID, from []byte, visit func(key []byte, v *Value) bool) error
	// Freeze returns the partition's applied state. Until it is closed, the store keeps the data that later
	// entries replace.
	Freeze(p ring.PartitionID) (Frozen, error)
	// Pending returns the applied entries that fill a partition's slots, in the order of the slots. Nothing may be
	// applied to the partition meanwhile. After a crash, the result is exact only once the log has been applied again.
	Pending(p ring.PartitionID) ([]*entry.Entry, error)

	// Snapshot begins to read a partition's current applied state, which another node will install. Applies wait only
	// while it begins. A partition without any record gives an empty snapshot with Seq 0.
	Snapshot(p ring.PartitionID) (Snapshot, error)
	// Install begins to install a partition's state from another node.
	Install(p ring.PartitionID) (Install, error)
	// RetainMore sets how much of the log stays readable after it was applied. If on, that is up to
	// Options.RetainMoreBytes of any age, so that other nodes can catch up. Otherwise RetainFor and RetainBytes decide,
	// which is the default. While the store is Full, on has no effect.
	RetainMore(on bool)

	// Expired lists up to limit keys that expire at or before a time in Unix milliseconds, earliest first. No further
	// key expires before next; 0: none expires. Expired reads at most a few times limit records of its index and removes
	// stale ones. It deletes no keys: that takes an entry with OpExpire.
	Expired(p ring.PartitionID, before uint64, limit int) (due []Expiry, next uint64, err error)
	// Answer returns the stored answer for an idempotency key, however old, and false if there is none.
	Answer(p ring.PartitionID, idempotencyKey []byte) (Answer, bool, error)

	// Count audits one partition's applied data. It reads all of it, so it is slow.
	Count(p ring.PartitionID) (Copy, error)
	// Repairs returns the part of the store that finds and repairs damage.
	Repairs() repair.Store
	Stats() Stats
	// LogStats returns only the figures of the log. Unlike Stats, it never waits for Pebble.
	LogStats() Stats
	// Probe makes one synced write that changes nothing, so that the caller can time an idle disk.
	Probe() (done bool, err error)
	// Full reports whether less than Options.ReserveBytes of the disk is free. The store itself refuses nothing then.
	// The caller should admit no new changes, which leaves space for the changes in progress and for the next start of
	// the store. A write that finds no space stops the store. Full takes no lock and does no I/O. The store checks the
	// disk with every flush and every new log file, and every second while the disk is full. If the free space is
	// unknown, Full returns false.
	Full() bool
	// Exhausted reports whether a full disk has less than half of Options.ReserveBytes free. Like Full, it does no I/O.
	Exhausted() bool
	// Flush makes all applied data durable, which allows the log to be trimmed.
	Flush() error
	// Close syncs the log, flushes and stops the store. If a sync hangs, Close never returns. If the store fails during
	// Close, Damaged tells whether the returned error proves damage. Close does not return an earlier failure: the
	// callback of Start has reported it.
	Close() error
}
