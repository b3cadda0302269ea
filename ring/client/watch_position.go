package client

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/ring"
)

// Position says how far a watch has come. It is text that is safe in URLs, and valid in every client and gateway of the
// cluster. Use it only with the Range of the watch that it came from.
type Position string

// NoPosition is the position of a watch whose present state has not begun. A watch that resumes from it begins with
// ChangeReset.
const NoPosition Position = "none"

// A position has the sequence number of each watched partition. Keys are spread evenly, so these numbers lie close
// together, and their differences from the median take about a byte each. In base64url:
//
//	format byte; median, as a varint; k, 1 byte; the differences; checksum, 8 bytes
//
// A difference d is first folded to a number without a sign. Let n be the length of d>>k in bits. Then come n ones and a
// zero, and d without its highest bit (n > 0) or in k bits (n = 0). So a hot partition costs a few bytes more.
//
// The checksum also covers the scope. So a damaged position, one of another cluster and one of other partitions are all
// invalid in the same way.
const (
	positionFormat = 1
	checksumBytes  = 8
)

// positionScope is what the numbers of a position refer to: partitionCount partitions from firstPartition on, in one
// history.
type positionScope struct {
	historyID      uint64
	firstPartition ring.PartitionID
	partitionCount int
}

// historyIDOf identifies the logs of a cluster. After coordinators were restored, sequence numbers may be used again.
func historyIDOf(t *ring.Table) uint64 {
	return xxhash.Sum64String(fmt.Sprint(t.Settings.ClusterID, " ", t.Partitions[0].Epoch.Restores()))
}

func (s positionScope) checksum(b []byte) uint64 {
	return xxhash.Sum64(b) ^ s.historyID ^ (uint64(s.firstPartition)<<32 | uint64(s.partitionCount))
}

func (s positionScope) encode(seqs []uint64) Position {
	scratch := slices.Clone(seqs)
	median := medianOf(scratch)
	fold := func(seq uint64) uint64 {
		d := int64(seq - median)
		return uint64(d<<1 ^ d>>63)
	}
	for i, seq := range scratch {
		scratch[i] = fold(seq)
	}
	k := bits.Len64(medianOf(scratch))
	w := bitString{bytes: append(binary.AppendUvarint([]byte{positionFormat}, median), byte(k))}
	w.bitOffset = 8 * len(w.bytes)
	for _, seq := range seqs {
		d := fold(seq)
		n := bits.Len64(d >> k)
		w.write(^uint64(0), n)
		w.write(0, 1)
		w.write(d, k+max(n-1, 0))
	}
	return Position(base64.RawURLEncoding.EncodeToString(binary.LittleEndian.AppendUint64(w.bytes, s.checksum(w.bytes))))
}

// medianOf sorts numbers, and returns the middle one.
func medianOf(numbers []uint64) uint64 {
	slices.Sort(numbers)
	return numbers[len(numbers)/2]
}

// decode returns nil unless p is a position of s.
func (s positionScope) decode(p Position) []uint64 {
	b, err := base64.RawURLEncoding.Strict().DecodeString(string(p))
	if base64.RawURLEncoding.EncodedLen(len(b)) != len(p) { // the decoder skips line ends
		return nil
	}
	end := len(b) - checksumBytes
	if err != nil || end < 3 || b[0] != positionFormat || s.checksum(b[:end]) != binary.LittleEndian.Uint64(b[end:]) {
		return nil
	}
	median, length := binary.Uvarint(b[1 : end-1])
	if length <= 0 {
		return nil
	}
	k, r := int(b[1+length]), bitString{bytes: b[2+length : end]}
	seqs := make([]uint64, s.partitionCount)
	for i := range seqs {
		n := 0
		for r.read(1) == 1 {
			n++
		}
		if k+n > 64 {
			return nil
		}
		d := r.read(k + max(n-1, 0))
		if n > 0 {
			d |= 1 << (k + n - 1)
		}
		seqs[i] = median + (d>>1 ^ -(d & 1))
	}
	if (r.bitOffset+7)/8 != len(r.bytes) {
		return nil
	}
	return seqs
}

// bitString reads or writes bits, the lowest first. Beyond its end, it reads zeros.
type bitString struct {
	bytes     []byte
	bitOffset int
}

func (s *bitString) write(value uint64, n int) {
	for i := range n {
		if s.bitOffset%8 == 0 {
			s.bytes = append(s.bytes, 0)
		}
		s.bytes[s.bitOffset/8] |= byte(value>>i&1) << (s.bitOffset % 8)
		s.bitOffset++
	}
}

func (s *bitString) read(n int) (value uint64) {
	for i := range n {
		if s.bitOffset/8 < len(s.bytes) {
			value |= uint64(s.bytes[s.bitOffset/8]>>(s.bitOffset%8)&1) << i
		}
		s.bitOffset++
	}
	return value
}
