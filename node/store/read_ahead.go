package store

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// Package cold reads ahead in sequential reads. This file does so for reads that jump.

// Disk returns the observer of the store's reads.
func (d *disk) Disk() *cold.Disk { return d.reads }

// A reader of all values of a range prefetches those of so many records at a time, up to so many bytes.
const aheadRecords, aheadBytes = 64, 2 << 20

// valuesAhead prefetches separated values for a reader in key order. They lie in the order of their writes, so each
// one needs a read of its own.
type valuesAhead struct {
	last []byte // the last key whose value was prefetched
}

// prefetch is called before the read of the separated value at which iter stands. It leaves damage to that read.
func (a *valuesAhead) prefetch(files *valueFiles, iter *pebble.Iterator) error {
	if !files.reads.Cold() || bytes.Compare(iter.Key(), a.last) <= 0 {
		return nil
	}
	ahead, err := iter.Clone(pebble.CloneOptions{})
	if err != nil {
		return diskio.DataError(err)
	}
	records, size := 0, 0
	for ahead.SeekGE(iter.Key()); ahead.Valid() && records < aheadRecords && size < aheadBytes; ahead.Next() {
		var f found
		record, unreadable := ahead.ValueAndErr()
		if unreadable == nil && f.decode(ahead.Key(), record) == nil && f.at.separated() {
			err = firstError(err, files.prefetch(f.at))
		}
		a.last = append(a.last[:0], ahead.Key()...)
		records, size = records+1, size+f.length
	}
	return firstError(err, diskio.DataError(ahead.Close()))
}

func (f *valueFiles) prefetch(at pointer) error {
	file, handle := f.acquire(at.file)
	if file == nil {
		return nil
	}
	var unreadable error // the read of the value reports it
	if handle == nil {
		handle, unreadable = f.openFile(file)
	}
	if unreadable == nil {
		cold.Prefetch(handle, int64(at.offset), int64(at.stored))
	}
	return f.release(file)
}
