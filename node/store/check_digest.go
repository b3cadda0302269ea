package store

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// digest is a checksum of applied records in key order. Stores with the same records have the same digest.
type digest struct {
	hash xxhash.Digest
	keys uint64
}

func newDigest() *digest {
	d := &digest{}
	d.hash.Reset()
	return d
}

// add adds a key and its value as appendValue encodes it. It ignores the value's own checksum, which depends on the
// generation and so differs between copies.
func (d *digest) add(key, value []byte) {
	var lengths [8]byte
	body := value[:len(value)-crcBytes]
	binary.LittleEndian.PutUint32(lengths[:], uint32(len(key)))
	binary.LittleEndian.PutUint32(lengths[4:], uint32(len(body)))
	// Writing to a Digest cannot fail.
	_, _ = d.hash.Write(lengths[:])
	_, _ = d.hash.Write(key)
	_, _ = d.hash.Write(body)
	d.keys++
}

func (d *digest) sum() uint64 { return d.hash.Sum64() }
