package store

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// This file has what the collector and repairs may do to the pointers in Pebble.

// pointerBatchSize is how many records one iterator reads. An iterator keeps memtables and tables from being freed.
const pointerBatchSize = 4096

// readPointers reads some D records from the key from on, and calls visit for those with a pointer. visit must not keep
// the slices. next is where to continue; nil: there are no more.
func (d *diskStore) readPointers(from []byte, visit func(dataKey, record []byte, at valuePointer)) (next []byte, err error) {
	iter, err := d.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: []byte{keySpaceData + 1}})
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	var v Value
	for valid, read := iter.First(), 0; valid; valid, read = iter.Next(), read+1 {
		if knob.Reached("store.pointers", read, pointerBatchSize) {
			return bytes.Clone(iter.Key()), nil
		}
		record, err := iter.ValueAndErr()
		if err != nil {
			return nil, diskio.WrapPebbleError(err)
		}
		if !isSeparated(record) {
			continue
		}
		at, err := decodeRecord(iter.Key(), record, &v)
		if err != nil {
			return nil, err
		}
		visit(iter.Key(), record, at)
	}
	return nil, diskio.WrapPebbleError(iter.Error())
}

// swapPointers replaces the records that have not changed since they were read. Its locks keep out the two others that
// change such records: the flush of staged data, and the deletion of a generation.
func (d *diskStore) swapPointers(swaps []pointerSwap, files []uint64) error {
	// The first comparison brings the blocks into memory, so that the one with the locks does not wait for the disk.
	err := d.device.Each(len(swaps), func(i int) error {
		_, err := d.recordUnchanged(&swaps[i])
		return err
	})
	if err != nil {
		return err
	}
	d.flusher.flushMu.Lock()
	defer d.flusher.flushMu.Unlock()
	d.staged.flushMu.Lock()
	defer d.staged.flushMu.Unlock()
	if err := d.log.Err(); err != nil {
		return err
	}
	b := d.db.NewBatch()
	err = addFileRecords(b, files)
	for i := 0; i < len(swaps) && err == nil; i++ {
		err = d.swapPointer(b, &swaps[i])
	}
	if err != nil {
		return firstError(err, b.Close())
	}
	return d.commitBatch(b)
}

// recordUnchanged reports whether Pebble still has the record of s.
func (d *diskStore) recordUnchanged(s *pointerSwap) (bool, error) {
	present, closer, err := d.db.Get(s.dataKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, diskio.WrapPebbleError(err)
	}
	return bytes.Equal(present, s.record), diskio.WrapPebbleError(closer.Close())
}

func (d *diskStore) swapPointer(b *pebble.Batch, s *pointerSwap) error {
	if unchanged, err := d.recordUnchanged(s); err != nil || !unchanged {
		return err
	}
	d.valueSizes.adjust(generationIDOf(s.dataKey), int64(s.to.storedLength)-int64(s.from.storedLength))
	return diskio.WrapPebbleError(b.Set(s.dataKey, appendPointer(recordHeaderOf(s.record), 0, s.dataKey, s.to), nil))
}

// deleteFileRecords deletes the V records of files. On return, that is durable, and so is whatever has replaced their pointers.
func (d *diskStore) deleteFileRecords(files []*valueFile) error {
	b := d.db.NewBatch()
	for _, file := range files {
		if err := b.Delete(fileKey(file.number), pebble.NoSync); err != nil {
			return firstError(diskio.WrapPebbleError(err), b.Close())
		}
	}
	if err := d.commitBatch(b); err != nil {
		return err
	}
	return d.flushMemtables()
}
