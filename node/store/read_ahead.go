package store

import (
	"bytes"
	"cmp"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// Package cold reads ahead in sequential reads. This file does so for reads that jump.

// Disk returns the store's device.
func (d *disk) Disk() *cold.Disk { return d.reads }

// A reader of all values of a range reads those of so many records at a time, up to so many bytes.
const aheadRecords, aheadBytes = 256, 1 << 20

// valueSource reads and checks separated values.
type valueSource interface {
	appendValue(dst []byte, at pointer) ([]byte, error)
}

// valuesAhead reads separated values for a job that goes in key order. They lie in the order of their writes, so only
// neighbours in a file can share a read.
type valuesAhead struct {
	files  *valueFiles
	last   []byte             // the last key that prefetch has passed
	stored map[pointer][]byte // the bytes in the files
}

// appendValue needs a call of prefetch first.
func (a *valuesAhead) appendValue(dst []byte, at pointer) ([]byte, error) {
	if stored, ok := a.stored[at]; ok {
		delete(a.stored, at)
		return a.files.appendStored(dst, stored, at)
	}
	return a.files.appendValue(dst, at)
}

// prefetch is called before the read of the separated value at which iter stands. It leaves damage to that read.
func (a *valuesAhead) prefetch(files *valueFiles, iter *pebble.Iterator) error {
	a.files = files
	if !files.reads.Cold() || bytes.Compare(iter.Key(), a.last) <= 0 {
		return nil
	}
	ahead, err := iter.Clone(pebble.CloneOptions{})
	if err != nil {
		return diskio.DataError(err)
	}
	var values []pointer
	records, size := 0, 0
	for ahead.SeekGE(iter.Key()); ahead.Valid() && records < aheadRecords && size < aheadBytes; ahead.Next() {
		var f found
		record, unreadable := ahead.ValueAndErr()
		if unreadable == nil && f.decode(ahead.Key(), record) == nil && f.at.separated() {
			values = append(values, f.at)
		}
		a.last = append(a.last[:0], ahead.Key()...)
		records, size = records+1, size+f.length
	}
	return firstError(diskio.DataError(ahead.Close()), a.read(spansOf(values)))
}

func (a *valuesAhead) read(spans [][]pointer) error {
	var mu sync.Mutex
	a.stored = make(map[pointer][]byte)
	return a.files.reads.Each(len(spans), func(i int) error {
		span, first := spans[i], spans[i][0]
		b := make([]byte, span[len(span)-1].end()-first.offset)
		if unreadable := a.files.readSpan(b, first); unreadable == nil {
			mu.Lock()
			defer mu.Unlock()
			for _, at := range span {
				a.stored[at] = b[at.offset-first.offset:][:at.stored]
				if len(span) > 1 { // the gaps must not stay in memory
					a.stored[at] = bytes.Clone(a.stored[at])
				}
			}
		}
		return nil
	})
}

// spansOf sorts values, and groups those that one read of up to a piece covers.
func spansOf(values []pointer) (spans [][]pointer) {
	slices.SortFunc(values, func(a, b pointer) int {
		return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.offset, b.offset))
	})
	for len(values) > 0 {
		n := 1
		for ; n < len(values); n++ {
			next, gap := values[n], int64(values[n].offset)-int64(values[n-1].end())
			if next.file != values[0].file || gap < 0 || gap > spanGapBytes || next.end()-values[0].offset > cold.PieceBytes {
				break
			}
		}
		spans, values = append(spans, values[:n]), values[n:]
	}
	return spans
}
