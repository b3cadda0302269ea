package store

import "github.com/kringdb/kring/ring"

// Item is one record of the data in a snapshot, the same on every node. Its key is the byte of its key space and the
// rest of the record's key, without partition and generation. Its value ends with a checksum of that key and the value.
// Snapshots contain no index records: the receiver derives them.
type Item struct{ Key, Value []byte }

// Snapshot is a partition's applied state at one moment. The partition stays in use while it is read. The log keeps the
// entries after Seq until Close, and for a while after that (Store.RetainMore). On a full disk (Store.Full) it may drop
// them. After the Close of its Store, Next returns ErrClosed.
type Snapshot interface {
	Seq() uint64          // the snapshot includes every entry up to this one and none after it
	SeqEpoch() ring.Epoch // epoch of entry Seq; zero for Seq 0
	HybridTime() uint64   // at least that of every entry up to Seq
	// Next appends items to dst, about maxBytes but at least one, and returns dst. If it appends none, the snapshot has
	// ended. The items share no memory with the store. If a record fails its checksum, the error wraps ErrCorrupt. Only
	// one goroutine at a time may call Next.
	Next(dst []Item, maxBytes int) ([]Item, error)
	// NextIn is Next for len(room) bytes, with items that lie in room, so a sender that reuses it makes no garbage.
	// ended reports that no item follows these.
	NextIn(dst []Item, room []byte) (_ []Item, ended bool, _ error)
	// Close releases the snapshot. Further calls do nothing. It may be called at any time, even during Next.
	Close() error
}

// Install writes a snapshot into a new, empty generation of a partition. Reads see none of it until the log contains
// its RecordFlip. A restart deletes a generation without one.
//
// The caller appends RecordOpen at any time before RecordFlip or RecordDrop. It appends RecordFlip only after Finish: a
// flip to an unfinished generation is a bug in the caller and panics. During the flip, no Apply of the partition may be
// in progress, because the flip discards everything applied before. The store deletes the previous generation.
type Install interface {
	Generation() uint32 // never reused while any data or log record of it is left
	// Add adds the items that Snapshot.Next returned: all of them, in the same order, which is that of their keys. It
	// keeps no reference to them. If an item is invalid, the error wraps ErrMalformed and the store is not affected.
	// Any other error is the store's own. After an error, the caller must call Abort.
	Add(items []Item) error
	// CacheValues has Add put values into the unused part of the value cache, for a partition that the node will serve.
	CacheValues()
	// Also begins the install of another partition in the same group, once this one has all its items. A group shares
	// its value files, its syncs and its ingestion, which cost more than the data of a small copy. After an error of
	// Add or Also, all installs of the group fail.
	Also(id ring.PartitionID) (Install, error)
	// Finish makes everything durable that was added to the installs of the group, except the aborted ones. Call it
	// once for a group. It fails if Add has failed.
	Finish() error
	// Abort cancels the installation and has the store delete what was added. It may be called at any time before
	// RecordFlip is appended, and more than once. After a RecordOpen, the caller must append a RecordDrop as well.
	Abort() error
}
