package entry

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"

	"github.com/kringdb/kring/ring"
)

// An encoded entry, little endian:
//
//	0  format  1 byte, formatEntry
//	1  op      1 byte
//	2  flags   2 bytes
//	4  seq, epoch, hybrid time          8 bytes each
//	28 request id                       16 bytes
//	44 attempt                          4 bytes
//	48 length of key, length of value   4 bytes each
//	56 key
//	   idempotency, only if its flag is set: key and hash, each 1 byte of length and the bytes
//	   answer, only if its flag is set: 4 bytes of length and the bytes
//	   run, only in the entries that have one (run.go)
//	   attributes, each only if its flag is set:
//	     content type, content encoding   2 bytes of length and the bytes
//	     metadata                         2 bytes of count, then name and value, each 2 bytes of length and the bytes
//	     expiry                           8 bytes
//	   value, or the parts of a transaction (transaction.go)
//	   CRC     4 bytes, CRC-32C of everything before
//
// An entry has exactly one encoding: Decode refuses bytes that Encode would not have written.
//
// The checksum is CRC-32C and not xxhash64, for three reasons. Entries are short, so 4 bytes instead of 8 matter.
// CRC-32C detects every error burst of up to 32 bits, which no general hash guarantees. Both amd64 and arm64 compute it
// in hardware.
const (
	formatEntry = 1
	headerBytes = 56
	crcBytes    = 4
)

// Limits of an entry. The gateway's limits are equal or lower.
const (
	MaxValueBytes     = 16 << 20 // size of a value
	MaxAttributeBytes = 16 << 10 // size of all attributes of an entry, encoded

	MaxIdempotencyKeyBytes  = 255
	MinIdempotencyHashBytes = 8
	MaxIdempotencyHashBytes = 32
	maxIdempotencyBytes     = 2 + MaxIdempotencyKeyBytes + MaxIdempotencyHashBytes
	// MaxAnswerBytes has room for a value of 1 MiB with its attributes. An answer takes its room from the value.
	MaxAnswerBytes = 1<<20 + 4*MaxAttributeBytes

	// MaxEncodedBytes bounds an encoded entry.
	MaxEncodedBytes = headerBytes + ring.MaxKeyBytes + maxIdempotencyBytes + MaxAttributeBytes + MaxValueBytes + crcBytes
)

const (
	flagExisted = 1 << iota
	flagWantExisted
	flagContentType
	flagContentEncoding
	flagMetadata
	flagExpires
	flagIsNumber
	flagIdempotency
	flagRenewal
	flagAnswer
	flagsKnown     = 1<<iota - 1
	flagAttributes = flagContentType | flagContentEncoding | flagMetadata | flagExpires
)

// ErrMalformed means that bytes cannot be decoded: they are cut short, damaged, or in a format that this version does
// not know.
var ErrMalformed = errors.New("entry: malformed")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Validate returns an error if e cannot be encoded. It is cheap. Call it where an entry is built from outside data.
func (e *Entry) Validate() error {
	if e.Renewal && e.Op != OpPut {
		return errors.New("entry: only a put can be a renewal")
	}
	if e.Idempotency.hasAnswer() && e.EncodedBytes() > MaxEncodedBytes {
		return fmt.Errorf("entry: %d bytes with the answer, at most %d", e.EncodedBytes(), MaxEncodedBytes)
	}
	if e.Op.hasRun() {
		return e.validateRun()
	}
	if e.Run != nil {
		return fmt.Errorf("entry: op %d with a run", e.Op)
	}
	switch e.Op {
	case OpNoop:
		if len(e.Key) != 0 || len(e.Value) != 0 || e.Attributes.flags() != 0 || e.IsNumber {
			return errors.New("entry: a no-op carries no key, value or attributes")
		}
		return e.Idempotency.validate()
	case OpDelete:
		if len(e.Value) != 0 || e.Attributes.flags() != 0 || e.IsNumber {
			return errors.New("entry: a delete carries no value or attributes")
		}
	case OpExpire:
		if len(e.Value) != 0 || e.Attributes.flags() != flagExpires || e.IsNumber || e.Idempotency != nil {
			return errors.New("entry: an expiry carries a key and its time only")
		}
	case OpPut:
	case OpTransaction:
		return e.validateTransaction()
	default:
		return fmt.Errorf("entry: unknown op %d", e.Op)
	}
	if len(e.Parts) != 0 {
		return errors.New("entry: only a transaction has parts")
	}
	if len(e.Key) == 0 || len(e.Key) > ring.MaxKeyBytes {
		return fmt.Errorf("entry: key of %d bytes, must be 1 to %d", len(e.Key), ring.MaxKeyBytes)
	}
	if len(e.Value) > MaxValueBytes {
		return fmt.Errorf("entry: value of %d bytes, at most %d", len(e.Value), MaxValueBytes)
	}
	if e.IsNumber {
		if n, err := strconv.ParseInt(string(e.Value), 10, 64); err != nil || strconv.FormatInt(n, 10) != string(e.Value) {
			return fmt.Errorf("entry: %.20q is announced as a number", e.Value)
		}
	}
	if err := e.Idempotency.validate(); err != nil {
		return err
	}
	return e.Attributes.Validate()
}

