package entry

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/kringdb/kring/ring"
)

// The parts of a transaction stand in its entry one after the other, little endian:
//
//	op               1 byte: OpPut or OpDelete; in Run.Held also OpNoop
//	flags            2 bytes: those of the attributes, and flagRenewal
//	length of key    2 bytes
//	length of value  4 bytes
//	key, attributes, value   as in an entry
const partHeaderBytes = 9

// MaxParts is the largest number of parts of a transaction. All of them together may take MaxValueBytes.
const MaxParts = 10000

// MaxGuardedParts is MaxParts for a guarded transaction.
const MaxGuardedParts = 100_000

// maxEncodedParts leaves room for the key that a guarded Prepare repeats.
const maxEncodedParts = MaxGuardedParts + 1

func (e *Entry) validateTransaction() error {
	switch {
	case len(e.Key) != 0 || len(e.Value) != 0 || e.Attributes.flags() != 0 || e.IsNumber:
		return errors.New("entry: a transaction carries keys, values and attributes only in its parts")
	case len(e.Parts) == 0:
		return fmt.Errorf("entry: transaction of 0 parts, must be 1 to %d", MaxGuardedParts)
	}
	if err := validateParts(e.Parts, false); err != nil {
		return err
	}
	return e.Idempotency.validate()
}

// validateParts checks Entry.Parts, or Run.Held if held is set.
func validateParts(parts []Entry, held bool) error {
	if len(parts) > MaxGuardedParts && !held || len(parts) > maxEncodedParts {
		return fmt.Errorf("entry: transaction of %d parts, must be 1 to %d", len(parts), MaxGuardedParts)
	}
	for i := range parts {
		part := &parts[i]
		if held && part.Op == OpNoop {
			asDelete := *part // both have only a key
			asDelete.Op, part = OpDelete, &asDelete
		}
		if part.Op != OpPut && part.Op != OpDelete || part.IsNumber || part.Idempotency != nil {
			return errors.New("entry: a part of a transaction is a plain put or delete")
		}
		if err := part.Validate(); err != nil {
			return err
		}
	}
	if n := partsBytes(parts); n > MaxValueBytes {
		return fmt.Errorf("entry: transaction of %d bytes, at most %d", n, MaxValueBytes)
	}
	return nil
}

// PartValueOffset returns where the value begins in the encoding of e as a part of a transaction. The next part follows
// the value.
func (e *Entry) PartValueOffset() int {
	return partHeaderBytes + len(e.Key) + e.Attributes.EncodedBytes()
}

func partsBytes(parts []Entry) int {
	n := 0
	for i := range parts {
		n += parts[i].PartValueOffset() + len(parts[i].Value)
	}
	return n
}

func appendParts(dst []byte, parts []Entry) []byte {
	le := binary.LittleEndian
	for i := range parts {
		p := &parts[i]
		flags := p.Attributes.flags()
		if p.Renewal {
			flags |= flagRenewal
		}
		dst = le.AppendUint16(append(dst, byte(p.Op)), flags)
		dst = le.AppendUint32(le.AppendUint16(dst, uint16(len(p.Key))), uint32(len(p.Value)))
		dst = append(p.Attributes.appendTo(append(dst, p.Key...)), p.Value...)
	}
	return dst
}

// decodeParts replaces the value of a transaction by its parts, which alias it.
func (e *Entry) decodeParts() error {
	for d := (decoder{b: e.Value}); len(d.b) > 0; {
		if len(e.Parts) == maxEncodedParts {
			return fmt.Errorf("%w: transaction of more than %d parts", ErrMalformed, maxEncodedParts)
		}
		part := Entry{Seq: e.Seq, Epoch: e.Epoch, HybridTime: e.HybridTime, Op: Op(d.byte())}
		flags, keyBytes, valueBytes := d.uint16(), int(d.uint16()), int64(d.uint32())
		key := d.readBytes(keyBytes)
		if d.truncated || valueBytes > int64(len(d.b)) {
			return fmt.Errorf("%w: transaction cut short", ErrMalformed)
		}
		part.Renewal, flags = flags&flagRenewal != 0, flags&^flagRenewal
		if flags&^flagAttributes != 0 {
			return fmt.Errorf("%w: unknown flags %#x in a transaction", ErrMalformed, flags)
		}
		if flags != 0 {
			rest, err := part.Attributes.decodePrefix(d.b, flags)
			if err != nil {
				return err
			}
			d.b = rest
		}
		value := d.readBytes(int(valueBytes))
		if d.truncated {
			return fmt.Errorf("%w: transaction cut short", ErrMalformed)
		}
		if len(key) > 0 {
			part.Key = key[:len(key):len(key)]
		}
		if len(value) > 0 {
			part.Value = value[:len(value):len(value)]
		}
		if n := len(e.Parts); n == cap(e.Parts) && n > 0 {
			// The remaining parts are probably as long as the earlier ones. Growing by steps would copy thousands of them again.
			remaining := len(d.b) / ((len(e.Value) - len(d.b)) / (n + 1))
			e.Parts = slices.Grow(e.Parts, 1+min(remaining, 32*n))
		}
		e.Parts = append(e.Parts, part)
	}
	e.Value = nil
	if e.Op == OpPrepare {
		e.Run.Held, e.Parts = e.Parts, nil
		for i := range e.Run.Held {
			e.Run.Held[i].Place(0, 0, 0) // they get their position from the entry that commits them
		}
	}
	return nil
}

// Place sets the position of an entry that is about to be logged.
func (e *Entry) Place(seq uint64, epoch ring.Epoch, hybridTime uint64) {
	e.Seq, e.Epoch, e.HybridTime = seq, epoch, hybridTime
	for i := range e.Parts {
		e.Parts[i].Seq, e.Parts[i].Epoch, e.Parts[i].HybridTime = seq, epoch, hybridTime
	}
}

// ChangeOf returns what e does to key: e itself, or its last part that has this key. It returns nil if e does not
// change the key.
func (e *Entry) ChangeOf(key []byte) *Entry {
	if len(e.Parts) > 0 {
		for i := len(e.Parts) - 1; i >= 0; i-- {
			if bytes.Equal(e.Parts[i].Key, key) {
				return &e.Parts[i]
			}
		}
		return nil
	}
	if e.Op.ChangesKey() && bytes.Equal(e.Key, key) {
		return e
	}
	return nil
}
