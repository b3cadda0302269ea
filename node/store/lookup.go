package store

import (
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// decodedRecord is the record of a key. Value.Value is nil if the value is separated, or large and not wanted.
type decodedRecord struct {
	Value
	valueLen int
	ptr      valuePointer
	exists   bool
}

// lookup is get for callers that have called rlockIfOpen.
func (d *diskStore) lookup(p ring.PartitionID, key []byte, wantValue bool) (v Value, length int, ok bool, err error) {
	if wantValue {
		return d.lookupUpTo(p, key, math.MaxInt)
	}
	return d.lookupUpTo(p, key, -1)
}

// GetUpTo is Get for a value of up to maxBytes, and Head for a longer one.
func (d *diskStore) GetUpTo(p ring.PartitionID, key []byte, maxBytes int) (v Value, length int, ok bool, err error) {
	if err := d.rlockIfOpen(); err != nil {
		return Value{}, 0, false, err
	}
	defer d.closeMu.RUnlock()
	return d.lookupUpTo(p, key, maxBytes)
}

func (d *diskStore) lookupUpTo(p ring.PartitionID, key []byte, maxBytes int) (v Value, length int, ok bool, err error) {
	var f decodedRecord
	for gone := (valuePointer{}); ; gone = f.ptr {
		// Each further attempt has a newer pointer, whose file was removed by another round of the collector.
		if err = d.lookupOnce(p, key, maxBytes, &f); !errors.Is(err, errFileGone) || f.ptr == gone {
			break
		}
	}
	if err != nil {
		if value := new(valueError); errors.As(err, &value) {
			value.dataKey = appendDataKey(nil, p, d.generation(p), key)
		}
		return Value{}, 0, false, d.handleReadError(fmt.Errorf("partition %d: %w", p, err))
	}
	if f.valueLen > maxBytes {
		f.Value.Value = nil
	}
	return f.Value, f.valueLen, f.exists, nil
}

func (d *diskStore) lookupOnce(p ring.PartitionID, key []byte, maxBytes int, f *decodedRecord) error {
	generation, changes := d.generation(p), d.cache.flushCount(p)
	scratch := d.scratch.Get().(*[]byte)
	defer d.scratch.Put(scratch)
	*scratch = appendDataKey((*scratch)[:0], p, generation, key)
	*f = decodedRecord{}
	known, err := d.lookupInMemory(p, generation, key, *scratch, f)
	if known {
		d.cache.hits.Add(1)
	} else {
		d.cache.misses.Add(1)
		err = d.readFromPebble(*scratch, maxBytes, f)
	}
	if err == nil && f.valueLen <= maxBytes && f.ptr.separated() {
		f.Value.Value, err = d.valueFiles.appendValue(nil, f.ptr)
	}
	if err == nil && !known {
		cacheable := d.cache.fill(p, unsafeCacheKey(p, generation, key), &f.Value, changes)
		if cacheable && !f.ptr.separated() {
			d.cacheWarmer.recordMiss(p)
		}
	}
	return err
}

// InMemory is Get or Head without a read of a file. It leaves all errors to those.
func (d *diskStore) InMemory(p ring.PartitionID, key []byte, withValue bool) (v Value, length int, exists, known bool) {
	if d.rlockIfOpen() != nil {
		return Value{}, 0, false, false
	}
	defer d.closeMu.RUnlock()
	generation, scratch := d.generation(p), d.scratch.Get().(*[]byte)
	defer d.scratch.Put(scratch)
	*scratch = appendDataKey((*scratch)[:0], p, generation, key)
	var f decodedRecord
	if known, err := d.lookupInMemory(p, generation, key, *scratch, &f); !known || err != nil || withValue && f.ptr.separated() {
		return Value{}, 0, false, false
	}
	d.cache.hits.Add(1)
	if !withValue {
		f.Value.Value = nil
	}
	return f.Value, f.valueLen, f.exists, true
}

// lookupInMemory looks for a key in memory. It looks in the staged data first, which is newer and may move to the cache or to
// Pebble a moment later. known means that the result is final.
func (d *diskStore) lookupInMemory(p ring.PartitionID, generation uint32, key, dataKey []byte, f *decodedRecord) (known bool, err error) {
	record, staged := d.staged.get(p, generation, key)
	switch {
	case !staged:
		f.Value, f.exists = d.cache.get(unsafeCacheKey(p, generation, key))
		f.valueLen = len(f.Value.Value)
		return f.exists, nil
	case record == nil:
		return true, nil
	}
	return true, f.decode(dataKey, record)
}

func (d *diskStore) readFromPebble(dataKey []byte, maxBytes int, f *decodedRecord) error {
	record, closer, err := d.excisions.Get(d.db, dataKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	if err = f.decode(dataKey, record); err == nil && !f.ptr.separated() && f.valueLen <= max(maxBytes, maxCachedValueBytes) {
		f.Value.Value = cloneBytes(f.Value.Value)
	} else {
		f.Value.Value = nil
	}
	return firstError(err, diskio.WrapPebbleError(closer.Close()))
}

// decode decodes a record. The value aliases it.
func (r *decodedRecord) decode(dataKey, record []byte) (err error) {
	if r.ptr, err = decodeRecord(dataKey, record, &r.Value); err != nil {
		return fmt.Errorf("%w; %s", err, diskio.CorruptionAdvice)
	}
	r.exists, r.valueLen = true, len(r.Value.Value)+int(r.ptr.length)
	return nil
}