func (i *Idempotency) validate() error {
	switch {
	case i == nil:
		return nil
	case len(i.Key) == 0 || len(i.Key) > MaxIdempotencyKeyBytes:
		return fmt.Errorf("entry: idempotency key of %d bytes, must be 1 to %d", len(i.Key), MaxIdempotencyKeyBytes)
	case len(i.Hash) < MinIdempotencyHashBytes || len(i.Hash) > MaxIdempotencyHashBytes:
		return fmt.Errorf("entry: hash of %d bytes with an idempotency key, must be %d to %d",
			len(i.Hash), MinIdempotencyHashBytes, MaxIdempotencyHashBytes)
	case len(i.Answer) > MaxAnswerBytes:
		return fmt.Errorf("entry: answer of %d bytes, at most %d", len(i.Answer), MaxAnswerBytes)
	}
	return nil
}

func (i *Idempotency) hasAnswer() bool { return i != nil && len(i.Answer) > 0 }

func (i *Idempotency) encodedBytes() int {
	if i == nil {
		return 0
	}
	n := 2 + len(i.Key) + len(i.Hash)
	if i.hasAnswer() {
		n += 4 + len(i.Answer)
	}
	return n
}

func (i *Idempotency) appendTo(dst []byte) []byte {
	if i == nil {
		return dst
	}
	dst = append(append(dst, byte(len(i.Key))), i.Key...)
	dst = append(append(dst, byte(len(i.Hash))), i.Hash...)
	if i.hasAnswer() {
		dst = append(binary.LittleEndian.AppendUint32(dst, uint32(len(i.Answer))), i.Answer...)
	}
	return dst
}

// decodeIdempotency decodes the idempotency key, hash and answer at the front of b, and returns the rest of b. The
// result aliases b.
func decodeIdempotency(b []byte, flags uint16) (*Idempotency, []byte, error) {
	d := decoder{b: b}
	i := new(Idempotency)
	i.Key = slices.Clip(d.readBytes(int(d.byte())))
	i.Hash = slices.Clip(d.readBytes(int(d.byte())))
	if flags&flagAnswer != 0 {
		i.Answer = slices.Clip(d.readBytes(int(min(d.uint32(), MaxEncodedBytes))))
	}
	if d.truncated {
		return nil, nil, fmt.Errorf("%w: idempotency key cut short", ErrMalformed)
	}
	return i, d.b, nil
}

// EncodedBytes returns the length of e's encoding.
func (e *Entry) EncodedBytes() int {
	return e.ValueOffset() + len(e.Value) + partsBytes(e.encodedParts()) + crcBytes
}

// ValueOffset returns where the value begins in e's encoding. For a transaction, that is where its parts begin.
func (e *Entry) ValueOffset() int {
	return headerBytes + len(e.Key) + e.Idempotency.encodedBytes() + e.Run.encodedBytes() + e.Attributes.EncodedBytes()
}

