package store

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/golang/snappy"

	"github.com/kringdb/kring/node/internal/entry"
)

// The record of a separated value (value_separation.go) is that of an applied value (encoding.go), with formatSeparated and
// with a pointer in place of the value. A pointer, little endian: number of the file, 8 bytes; offset, stored length,
// length and CRC-32C of the value, 4 each. Snapshots contain such records only for lost values (toItem).
const (
	formatSeparated = 2
	pointerBytes    = 8 + 4*4
)

// valuePointer is where a separated value is. The zero pointer belongs to a value that is in its record.
type valuePointer struct {
	file         uint64
	offset       uint32
	storedLength uint32 // bytes in the file; below length if the value is compressed with Snappy
	length       uint32
	checksum     uint32 // checksum of the uncompressed value
}

func (p valuePointer) separated() bool  { return p.file != 0 }
func (p valuePointer) compressed() bool { return p.storedLength < p.length }
func (p valuePointer) end() uint32      { return p.offset + p.storedLength }

// newValuePointer returns the pointer to an uncompressed value.
func newValuePointer(value []byte, file uint64, offset int64) valuePointer {
	return valuePointer{
		file: file, offset: uint32(offset), storedLength: uint32(len(value)), length: uint32(len(value)),
		checksum: crc32.Checksum(value, castagnoli),
	}
}

// appendPointer completes the record that begins at dst[start], which holds everything before the value.
func appendPointer(dst []byte, start int, dataKey []byte, p valuePointer) []byte {
	le := binary.LittleEndian
	dst[start] = formatSeparated
	dst = le.AppendUint64(dst, p.file)
	for _, field := range [...]uint32{p.offset, p.storedLength, p.length, p.checksum} {
		dst = le.AppendUint32(dst, field)
	}
	return le.AppendUint32(dst, valueChecksum(dataKey, dst[start:]))
}

// isSeparated reports whether a D record holds a pointer.
func isSeparated(record []byte) bool { return len(record) > 0 && record[0] == formatSeparated }

// recordHeaderOf returns everything before the pointer of a record that decodeRecord has accepted.
func recordHeaderOf(record []byte) []byte { return record[:len(record)-pointerBytes-crcBytes] }

// decodeRecord decodes a D record of either format. If the value is separated, v.Value is nil. Otherwise it aliases
// record. The error wraps ErrCorrupt.
func decodeRecord(dataKey, record []byte, v *Value) (valuePointer, error) {
	if !isSeparated(record) {
		return valuePointer{}, decodeValue(dataKey, record, v)
	}
	if err := decodeFormat(formatSeparated, dataKey, record, v); err != nil {
		return valuePointer{}, err
	}
	b := v.Value
	v.Value = nil
	if len(b) != pointerBytes {
		return valuePointer{}, fmt.Errorf("%w: pointer of key %x has %d bytes", ErrCorrupt, dataKey, len(b))
	}
	p := decodePointer(b)
	if p.file == 0 || p.storedLength == 0 || p.storedLength > p.length || p.length > entry.MaxValueBytes {
		return valuePointer{}, fmt.Errorf("%w: pointer of key %x is impossible: %+v", ErrCorrupt, dataKey, p)
	}
	return p, nil
}

// pointerOf returns the pointer of a record that this process has encoded, and checks nothing.
func pointerOf(record []byte) valuePointer {
	return decodePointer(record[len(recordHeaderOf(record)):])
}

func decodePointer(b []byte) valuePointer {
	le := binary.LittleEndian
	return valuePointer{
		file: le.Uint64(b), offset: le.Uint32(b[8:]), storedLength: le.Uint32(b[12:]), length: le.Uint32(b[16:]), checksum: le.Uint32(b[20:]),
	}
}

// compress returns the bytes to store for value: its compressed form if that saves an eighth, or else value itself.
func compress(value []byte, scratch *[]byte) []byte {
	*scratch = snappy.Encode((*scratch)[:cap(*scratch)], value)
	if len(*scratch) < len(value)-len(value)/8 {
		return *scratch
	}
	return value
}

// appendDecompressed appends the value whose compressed form is stored. ok is false if stored is damaged.
func appendDecompressed(dst, stored []byte, length int) (_ []byte, ok bool) {
	if n, err := snappy.DecodedLen(stored); err != nil || n != length {
		return dst, false
	}
	dst = slices.Grow(dst, length)
	_, err := snappy.Decode(dst[len(dst):len(dst)+length], stored)
	return dst[:len(dst)+length], err == nil
}
