package entry

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/kringdb/kring/ring"
)

// A transaction over several partitions logs four kinds of entries; package txn explains them. Each has a Run, which
// stands after the idempotency key, little endian:
//
//	home                            4 bytes
//	epoch, number                   8 bytes each
//	slot                            4 bytes
//	age: milliseconds, number       8 bytes each
//	votes      2 bytes of count, then partition in 4 bytes and seq in 8 bytes
//	forgotten  2 bytes of count, then each slot in 4 bytes
//
// Run.Held takes the place of the parts. These entries have no key and no attributes, which leaves room within
// MaxEncodedBytes for 1,023 votes. Further votes take room from the parts.
const (
	runHeaderBytes = 4 + 2*8 + 4 + 2*8 + 2*2
	voteBytes      = 4 + 8
	slotBytes      = 4
)

// Limits of a Run.
const (
	MaxForgotten = 1024    // slots in one entry
	MaxSlots     = 1 << 20 // slots of a partition
)

// RunID identifies one try of a transaction. It is never used again.
type RunID struct {
	Home   ring.PartitionID // the partition that decides
	Epoch  ring.Epoch       // the epoch in which the home's primary opened
	Number uint64           // counts from 1
}

// Age orders transactions that need the same key. All runs of a request have the age of the first.
type Age struct {
	Millis uint64 // when the request arrived, in Unix milliseconds
	Home   ring.PartitionID
	Number uint64 // RunID.Number of the first run
}

// Before reports whether a is older than b.
func (a Age) Before(b Age) bool {
	return cmp.Or(cmp.Compare(a.Millis, b.Millis), cmp.Compare(a.Number, b.Number), cmp.Compare(a.Home, b.Home)) < 0
}

// Vote names the OpPrepare with which a participant has locked its keys.
type Vote struct {
	Partition ring.PartitionID
	Seq       uint64
}

// Run is the part of an entry that belongs to a transaction over several partitions.
//
// An OpPrepare or OpDecide stays in the applied state until its OpResolve or its OpForget. It is stored under a slot, a
// small number that the partition uses again afterwards. So deleted records do not pile up in the store.
type Run struct {
	ID   RunID  // unset in an OpForget
	Slot uint32 // an OpPrepare or OpDecide fills it, and an OpResolve empties it
	Age  Age    // set in an OpPrepare; its home is that of ID
	// Held has the keys that an OpPrepare locks. Each is a put or delete that a commit will write, or an OpNoop. If the lock
	// also has guarded keys, an OpNoop repeats the last key.
	Held      []Entry
	Votes     []Vote   // set in an OpDecide
	Forgotten []uint32 // set in an OpDecide or OpForget: slots of earlier decisions, which it empties
}

// hasRun reports whether entries of this kind have a Run.
func (o Op) hasRun() bool { return o >= OpPrepare && o <= OpForget }

// ChangesKey reports whether an entry of this kind changes the key that it names.
func (o Op) ChangesKey() bool { return o == OpPut || o == OpDelete || o == OpExpire }

// Pending returns what the applied state keeps of e in its slot; nil: e fills no slot.
func (e *Entry) Pending() *Entry {
	switch e.Op {
	case OpPrepare:
		return e
	case OpDecide:
		kept := *e
		kept.Parts, kept.Run = nil, &Run{ID: e.Run.ID, Slot: e.Run.Slot, Votes: e.Run.Votes}
		return &kept
	default:
		return nil
	}
}

// Emptied returns the slots that e empties.
func (e *Entry) Emptied() []uint32 {
	switch {
	case e.Run == nil:
		return nil
	case e.Op == OpResolve:
		return []uint32{e.Run.Slot}
	}
	return e.Run.Forgotten
}