// Encode appends e's encoding to dst and returns the extended slice. It panics if e is not valid. A caller that builds
// an entry from outside data must call Validate first.
func Encode(dst []byte, e *Entry) []byte {
	if err := e.Validate(); err != nil {
		panic(err)
	}
	start := len(dst)
	flags := e.Attributes.flags()
	if e.IsNumber {
		flags |= flagIsNumber
	}
	if e.Idempotency != nil {
		flags |= flagIdempotency
	}
	if e.Idempotency.hasAnswer() {
		flags |= flagAnswer
	}
	if e.Renewal {
		flags |= flagRenewal
	}
	if e.Existed {
		flags |= flagExisted
	}
	if e.WantExisted {
		flags |= flagWantExisted
	}
	var h [headerBytes]byte
	h[0], h[1] = formatEntry, byte(e.Op)
	le := binary.LittleEndian
	le.PutUint16(h[2:], flags)
	le.PutUint64(h[4:], e.Seq)
	le.PutUint64(h[12:], uint64(e.Epoch))
	le.PutUint64(h[20:], e.HybridTime)
	copy(h[28:], e.Request[:])
	le.PutUint32(h[44:], e.Attempt)
	le.PutUint32(h[48:], uint32(len(e.Key)))
	le.PutUint32(h[52:], uint32(len(e.Value)+partsBytes(e.encodedParts())))
	dst = append(dst, h[:]...)
	dst = append(dst, e.Key...)
	dst = e.Idempotency.appendTo(dst)
	dst = e.Run.appendTo(dst)
	dst = e.Attributes.appendTo(dst)
	dst = append(dst, e.Value...)
	dst = appendParts(dst, e.encodedParts())
	return le.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// Decode decodes b into e and checks the checksum. b must be exactly one encoded entry. Key, Value and Idempotency
// alias b; strings are copies. An entry without attributes and idempotency key costs no allocation. The error wraps
// ErrMalformed; e is then undefined.
func Decode(b []byte, e *Entry) error {
	if err := Verify(b); err != nil {
		return err
	}
	le := binary.LittleEndian
	flags := le.Uint16(b[2:])
	if flags&^flagsKnown != 0 {
		return fmt.Errorf("%w: unknown flags %#x", ErrMalformed, flags)
	}
	*e = Entry{
		Op:          Op(b[1]),
		Seq:         le.Uint64(b[4:]),
		Epoch:       ring.Epoch(le.Uint64(b[12:])),
		HybridTime:  le.Uint64(b[20:]),
		Request:     RequestID(b[28:44]),
		Attempt:     le.Uint32(b[44:]),
		Existed:     flags&flagExisted != 0,
		WantExisted: flags&flagWantExisted != 0,
		IsNumber:    flags&flagIsNumber != 0,
		Renewal:     flags&flagRenewal != 0,
	}
	keyBytes, valueBytes := int64(le.Uint32(b[48:])), int64(le.Uint32(b[52:]))
	rest := b[headerBytes : len(b)-crcBytes]
	if keyBytes+valueBytes > int64(len(rest)) {
		return fmt.Errorf("%w: key and value of %d bytes in %d", ErrMalformed, keyBytes+valueBytes, len(rest))
	}
	split := int64(len(rest)) - valueBytes
	if keyBytes > 0 {
		e.Key = rest[:keyBytes:keyBytes]
	}
	if valueBytes > 0 {
		e.Value = rest[split:len(rest):len(rest)]
	}
	attributes := rest[keyBytes:split]
	if flags&flagIdempotency != 0 {
		var err error
		if e.Idempotency, attributes, err = decodeIdempotency(attributes, flags); err != nil {
			return err
		}
	}
	if flags&flagAnswer != 0 && !e.Idempotency.hasAnswer() {
		return fmt.Errorf("%w: an answer is announced and empty", ErrMalformed)
	}
	if e.Op.hasRun() {
		var err error
		if e.Run, attributes, err = decodeRun(attributes, e.Op); err != nil {
			return err
		}
	}
	if flags&flagAttributes != 0 || len(attributes) != 0 {
		if err := e.Attributes.decode(attributes, flags); err != nil {
			return err
		}
	}
	if e.Op == OpTransaction || e.Run != nil {
		if err := e.decodeParts(); err != nil {
			return err
		}
	}
	if err := e.Validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}

// Verify checks only the length, the format byte and the checksum of b.
func Verify(b []byte) error {
	if len(b) < headerBytes+crcBytes || len(b) > MaxEncodedBytes {
		return fmt.Errorf("%w: %d bytes, must be %d to %d", ErrMalformed, len(b), headerBytes+crcBytes, MaxEncodedBytes)
	}
	if b[0] != formatEntry {
		return fmt.Errorf("%w: format %d, this version knows %d", ErrMalformed, b[0], formatEntry)
	}
	body := b[:len(b)-crcBytes]
	want := binary.LittleEndian.Uint32(b[len(body):])
	if got := crc32.Checksum(body, castagnoli); got != want {
		return fmt.Errorf("%w: checksum %08x, should be %08x", ErrMalformed, got, want)
	}
	return nil
}
