// Package repair is the contract between a store, which finds and repairs damage, and its node, which reaches the other
// replicas.
//
// A damaged copy stays in the in-sync set. Its log and its position are right, and each read of the damaged piece fails
// until the piece is replaced. So a repair changes no configuration, and any number of nodes can repair at once.
package repair

import (
	"context"
	"errors"

	"github.com/kringdb/kring/ring"
)

var (
	// ErrAwaitingRepair marks a read that has failed because of damage which the store has recorded. The store
	// continues.
	ErrAwaitingRepair = errors.New("the damaged piece waits for its repair")
	// ErrValueDamaged marks an ErrAwaitingRepair that concerns only the bytes of one value.
	ErrValueDamaged = errors.New("a value is damaged")
	// ErrLost means that every in-sync copy of a value is damaged.
	ErrLost = errors.New("no replica has an intact copy")
	// ErrTooLarge means that a damaged piece is too large to be repaired while the store is in use.
	ErrTooLarge = errors.New("the damaged piece is too large for a repair in place")
)

// Store is a store that can repair itself.
type Store interface {
	// DamageFound receives a token when the store has recorded new damage.
	DamageFound() <-chan struct{}
	// Damage returns what the store has recorded and not repaired yet. It does no I/O.
	Damage() Report
	// Repair tries once to repair all recorded damage. It returns why some is left. One goroutine at a time may call
	// it.
	Repair(ctx context.Context, from Source) error
	// CheckFiles verifies all files except for Pebble's tables and the content of value files, and records damage. It
	// calls pace with the length of each large read, and ends if that returns an error.
	CheckFiles(pace func(bytes int) error) error
	// ReadRange returns the first page of a range for another replica.
	ReadRange(r Range) (Page, error)
}

// Source reads from the other replicas.
type Source interface {
	// Value returns a value that v.Matches accepts. The error wraps ErrLost if no in-sync replica can ever have it.
	Value(ctx context.Context, v Value) ([]byte, error)
	// Admit returns an error if the node is going to delete its damaged copy of a partition instead of repairing it.
	// It does no I/O. The store calls it for all damaged copies in a range of a table before it fetches any of them.
	Admit(id ring.PartitionID) error
	// Range returns the first page of a range from an in-sync replica. On return, the local store has applied the
	// partition up to Page.Applied.
	Range(ctx context.Context, r Range) (Page, error)
}

// Value names one version of a key's value.
type Value struct {
	Partition ring.PartitionID
	Key       []byte
	Version   uint64
	Matches   func(value []byte) bool // compares with the length and checksum that the local record has
}

// Range is a range of a partition's records within one key space. Its keys are those of a snapshot's items.
type Range struct {
	Partition ring.PartitionID
	From, To  []byte // To is not included; empty: the end of the key space
}

// Page has all records from the start of a range up to Next, as of one position in the log.
type Page struct {
	Items   []Item
	Next    []byte // where the next page begins; empty: the range is complete
	Applied uint64
}

// Item is a record, encoded as in a snapshot.
type Item struct{ Key, Value []byte }

// Report describes a store's damage.
type Report struct {
	Pending       int      // files and values that wait for a repair, without the lost values
	DamagedTables int      // the part of Pending that is Pebble's tables
	LostValues    int      // values without an intact copy
	LostKeys      [][]byte // the keys of at most MaxLostKeys of them, sorted

	Repaired     uint64 // values and files, since the store was opened
	FetchedBytes uint64 // bytes from other replicas, for these repairs
}

// MaxLostKeys limits Report.LostKeys.
const MaxLostKeys = 100
