package bench

import (
	"bytes"
	"context"
	"fmt"
	"time"
)

// Kind is a kind of operation. Append new kinds at the end: results use their names, and histograms are indexed by
// number.
type Kind uint8

// The kinds.
const (
	OpGet Kind = iota
	OpPut
	OpDelete
	OpCAS // a Get, then a write on the condition that the key still has that version
	OpIncr
	OpInsert          // a Put of a new key
	OpReadModifyWrite // a Get, then a Put of the same key; not atomic, as in YCSB
	OpScan            // lists keys
	OpTransfer        // reads several keys, then writes them if they are unchanged; retries conflicts
	OpPutAll          // writes several keys in one transaction
	OpPutTTL          // a Put of a value that expires
	OpList            // lists keys with their values
	OpBatchGet        // reads several keys in one request
	OpBatchPut        // writes several keys in one request, each on its own
	kindCount
)

var kindNames = [kindCount]string{
	"get", "put", "delete", "cas", "incr", "insert", "rmw", "scan", "transfer", "put-all", "put-ttl", "list",
	"batch-get", "batch-put",
}

func (k Kind) String() string {
	if k < kindCount {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// Mutates reports whether k can change a key. Only then can an error leave the outcome unknown.
func (k Kind) Mutates() bool { return k != OpGet && k != OpScan && k != OpList && k != OpBatchGet }

func (k Kind) hasSeveralKeys() bool {
	return k == OpTransfer || k == OpPutAll || k == OpBatchGet || k == OpBatchPut
}

// Read is the result of Get.
type Read struct {
	// Value may alias the buffer given to Get, or memory of the target that does not change.
	Value   []byte
	Version uint64 // 0 if the target does not report versions
}

// Target is a store under load. All methods except Close may be called from many goroutines.
//
// Errors are *kverr.Error: a target maps its own errors to them. An absent key is kverr.NotFound, and a failed
// condition is kverr.PreconditionFailed. A mutation that was sent and not answered is kverr.OutcomeUnknown, whatever
// the cause. Deadline, Canceled and Unavailable mean that the mutation was not applied and never will be. Every call
// ends within the target's own timeout, and soon after ctx ends.
type Target interface {
	Describe() Description
	// Get reads key. It may store the value in buffer, so the caller must not touch buffer while it uses the answer.
	Get(ctx context.Context, key, buffer []byte) (Read, error)
	// Put sets key and returns its new version, or 0 if the target does not report versions. It does not keep key or
	// value.
	Put(ctx context.Context, key, value []byte) (version uint64, err error)
	// Delete removes key. An absent key is not an error.
	Delete(ctx context.Context, key []byte) (version uint64, err error)
	// CompareAndSwap sets key if its current version is version. Version 0 means that the key must be absent.
	CompareAndSwap(ctx context.Context, key, value []byte, version uint64) (newVersion uint64, err error)
	// Close closes the connections. No other call may be running.
	Close() error
}

// Incrementer is a Target that can increment numbers.
type Incrementer interface {
	// Increment adds delta to the decimal number that key holds, and returns the new number and its version. An absent
	// key counts as 0.
	Increment(ctx context.Context, key []byte, delta int64) (number int64, version uint64, err error)
}

// Scanner is a Target that lists keys in no order, so that a run can only count them.
type Scanner interface {
	// Scan lists keys from a key on, at most limit, and returns their number. A limit of 0 means all.
	Scan(ctx context.Context, from []byte, limit int) (keys int, err error)
}

// Listing selects keys by Prefix, or from Start on and below End.
type Listing struct {
	Prefix, Start, End []byte
	Limit              int // 0: all
	Values             bool
}

func (l *Listing) contains(key []byte) bool {
	if l.Prefix != nil {
		return bytes.HasPrefix(key, l.Prefix)
	}
	return bytes.Compare(key, l.Start) >= 0 && bytes.Compare(key, l.End) < 0
}

// Lister is a Target that can list keys in order.
type Lister interface {
	// List calls visit for each key, until it returns an error. key and value are valid only during that call.
	List(ctx context.Context, l Listing, visit func(key, value []byte) error) error
}

// Transactor is a Target that can write several keys in one transaction. The keys must differ. values has one value for
// each key. The methods keep neither.
type Transactor interface {
	// PutAll writes all keys or none.
	PutAll(ctx context.Context, keys, values [][]byte) error
	// Transfer reads all keys at one moment and passes each value to check. Then it writes all keys, on the condition
	// that none has changed. After a conflict, it starts again. An absent key is kverr.NotFound.
	Transfer(ctx context.Context, keys, values [][]byte, check func(key, value []byte) error) error
}

// batcher is a Target that can send several operations in one request.
type batcher interface {
	// batch writes the keys, or reads them if values is nil. It calls visit with the answer for each key, until that
	// returns an error.
	batch(ctx context.Context, keys, values [][]byte, visit func(i int, answer Read, err error) error) error
}

// expiringWriter is a Target that can write a value with a TTL.
type expiringWriter interface {
	putWithTTL(ctx context.Context, key, value []byte, ttl time.Duration) (version uint64, err error)
}

// orderedTarget is a Target that promises linearizable operations, and versions that only increase. A run compares its
// answers with earlier ones.
type orderedTarget interface{ ordersVersions() }

func (*REST) ordersVersions()        {}
func (*Client) ordersVersions()      {}
func (*redisTarget) ordersVersions() {}

// Description names a target in reports.
type Description struct {
	Name      string   `json:"name"`
	Endpoints []string `json:"endpoints,omitempty"`
	// Guarantee describes copies, syncs and reads in one line. Reports print it beside the figures. It is empty if not
	// known.
	Guarantee string `json:"guarantee,omitempty"`
}

// Operation is one operation of a workload. Key and Value belong to the Source that filled them, until its next call of
// Next.
type Operation struct {
	Kind    Kind
	Key     []byte
	Value   []byte  // value to write
	Listing Listing // of OpScan and OpList
	// Keys and Values are those of a batch or a transaction. Key and Value are the first of them.
	Keys, Values [][]byte

	set      *KeySet // nil unless the workload is a Mix
	number   uint64  // of Key in set
	numbers  []uint64
	ttl      time.Duration
	ifAbsent bool // OpInsert: the key may belong to an application
}
