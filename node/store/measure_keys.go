package store

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/ring"
)

// Sizer is the part of a Store that tells the sizes of keys without reading value files.
type Sizer interface {
	// Sizes calls visit for the applied keys from from up to to, in byte order, until it returns false. visit must not block,
	// and must not keep the key.
	Sizes(p ring.PartitionID, from, to []byte, visit func(key []byte, valueBytes int) bool) error
	// DiskBytes estimates the space that those keys take in Pebble's tables. It includes overwritten and deleted keys, and lacks
	// value files and what was applied since the last flush.
	DiskBytes(p ring.PartitionID, from, to []byte) (uint64, error)
}

func (d *diskStore) Sizes(p ring.PartitionID, from, to []byte, visit func(key []byte, valueBytes int) bool) error {
	if err := d.rlockIfOpen(); err != nil {
		return err
	}
	defer d.closeMu.RUnlock()
	d.staged.flushMu.Lock()
	err := d.flushPartition(p)
	d.staged.flushMu.Unlock()
	if err != nil {
		return err
	}
	if err := d.readSizes(d.dataSpan(p, from, to), visit); err != nil {
		return d.handleReadError(fmt.Errorf("partition %d: %w", p, err))
	}
	return nil
}

func (d *diskStore) dataSpan(p ring.PartitionID, from, to []byte) keyspan.Span {
	generation := d.generation(p)
	return keyspan.Span{From: appendDataKey(nil, p, generation, from), To: appendDataKey(nil, p, generation, to)}
}

func (d *diskStore) readSizes(s keyspan.Span, visit func(key []byte, valueBytes int) bool) (err error) {
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: s.From, UpperBound: s.To})
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	var f decodedRecord
	for valid := iter.First(); valid; valid = iter.Next() {
		record, err := iter.ValueAndErr()
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
		if err := f.decode(iter.Key(), record); err != nil {
			return err
		}
		if !visit(iter.Key()[dataKeyPrefixBytes:], f.valueLen) {
			break
		}
	}
	return diskio.WrapPebbleError(iter.Error())
}

func (d *diskStore) DiskBytes(p ring.PartitionID, from, to []byte) (uint64, error) {
	if err := d.rlockIfOpen(); err != nil {
		return 0, err
	}
	defer d.closeMu.RUnlock()
	s := d.dataSpan(p, from, to)
	bytes, err := d.db.EstimateDiskUsage(s.From, s.To)
	if err != nil {
		return 0, d.handleReadError(fmt.Errorf("partition %d: %w", p, diskio.WrapPebbleError(err)))
	}
	return bytes, nil
}
