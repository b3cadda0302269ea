package node

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// chunkReader reads all chunks into the same memory. On a busy node, each garbage collection makes requests pile up.
type chunkReader struct {
	buffer   []byte
	items    []store.Item
	messages []*kringv1.SnapshotItem
}

var chunkReaders = sync.Pool{New: func() any { return new(chunkReader) }}

// fill puts the next items of a snapshot into chunk, about so many bytes, and adds them to sum. They are valid until
// the next call.
func (r *chunkReader) fill(
	chunk *kringv1.SnapshotChunk, from store.Snapshot, bytes int, sum *itemChecksum,
) (err error) {
	r.buffer = slices.Grow(r.buffer, bytes)
	clear(r.items) // large values lie outside the buffer
	if r.items, chunk.Last, err = from.NextIn(r.items[:0], r.buffer[:bytes]); err != nil {
		return err
	}
	for i, item := range r.items {
		if i == len(r.messages) {
			r.messages = append(r.messages, new(kringv1.SnapshotItem))
		}
		r.messages[i].Key, r.messages[i].Value = item.Key, item.Value
		if err := sum.add(item.Key, item.Value); err != nil {
			return err
		}
	}
	chunk.Items = r.messages[:len(r.items)]
	if chunk.Last {
		chunk.ItemsSent, chunk.Digest = sum.count, sum.digest.Sum64()
	}
	return nil
}

// itemChecksum counts the items of a snapshot and computes their digest, as described at SnapshotChunk.digest.
type itemChecksum struct {
	count  uint64
	digest xxhash.Digest
	length [4]byte
}

func newItemChecksum() *itemChecksum {
	s := new(itemChecksum)
	s.digest.Reset()
	return s
}

func (c *itemChecksum) add(key, value []byte) error {
	c.count++
	for _, b := range [][]byte{key, value} {
		binary.LittleEndian.PutUint32(c.length[:], uint32(len(b)))
		for _, part := range [][]byte{c.length[:], b} {
			if _, err := c.digest.Write(part); err != nil {
				return fmt.Errorf("node: digest of a snapshot: %w", err)
			}
		}
	}
	return nil
}
