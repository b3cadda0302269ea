package bench

import (
	"crypto/subtle"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/proto/kverr"
)

// A value consists of:
//
//	8 bytes  checksum: xxhash64 of the key, of the number of bytes that follow, and of these bytes
//	8 bytes  counter, big endian; unique in a run
//	2 bytes  length of the key, then the key, if there is room for both; masked, so that they do not compress
//	rest     bytes that depend on the key and the counter and do not compress, then the zeros of Sizes.Compressible
//
// The checksum covers the key even if the value has no room for it. So the value of another key never passes, and
// neither does a value that was cut short or mixed from two.
const (
	checksumBytes = 8
	counterBytes  = 8

	// MinValueSize is the smallest value that can be verified, in bytes.
	MinValueSize = checksumBytes + counterBytes
)

// Each chunk of a value is the XOR of two pieces of random data, which is as fast as a copy. Two chunks have bytes in
// common only if their pieces have the same distance, so the chunks are cut from 4 GiB of different bytes. That is far
// more than the window of a compressor.
const (
	fillerOffsets = 1 << 16
	fillerChunk   = 1 << 14
	fillerHalf    = fillerOffsets + fillerChunk
)

var fillerData = makeFillerData()

func makeFillerData() []byte {
	source := rand.New(rand.NewPCG(1, 2))
	b := make([]byte, 2*fillerHalf)
	for i := 0; i < len(b); i += 8 {
		binary.LittleEndian.PutUint64(b[i:], source.Uint64())
	}
	return b
}

// AppendValue appends a value of size bytes for key to dst. Below MinValueSize the value has no checksum, and consists
// only of the last bytes of the counter.
func AppendValue(dst, key []byte, counter uint64, size int) []byte {
	return appendValue(dst, key, counter, size, 0)
}

func appendValue(dst, key []byte, counter uint64, size int, compressible float64) []byte {
	if size < MinValueSize {
		var c [counterBytes]byte
		binary.BigEndian.PutUint64(c[:], counter)
		for i := range size {
			dst = append(dst, c[counterBytes-1-i%counterBytes])
		}
		return dst
	}
	dst = slices.Grow(dst, size)[:len(dst)+size]
	value := dst[len(dst)-size:]
	binary.BigEndian.PutUint64(value[checksumBytes:], counter)
	rest := value[MinValueSize:]
	if n := 2 + len(key); n <= min(len(rest), fillerChunk) {
		binary.BigEndian.PutUint16(rest, uint16(len(key)))
		copy(rest[2:], key)
		rest = rest[subtle.XORBytes(rest, rest[:n], keyMask(counter)):]
	}
	random := max(0, len(rest)-int(compressible*float64(size)))
	clear(rest[random:])
	var offsets rand.PCG
	offsets.Seed(xxhash.Sum64(key), counter)
	for rest = rest[:random]; len(rest) > 0; {
		at, n := offsets.Uint64(), min(len(rest), fillerChunk)
		subtle.XORBytes(rest, fillerData[at%fillerOffsets:][:n], fillerData[fillerHalf+(at>>32)%fillerOffsets:][:n])
		rest = rest[n:]
	}
	binary.BigEndian.PutUint64(value, checksum(key, value[checksumBytes:]))
	return dst
}

// keyMask returns the bytes that mask the key in the value with this counter.
func keyMask(counter uint64) []byte {
	return fillerData[counter*2654435761%fillerOffsets:][:fillerChunk]
}

// CheckValue returns the counter of a value that AppendValue made for key. If the value is wrong, the error is
// kverr.Corrupt and says what is wrong.
func CheckValue(key, value []byte) (counter uint64, err error) {
	if len(value) < MinValueSize {
		return 0, kverr.Newf(kverr.Corrupt, "key %q: a value of %d bytes, shorter than any written", key, len(value))
	}
	want := binary.BigEndian.Uint64(value)
	if have := checksum(key, value[checksumBytes:]); have != want {
		return 0, kverr.Newf(kverr.Corrupt, "key %q: %d bytes with checksum %016x, written as %016x%s",
			key, len(value), have, want, describeValueOwner(key, value))
	}
	return valueCounter(value), nil
}

func valueCounter(value []byte) uint64 { return binary.BigEndian.Uint64(value[checksumBytes:]) }

// describeValueOwner names the key to which a wrong value belongs, if it is a complete value of another key. Otherwise
// it returns "".
func describeValueOwner(key, value []byte) string {
	rest := make([]byte, fillerChunk)
	rest = rest[:subtle.XORBytes(rest, value[MinValueSize:], keyMask(valueCounter(value)))]
	if len(rest) < 2 {
		return ""
	}
	n := int(binary.BigEndian.Uint16(rest))
	if n == 0 || len(rest) < 2+n {
		return ""
	}
	other := rest[2 : 2+n]
	if string(other) == string(key) || checksum(other, value[checksumBytes:]) != binary.BigEndian.Uint64(value) {
		return ""
	}
	return "; it is the value of key \"" + string(other) + "\""
}

func checksum(key, rest []byte) uint64 {
	var d xxhash.Digest
	d.Reset()
	// Digest.Write never fails.
	_, _ = d.Write(key)
	var length [8]byte
	binary.BigEndian.PutUint64(length[:], uint64(len(rest)))
	_, _ = d.Write(length[:])
	_, _ = d.Write(rest)
	return d.Sum64()
}
