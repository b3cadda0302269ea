package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/ring"
)

// Keys in Pebble, big endian so that they sort by partition, generation and key:
//
//	D partition(4) generation(4) key                applied value
//	X partition(4) generation(4) expiry(8) key      empty: index of keys by expiry in Unix milliseconds
//	P partition(4) generation(4) slot(4)            lock or decision of a transaction (txn_slots.go)
//	R partition(4) generation(4) idempotency-key    answer to an idempotent request (answer.go)
//	T partition(4) generation(4) time(8) idempotency-key    empty: index of R by Unix milliseconds
//	M partition(4)                                  what flushes store about a partition (meta.go)
//	L                                               what flushes store about the log (meta.go)
//	V file(8)                                       empty: D records may point into this file (value_separation.go)
//	S                                               bytes of separated values in each partition (value_sizes.go)
//
// An X record is a hint, because it stays when its key is overwritten. Its readers compare it with the D record and
// delete it if it is stale (expiry.go). The same holds for T and R.
const (
	keySpaceData       = 'D'
	keySpaceExpiry     = 'X'
	keySpacePending    = 'P'
	keySpaceAnswer     = 'R'
	keySpaceAnswerTime = 'T'
	keySpaceMeta       = 'M'
	keySpaceLog        = 'L'
	keySpaceFile       = 'V'
	keySpaceSizes      = 'S'

	dataKeyPrefixBytes   = 1 + 4 + 4
	expiryKeyPrefixBytes = dataKeyPrefixBytes + 8
)

// appendPrefix appends the common prefix of all keys of one key space, partition and generation.
func appendPrefix(dst []byte, space byte, p ring.PartitionID, generation uint32) []byte {
	dst = append(dst, space)
	dst = binary.BigEndian.AppendUint32(dst, uint32(p))
	return binary.BigEndian.AppendUint32(dst, generation)
}

func appendDataKey(dst []byte, p ring.PartitionID, generation uint32, key []byte) []byte {
	return append(appendPrefix(dst, keySpaceData, p, generation), key...)
}

func appendExpiryKey(dst []byte, p ring.PartitionID, generation uint32, expiresMillis uint64, key []byte) []byte {
	dst = binary.BigEndian.AppendUint64(appendPrefix(dst, keySpaceExpiry, p, generation), expiresMillis)
	return append(dst, key...)
}

// prefixEnd returns the first key after all keys that begin with prefix. No prefix in this package is all 0xFF.
func prefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for i := len(end) - 1; ; i-- {
		end[i]++
		if end[i] != 0 {
			return end[:i+1]
		}
	}
}

// An applied value, little endian: format byte; seq, epoch, hybrid time, 8 bytes each; attributes as
// entry.AppendAttributes encodes them; the value; CRC-32C of the whole key in Pebble and everything before, 4. The
// checksum includes the key, so that a value is never taken for that of another key.
const (
	formatValue      = 1
	valueHeaderBytes = 1 + 3*8
	crcBytes         = 4
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordHeaderBytes returns the length of what appendRecordHeader appends.
func recordHeaderBytes(e *entry.Entry) int { return valueHeaderBytes + 2 + e.Attributes.EncodedBytes() }

// appendValue appends the encoded value that e writes under dataKey.
func appendValue(dst, dataKey []byte, e *entry.Entry) []byte {
	start := len(dst)
	dst = append(appendRecordHeader(dst, e), e.Value...)
	return binary.LittleEndian.AppendUint32(dst, valueChecksum(dataKey, dst[start:]))
}

// appendRecordHeader appends what stands before the value in the record that e writes.
func appendRecordHeader(dst []byte, e *entry.Entry) []byte {
	le := binary.LittleEndian
	dst = append(dst, formatValue)
	dst = le.AppendUint64(dst, e.Seq)
	dst = le.AppendUint64(dst, uint64(e.Epoch))
	dst = le.AppendUint64(dst, e.HybridTime)
	return entry.AppendAttributes(dst, &e.Attributes)
}

// decodeValue decodes b, which was found under dataKey. v.Value aliases b. The error wraps ErrCorrupt.
func decodeValue(dataKey, b []byte, v *Value) error { return decodeFormat(formatValue, dataKey, b, v) }

func decodeFormat(format byte, dataKey, b []byte, v *Value) error {
	if len(b) < valueHeaderBytes+2+crcBytes {
		return fmt.Errorf("%w: value of key %x has %d bytes", ErrCorrupt, dataKey, len(b))
	}
	body := b[:len(b)-crcBytes]
	le := binary.LittleEndian
	if got, want := valueChecksum(dataKey, body), le.Uint32(b[len(body):]); got != want {
		return fmt.Errorf("%w: value of key %x has checksum %08x, should be %08x", ErrCorrupt, dataKey, got, want)
	}
	if b[0] != format {
		return fmt.Errorf("%w: value of key %x has format %d, this version knows %d", ErrCorrupt, dataKey, b[0], format)
	}
	*v = Value{
		Version:    le.Uint64(b[1:]),
		Epoch:      ring.Epoch(le.Uint64(b[9:])),
		HybridTime: le.Uint64(b[17:]),
	}
	rest, err := entry.DecodeAttributes(body[valueHeaderBytes:], &v.Attributes)
	if err != nil {
		return fmt.Errorf("%w: value of key %x: %w", ErrCorrupt, dataKey, err)
	}
	v.Value = rest
	return nil
}

// expiryOf returns the expiry in a record, without verifying its checksum. A nil record has none.
func expiryOf(record []byte) uint64 {
	return entry.PeekExpiry(record[min(valueHeaderBytes, len(record)):])
}

func valueChecksum(dataKey, body []byte) uint32 {
	return crc32.Update(crc32.Checksum(dataKey, castagnoli), castagnoli, body)
}

// prefixSpan returns the range of all keys that begin with prefix.
func prefixSpan(prefix []byte) keyspan.Span { return keyspan.Span{From: prefix, To: prefixEnd(prefix)} }

func partitionOf(dataKey []byte) ring.PartitionID {
	return ring.PartitionID(binary.BigEndian.Uint32(dataKey[1:]))
}

func generationOf(dataKey []byte) uint32 { return binary.BigEndian.Uint32(dataKey[5:]) }
