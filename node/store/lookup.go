package store

import (
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// found is the record of a key. Value.Value is nil if the value is separated, or large and not wanted.
type found struct {
	Value
	length int
	at     pointer
	exists bool
}

// lookup is get for callers that have called enter.
func (d *disk) lookup(p ring.PartitionID, key []byte, wantValue bool) (v Value, length int, ok bool, err error) {
	if wantValue {
		return d.lookupUpTo(p, key, math.MaxInt)
	}
	return d.lookupUpTo(p, key, -1)
}

// GetUpTo is Get for a value of up to most bytes, and Head for a longer one.
func (d *disk) GetUpTo(p ring.PartitionID, key []byte, most int) (v Value, length int, ok bool, err error) {
	if err := d.enter(); err != nil {
		return Value{}, 0, false, err
	}
	defer d.open.RUnlock()
	return d.lookupUpTo(p, key, most)
}

func (d *disk) lookupUpTo(p ring.PartitionID, key []byte, most int) (v Value, length int, ok bool, err error) {
	var f found
	for gone := (pointer{}); ; gone = f.at {
		// Each further attempt has a newer pointer, whose file was removed by another round of the collector.
		if err = d.lookupOnce(p, key, most, &f); !errors.Is(err, errFileGone) || f.at == gone {
			break
		}
	}
	if err != nil {
		if value := new(valueError); errors.As(err, &value) {
			value.dataKey = appendDataKey(nil, p, d.generation(p), key)
		}
		return Value{}, 0, false, d.distrust(fmt.Errorf("partition %d: %w", p, err))
	}
	if f.length > most {
		f.Value.Value = nil
	}
	return f.Value, f.length, f.exists, nil
}

func (d *disk) lookupOnce(p ring.PartitionID, key []byte, most int, f *found) error {
	generation, changes := d.generation(p), d.cache.changes(p)
	scratch := d.scratch.Get().(*[]byte)
	defer d.scratch.Put(scratch)
	*scratch = appendDataKey((*scratch)[:0], p, generation, key)
	*f = found{}
	known, err := d.recall(p, generation, key, *scratch, f)
	if known {
		d.cache.hits.Add(1)
	} else {
		d.cache.misses.Add(1)
		err = d.read(*scratch, most, f)
	}
	if err == nil && f.length <= most && f.at.separated() {
		f.Value.Value, err = d.files.appendValue(nil, f.at)
	}
	if err == nil && !known {
		d.cache.fill(p, borrowed(p, generation, key), &f.Value, changes)
	}
	return err
}

// InMemory is Get or Head without a read of a file. It leaves all errors to those.
func (d *disk) InMemory(p ring.PartitionID, key []byte, withValue bool) (v Value, length int, exists, known bool) {
	if d.enter() != nil {
		return Value{}, 0, false, false
	}
	defer d.open.RUnlock()
	generation, scratch := d.generation(p), d.scratch.Get().(*[]byte)
	defer d.scratch.Put(scratch)
	*scratch = appendDataKey((*scratch)[:0], p, generation, key)
	var f found
	if known, err := d.recall(p, generation, key, *scratch, &f); !known || err != nil || withValue && f.at.separated() {
		return Value{}, 0, false, false
	}
	d.cache.hits.Add(1)
	if !withValue {
		f.Value.Value = nil
	}
	return f.Value, f.length, f.exists, true
}

// recall looks for a key in memory. It looks in the staged data first, which is newer and may move to the cache or to
// Pebble a moment later. known means that the result is final.
func (d *disk) recall(p ring.PartitionID, generation uint32, key, dataKey []byte, f *found) (known bool, err error) {
	record, staged := d.staged.get(p, generation, key)
	switch {
	case !staged:
		f.Value, f.exists = d.cache.get(borrowed(p, generation, key))
		f.length = len(f.Value.Value)
		return f.exists, nil
	case record == nil:
		return true, nil
	}
	return true, f.decode(dataKey, record)
}

// read reads a record from Pebble.
func (d *disk) read(dataKey []byte, most int, f *found) error {
	record, closer, err := d.excisions.Get(d.db, dataKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return diskio.DataError(err)
	}
	if err = f.decode(dataKey, record); err == nil && !f.at.separated() && f.length <= max(most, maxCachedValue) {
		f.Value.Value = cloneBytes(f.Value.Value)
	} else {
		f.Value.Value = nil
	}
	return firstError(err, diskio.DataError(closer.Close()))
}

// decode decodes a record. The value aliases it.
func (f *found) decode(dataKey, record []byte) (err error) {
	if f.at, err = decodeRecord(dataKey, record, &f.Value); err != nil {
		return fmt.Errorf("%w; %s", err, diskio.Advice)
	}
	f.exists, f.length = true, len(f.Value.Value)+int(f.at.length)
	return nil
}