func (e *Entry) validateRun() error {
	r := e.Run
	switch {
	case r == nil:
		return fmt.Errorf("entry: op %d without a run", e.Op)
	case len(e.Key) != 0 || len(e.Value) != 0 || e.Attributes.flags() != 0 || e.IsNumber:
		return errors.New("entry: a transaction carries keys, values and attributes only in its parts")
	case (e.Op == OpPrepare) != (len(r.Held) > 0):
		return errors.New("entry: a prepare, and no other entry, holds keys")
	case (e.Op == OpDecide) != (len(r.Votes) > 0) || len(r.Votes) >= MaxParts:
		return fmt.Errorf("entry: a decision, and no other entry, has 1 to %d votes", MaxParts-1)
	case e.Op != OpDecide && (e.Idempotency != nil || !e.Request.IsZero()):
		return errors.New("entry: of the entries of a run, only the decision names its request")
	case len(e.Parts) > 0 && e.Op != OpDecide && e.Op != OpResolve:
		return fmt.Errorf("entry: op %d writes no keys", e.Op)
	case len(r.Forgotten) > 0 && e.Op != OpDecide && e.Op != OpForget, len(r.Forgotten) > MaxForgotten:
		return fmt.Errorf("entry: op %d forgets %d decisions", e.Op, len(r.Forgotten))
	case r.Slot >= MaxSlots:
		return fmt.Errorf("entry: slot %d, must be below %d", r.Slot, MaxSlots)
	}
	if err := validateParts(e.encodedParts(), e.Op == OpPrepare); err != nil {
		return err
	}
	if n := e.EncodedBytes(); n > MaxEncodedBytes {
		return fmt.Errorf("entry: decision of %d bytes, at most %d", n, MaxEncodedBytes)
	}
	return e.Idempotency.validate()
}

// encodedParts returns what stands in the place of the value in e's encoding.
func (e *Entry) encodedParts() []Entry {
	if e.Op == OpPrepare {
		return e.Run.Held
	}
	return e.Parts
}

func (r *Run) encodedBytes() int {
	if r == nil {
		return 0
	}
	return runHeaderBytes + len(r.Votes)*voteBytes + len(r.Forgotten)*slotBytes
}

func (r *Run) appendTo(dst []byte) []byte {
	if r == nil {
		return dst
	}
	le := binary.LittleEndian
	dst = le.AppendUint32(dst, uint32(r.ID.Home))
	dst = le.AppendUint64(le.AppendUint64(dst, uint64(r.ID.Epoch)), r.ID.Number)
	dst = le.AppendUint32(dst, r.Slot)
	dst = le.AppendUint64(le.AppendUint64(dst, r.Age.Millis), r.Age.Number)
	dst = le.AppendUint16(dst, uint16(len(r.Votes)))
	for _, v := range r.Votes {
		dst = le.AppendUint64(le.AppendUint32(dst, uint32(v.Partition)), v.Seq)
	}
	dst = le.AppendUint16(dst, uint16(len(r.Forgotten)))
	for _, slot := range r.Forgotten {
		dst = le.AppendUint32(dst, slot)
	}
	return dst
}

// decodeRun decodes the Run at the front of b, and returns the rest of b.
func decodeRun(b []byte, op Op) (*Run, []byte, error) {
	d := decoder{b: b}
	r := &Run{ID: RunID{Home: ring.PartitionID(d.uint32()), Epoch: ring.Epoch(d.uint64()), Number: d.uint64()}, Slot: d.uint32()}
	r.Age = Age{Millis: d.uint64(), Number: d.uint64()}
	if op == OpPrepare {
		r.Age.Home = r.ID.Home
	}
	for n := d.uint16(); n > 0 && !d.truncated; n-- {
		r.Votes = append(r.Votes, Vote{Partition: ring.PartitionID(d.uint32()), Seq: d.uint64()})
	}
	for n := d.uint16(); n > 0 && !d.truncated; n-- {
		r.Forgotten = append(r.Forgotten, d.uint32())
	}
	if d.truncated {
		return nil, nil, fmt.Errorf("%w: run cut short", ErrMalformed)
	}
	return r, d.b, nil
}
