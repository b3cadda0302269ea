// Package entry defines the entries of partition logs, the records of a node's log, and their encodings. An entry is
// one change of one partition. The primary encodes it once. The same bytes go to its own log, to its followers, and to
// their logs.
package entry

import (
	"strconv"

	"github.com/kringdb/kring/ring"
)

// Op is the effect that an entry has when it is applied. The values are stored on disk: only add new ones.
type Op uint8

// The operations. Applying an entry twice has the same effect as applying it once.
const (
	OpNoop   Op = 1 // opens an epoch, or stores an answer
	OpPut    Op = 2
	OpDelete Op = 3
	OpExpire Op = 4 // deletes a key that the primary found to be past Attributes.ExpiresMillis
	// OpTransaction puts and deletes several keys at once (Entry.Parts).
	OpTransaction Op = 5

	// The entries of a transaction over several partitions. Each has a Run.
	OpPrepare Op = 6 // locks keys
	OpDecide  Op = 7 // commits the transaction, and writes the keys of its home (Entry.Parts)
	OpResolve Op = 8 // ends a lock; after a commit, it writes the keys (Entry.Parts)
	OpForget  Op = 9 // removes decisions
)

// RequestID identifies a mutation. The client creates it once and sends it with every attempt.
type RequestID [16]byte

// IsZero reports whether id is not set. No-ops and expiries have no request ID.
func (id RequestID) IsZero() bool { return id == RequestID{} }

// Idempotency contains the idempotency key that the caller sent with a mutation. The answer to the mutation is then
// kept for AnswersKeptMillis.
type Idempotency struct {
	Key  []byte // 1 to MaxIdempotencyKeyBytes
	Hash []byte // hash of the whole request: MinIdempotencyHashBytes to MaxIdempotencyHashBytes
	// Answer has at most MaxAnswerBytes, which nodes keep and replay without reading them. A client that has read
	// before its write puts the result there, because a repeat could no longer read it.
	Answer []byte
}

// AnswersKeptMillis is how long the answer to an idempotent request is kept, in milliseconds of hybrid time.
const AnswersKeptMillis = 10 * 60 * 1000

// Attributes are stored with a value and returned with it.
type Attributes struct {
	ContentType     string
	ContentEncoding string
	Metadata        []Pair // sorted by Name, names unique
	ExpiresMillis   uint64 // Unix milliseconds in hybrid time; 0: never
}

// Pair is one piece of user metadata.
type Pair struct{ Name, Value string }

// Entry is one change of one partition.
type Entry struct {
	Seq         uint64     // position in the partition's log, from 1; the version of the key it writes
	Epoch       ring.Epoch // the epoch in which it was first logged; never changes
	HybridTime  uint64     // the primary's hybrid clock: Unix milliseconds << 16 | counter; never decreases in a log
	Request     RequestID  // zero for a no-op
	Attempt     uint32     // number of the attempt that was logged
	Op          Op
	Existed     bool // the key existed before this entry; reliable only with WantExisted
	WantExisted bool // the client wants to know Existed
	Key         []byte
	Value       []byte
	Attributes  Attributes
	IsNumber    bool         // Value is the decimal result of an increment
	Renewal     bool         // the put changes only the expiry
	Idempotency *Idempotency // nil: none
	Parts       []Entry      // a transaction's puts and deletes, each with the Seq, Epoch and HybridTime of e
	Run         *Run         // set in a transaction over several partitions
}

// Millis returns e's hybrid time in Unix milliseconds.
func (e *Entry) Millis() uint64 { return e.HybridTime >> 16 }

// Number returns the result of an increment; 0 if e is none.
func (e *Entry) Number() int64 {
	if !e.IsNumber {
		return 0
	}
	n, err := strconv.ParseInt(string(e.Value), 10, 64)
	if err != nil {
		panic(err) // Validate has checked that it is a number
	}
	return n
}

// Expired reports whether a key with these attributes has expired at a time in Unix milliseconds.
func (a *Attributes) Expired(millis uint64) bool {
	return a.ExpiresMillis != 0 && millis >= a.ExpiresMillis
}
