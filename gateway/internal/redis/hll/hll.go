// Package hll is HyperLogLog in the stored format of Redis. A counter from Redis continues in Kring, and the reverse.
//
// A counter is a string with a header of 16 bytes:
//
//	"HYLL", the encoding, three unused bytes, and the cached count as a little-endian uint64
//
// If the top bit of the cached count is set, the count is stale. The 16,384 registers follow in one of two encodings. The dense one
// (0) packs 6 bits for each register, from the lowest bit on. The sparse one (1) is a sequence of runs:
//
//	00nnnnnn           n+1 registers are 0
//	01nnnnnn nnnnnnnn  likewise
//	1vvvvvnn           n+1 registers are v+1
package hll

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"strings"
)

const (
	indexBits     = 14
	registerCount = 1 << indexBits
	registerMask  = 1<<6 - 1
	rankBits      = 64 - indexBits // bits of the hash; a register holds at most one more

	magic          = "HYLL"
	encodingOffset = 4
	countOffset    = 8
	headerBytes    = 16
	staleBit       = 1 << 63

	dense, sparse = 0, 1
	denseBytes    = headerBytes + registerCount*6/8
	// maxSparseBytes is Redis's default of hll-sparse-max-bytes. It holds about 1,600 elements.
	maxSparseBytes = 3000

	longZeroRunFlag, valueRunFlag = 0x40, 0x80 // the first bits of a run
	maxShortZeros                 = 64
	maxValueRun                   = 4
	maxSparseValue                = 32
)

// The errors of Merge and CachedCount.
var (
	ErrNotHLL  = errors.New("the string is no HyperLogLog")
	ErrDamaged = errors.New("the runs of the HyperLogLog do not cover its registers")
)

// Counter estimates the number of different elements that it has seen. The zero value is empty.
type Counter struct {
	registers [registerCount]uint8
	dense     bool // a dense counter never becomes sparse again
}

// CachedCount returns the count in the header of a stored counter, and whether it is current.
func CachedCount(stored string) (count int64, current bool, err error) {
	if len(stored) < headerBytes || !strings.HasPrefix(stored, magic) || stored[encodingOffset] > sparse ||
		stored[encodingOffset] == dense && len(stored) != denseBytes {
		return 0, false, ErrNotHLL
	}
	cached := binary.LittleEndian.Uint64([]byte(stored[countOffset:headerBytes]))
	return int64(cached &^ staleBit), cached&staleBit == 0, nil
}

// WithCount returns a valid stored counter with a current count in its header.
func WithCount(stored string, count int64) string {
	return stored[:countOffset] + string(binary.LittleEndian.AppendUint64(nil, uint64(count))) + stored[headerBytes:]
}

// Merge adds the elements of a stored counter. After an error, c is unusable.
func (c *Counter) Merge(stored string) error {
	if _, _, err := CachedCount(stored); err != nil {
		return err
	}
	if stored[encodingOffset] == sparse {
		return c.mergeSparse(stored[headerBytes:])
	}
	c.dense = true
	for i, b := 0, stored[headerBytes:]; i < registerCount; i, b = i+4, b[3:] {
		packed, r := uint32(b[0])|uint32(b[1])<<8|uint32(b[2])<<16, c.registers[i:i+4]
		for j := range r {
			r[j] = max(r[j], uint8(packed>>(6*j))&registerMask)
		}
	}
	return nil
}

func (c *Counter) mergeSparse(runs string) error {
	next := 0
	for i := 0; i < len(runs); i++ {
		length, value := int(runs[i]&(maxShortZeros-1))+1, uint8(0)
		switch {
		case runs[i]&valueRunFlag != 0:
			length, value = int(runs[i]%maxValueRun)+1, runs[i]&^valueRunFlag/maxValueRun+1
		case runs[i]&longZeroRunFlag != 0 && i+1 == len(runs):
			return ErrDamaged
		case runs[i]&longZeroRunFlag != 0:
			i++
			length = (length-1)<<8 + int(runs[i]) + 1
		}
		if next+length > registerCount {
			return ErrDamaged
		}
		for j := next; value > 0 && j < next+length; j++ {
			c.registers[j] = max(c.registers[j], value)
		}
		next += length
	}
	if next < registerCount {
		return ErrDamaged
	}
	return nil
}

// Add adds an element, and reports whether a register has changed.
func (c *Counter) Add(element string) bool {
	h := hash(element)
	r, rank := &c.registers[h%registerCount], uint8(bits.TrailingZeros64(h>>indexBits|1<<rankBits)+1)
	changed := rank > *r
	*r = max(*r, rank)
	return changed
}

// Encode returns the stored form, whose count is stale. It keeps the rest of the header of old, which is a valid counter or empty.
func (c *Counter) Encode(old string) []byte {
	header := [headerBytes]byte{}
	copy(header[:], magic)
	copy(header[:], old)
	header[headerBytes-1] |= staleBit >> 56
	if !c.dense {
		header[encodingOffset] = sparse
		if b, ok := c.appendSparse(header[:]); ok {
			return b
		}
	}
	header[encodingOffset] = dense
	b := append(make([]byte, 0, denseBytes), header[:]...)
	for r := c.registers[:]; len(r) > 0; r = r[4:] {
		b = append(b, r[0]|r[1]<<6, r[1]>>2|r[2]<<4, r[2]>>4|r[3]<<2)
	}
	return b
}

// appendSparse reports whether the registers fit the sparse encoding.
func (c *Counter) appendSparse(b []byte) ([]byte, bool) {
	for r := c.registers[:]; len(r) > 0; {
		value, length := r[0], 1
		for length < len(r) && r[length] == value && (value == 0 || length < maxValueRun) {
			length++
		}
		switch {
		case value > 0:
			b = append(b, valueRunFlag|(value-1)*maxValueRun|byte(length-1))
		case length > maxShortZeros:
			b = binary.BigEndian.AppendUint16(b, longZeroRunFlag<<8|uint16(length-1))
		default:
			b = append(b, byte(length-1))
		}
		if value > maxSparseValue || len(b) > maxSparseBytes {
			return nil, false
		}
		r = r[length:]
	}
	return b, true
}

// hash is Austin Appleby's MurmurHash64A, with the seed of Redis. Both are part of the stored format.
func hash(s string) uint64 {
	const seed, factor, shift = 0xadc83b19, 0xc6a4a7935bd1e995, 47
	h := seed ^ uint64(len(s))*factor
	for ; len(s) >= 8; s = s[8:] {
		k := binary.LittleEndian.Uint64([]byte(s[:8])) * factor
		h = (h ^ (k^k>>shift)*factor) * factor
	}
	if s != "" {
		var tail [8]byte
		copy(tail[:], s)
		h = (h ^ binary.LittleEndian.Uint64(tail[:])) * factor
	}
	h = (h ^ h>>shift) * factor
	return h ^ h>>shift
}
