package tablerepair

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"

	"github.com/kringdb/kring/node/store/internal/keyspan"
)

// SampledRecord is a record of a table, which may be a tombstone or an old version.
type SampledRecord struct {
	Key   []byte
	Bytes int // size of the key and the value, before compression
}

// Sample returns count random records, each with a chance in proportion to its space in the file. It reads the index,
// and a block or two for each record. A table that only deletes ranges has no records.
func (t Table) Sample(count int) (sample []SampledRecord, err error) {
	err = t.withReader(func(reader *sstable.Reader) error {
		blocks, err := pickBlocks(reader, count)
		if err != nil {
			return err
		}
		iter, err := reader.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
		if err != nil {
			return err
		}
		for i := 0; i < len(blocks) && iter.Error() == nil; i++ {
			var picked SampledRecord
			total := 0
			for kv := iter.SeekGE(blocks[i].From, 0); kv != nil && blocks[i].Has(kv.K.UserKey); kv = iter.Next() {
				size := len(kv.K.UserKey) + kv.V.Len()
				total += size
				if rand.IntN(total) < size {
					picked = SampledRecord{append(picked.Key[:0], kv.K.UserKey...), size}
				}
			}
			if total > 0 {
				sample = append(sample, picked)
			}
		}
		return cmp.Or(iter.Error(), iter.Close())
	})
	return sample, err
}

// pickBlocks divides the data into count equal parts, and returns the keys of the block at a random byte of each.
func pickBlocks(reader *sstable.Reader, count int) (blocks []keyspan.Span, err error) {
	layout, err := reader.Layout()
	if err != nil || len(layout.Data) == 0 || !layout.Format.BlockColumnar() {
		return nil, err
	}
	last := layout.Data[len(layout.Data)-1]
	nextOffset := func() uint64 {
		return uint64((float64(len(blocks)) + rand.Float64()) / float64(count) * float64(last.Offset+last.Length))
	}
	offset, from := nextOffset(), []byte{0}
	for _, handle := range layout.Index {
		err := readIndex(reader, handle, func(data block.Handle, lastKey []byte) {
			for len(blocks) < count && offset < data.Offset+data.Length {
				blocks = append(blocks, keyspan.Span{From: bytes.Clone(from), To: keyspan.Successor(lastKey)})
				offset = nextOffset()
			}
			from = append(append(from[:0], lastKey...), 0)
		})
		if err != nil {
			return nil, err
		}
	}
	return blocks, nil
}

// readIndex visits the data blocks that one block of the index names. No key of a data block lies after lastKey.
func readIndex(reader *sstable.Reader, at block.Handle, visit func(data block.Handle, lastKey []byte)) error {
	buffer, err := reader.BlockReader().Read(
		context.Background(), block.NoReadEnv, nil, at, blockkind.SSTableIndex, colblk.InitIndexBlockMetadata)
	if err != nil {
		return err
	}
	defer buffer.Release()
	var index colblk.IndexIter
	if err := index.Init(reader.Comparer, buffer.BlockData(), sstable.NoTransforms); err != nil {
		return err
	}
	for valid := index.First(); valid; valid = index.Next() {
		data, err := index.BlockHandleWithProperties()
		if err != nil {
			return err
		}
		visit(data.Handle, index.Separator())
	}
	return nil
}
