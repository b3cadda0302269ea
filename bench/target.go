package bench

import (
	"context"
	"fmt"
)

// Kind is a kind of operation. Append new kinds at the end: results use their names, and histograms are indexed by
// number.
type Kind uint8

// The kinds.
const (
	OpGet Kind = iota
	OpPut
	OpDelete
	OpCAS
	OpIncr
	OpInsert          // a Put of a new key
	OpReadModifyWrite // a Get, then a Put of the same key; not atomic, as in YCSB
	OpScan            // lists keys
	OpTransfer        // reads several keys, then writes them if they are unchanged; retries conflicts
	OpPutAll          // writes several keys in one transaction
	kindCount
)

var kindNames = [kindCount]string{"get", "put", "delete", "cas", "incr", "insert", "rmw", "scan", "transfer", "put-all"}

func (k Kind) String() string {
	if k < kindCount {
		return kindNames[k]
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// Mutates reports whether k can change a key. Only then can an error leave the outcome unknown.
func (k Kind) Mutates() bool { return k != OpGet && k != OpScan }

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

// Scanner is a Target that can list keys.
type Scanner interface {
	// Scan lists keys from a key on, at most limit, and returns their number. A limit of 0 means all.
	Scan(ctx context.Context, from []byte, limit int) (keys int, err error)
}

// prefixLister is a Target that can list the keys with a prefix.
type prefixLister interface {
	// ListPrefix lists the keys that begin with prefix, with their values, and returns their number.
	ListPrefix(ctx context.Context, prefix []byte) (keys int, err error)
}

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
	Kind     Kind
	Key      []byte
	Value    []byte // value to write
	Version  uint64 // OpCAS: the expected version, 0 for an absent key
	Limit    int    // OpScan: how many keys to list; 0: all
	Prefix   bool   // OpScan: list the keys that begin with Key, with their values
	ifAbsent bool   // OpInsert: the key may belong to an application
	// Keys and Values are those of OpTransfer and OpPutAll. Key and Value are the first of them.
	Keys, Values [][]byte
}
