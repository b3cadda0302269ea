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
func (d *diskStore) Disk() *cold.Disk { return d.device }

// A reader of all values of a range reads those of so many records at a time, up to so many bytes.
const prefetchRecords, prefetchBytes = 256, 1 << 20

// valueSource reads and checks separated values.
type valueSource interface {
	appendValue(dst []byte, at valuePointer) ([]byte, error)
}

// valuePrefetcher reads separated values for a job that goes in key order. They lie in the order of their writes, so only
// neighbours in a file can share a read.
type valuePrefetcher struct {
	files      *valueFiles
	lastKey    []byte                  // the last key that prefetch has passed
	prefetched map[valuePointer][]byte // the bytes in the files
}

// appendValue needs a call of prefetch first.
func (p *valuePrefetcher) appendValue(dst []byte, at valuePointer) ([]byte, error) {
	if stored, ok := p.prefetched[at]; ok {
		delete(p.prefetched, at)
		return p.files.appendStored(dst, stored, at)
	}
	return p.files.appendValue(dst, at)
}

// prefetch is called before the read of the separated value at which iter stands. It leaves damage to that read.
func (p *valuePrefetcher) prefetch(files *valueFiles, iter *pebble.Iterator) error {
	p.files = files
	if !files.device.Cold() || bytes.Compare(iter.Key(), p.lastKey) <= 0 {
		return nil
	}
	ahead, err := iter.Clone(pebble.CloneOptions{})
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	var values []valuePointer
	records, size := 0, 0
	for ahead.SeekGE(iter.Key()); ahead.Valid() && records < prefetchRecords && size < prefetchBytes; ahead.Next() {
		var f decodedRecord
		record, unreadable := ahead.ValueAndErr()
		if unreadable == nil && f.decode(ahead.Key(), record) == nil && f.ptr.separated() {
			values = append(values, f.ptr)
		}
		p.lastKey = append(p.lastKey[:0], ahead.Key()...)
		records, size = records+1, size+f.valueLen
	}
	return firstError(diskio.WrapPebbleError(ahead.Close()), p.read(groupAdjacentPointers(values)))
}

func (p *valuePrefetcher) read(spans [][]valuePointer) error {
	var mu sync.Mutex
	p.prefetched = make(map[valuePointer][]byte)
	return p.files.device.Each(len(spans), func(i int) error {
		span, first := spans[i], spans[i][0]
		b := make([]byte, span[len(span)-1].end()-first.offset)
		if unreadable := p.files.readInBackground(b, first); unreadable == nil {
			mu.Lock()
			defer mu.Unlock()
			for _, at := range span {
				p.prefetched[at] = b[at.offset-first.offset:][:at.storedLength]
				if len(span) > 1 { // the gaps must not stay in memory
					p.prefetched[at] = bytes.Clone(p.prefetched[at])
				}
			}
		}
		return nil
	})
}

// groupAdjacentPointers sorts values, and groups those that one read of up to a piece covers.
func groupAdjacentPointers(values []valuePointer) (spans [][]valuePointer) {
	slices.SortFunc(values, func(a, b valuePointer) int {
		return cmp.Or(cmp.Compare(a.file, b.file), cmp.Compare(a.offset, b.offset))
	})
	for len(values) > 0 {
		n := 1
		for ; n < len(values); n++ {
			next, gap := values[n], int64(values[n].offset)-int64(values[n-1].end())
			if next.file != values[0].file || gap < 0 || gap > maxCoalescedGapBytes || next.end()-values[0].offset > cold.PieceBytes {
				break
			}
		}
		spans, values = append(spans, values[:n]), values[n:]
	}
	return spans
}
