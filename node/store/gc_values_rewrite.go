package store

import (
	"bytes"
	"cmp"
	"context"
	"slices"
)

const (
	// swapBatchSize is how many pointers are replaced while flushes and listings wait.
	swapBatchSize = 256
	// swapOverhead is the approximate size of a swap without its key and record.
	swapOverhead = 128
	// One read of up to maxCoalescedReadBytes covers several values, if the gaps between them are at most maxCoalescedGapBytes. A read for
	// each value would take many times as long on data that is not cached.
	maxCoalescedReadBytes = 1 << 20
	maxCoalescedGapBytes  = 64 << 10
)

// pointerSwap is a record whose value is copied to another file.
type pointerSwap struct {
	dataKey, record []byte
	from, to        valuePointer
}

// valueRewriter copies the live values of some files into new ones.
type valueRewriter struct {
	store             pointerStore
	files             *valueFiles
	pause             func() error
	writer            valueWriter
	swaps             []pointerSwap // their values are in writer
	readBuf, valueBuf []byte
}

func (c *valueCollector) newRewriter(ctx context.Context) *valueRewriter {
	pause, _ := c.beginPacedWork(ctx)
	return &valueRewriter{store: c.store, files: c.files, pause: pause, writer: newValueWriter(c.files, c.log, c.space, c.options)}
}

// rewrite leaves no pointer to the victims in Pebble, unless it fails. It gathers pointers in the order of their keys,
// up to Options.FlushBytes of memory, and then copies their values in the order of the files.
func (c *valueCollector) rewrite(ctx context.Context, victims []*valueFile) (err error) {
	isVictim := make(map[uint64]bool, len(victims))
	for _, file := range victims {
		isVictim[file.number] = true
	}
	r := c.newRewriter(ctx)
	defer func() { err = firstError(err, r.writer.seal()) }()
	var found []pointerSwap
	var memory int64
	for from := []byte{keySpaceData}; from != nil; {
		from, err = c.store.readPointers(from, func(dataKey, record []byte, at valuePointer) {
			if isVictim[at.file] {
				found = append(found, pointerSwap{dataKey: bytes.Clone(dataKey), record: bytes.Clone(record), from: at})
				memory += int64(len(dataKey) + len(record) + swapOverhead)
			}
		})
		if err := firstError(err, r.pause()); err != nil {
			return err
		}
		if from != nil && memory < c.options.FlushBytes {
			continue
		}
		if err := r.copyAll(found); err != nil {
			return err
		}
		found, memory = nil, 0
	}
	return nil
}

func (r *valueRewriter) copyAll(swaps []pointerSwap) error {
	slices.SortFunc(swaps, func(a, b pointerSwap) int {
		return cmp.Or(cmp.Compare(a.from.file, b.from.file), cmp.Compare(a.from.offset, b.from.offset))
	})
	for len(swaps) > 0 {
		n := adjacentSwapCount(swaps)
		if err := r.copyAdjacent(swaps[:n]); err != nil {
			return err
		}
		swaps = swaps[n:]
	}
	return r.commit()
}

// adjacentSwapCount returns how many of the first swaps one read covers.
func adjacentSwapCount(swaps []pointerSwap) int {
	first, n := swaps[0].from, 1
	for ; n < len(swaps); n++ {
		next := swaps[n].from
		if next.file != first.file || next.offset > swaps[n-1].from.end()+maxCoalescedGapBytes || next.end()-first.offset > maxCoalescedReadBytes {
			break
		}
	}
	return n
}

func (r *valueRewriter) copyAdjacent(swaps []pointerSwap) (err error) {
	files, first := r.files, swaps[0].from
	r.readBuf = extend(r.readBuf[:0], int(swaps[len(swaps)-1].from.end()-first.offset))
	if err := files.readInBackground(r.readBuf, first); err != nil {
		return err
	}
	for _, s := range swaps {
		if r.valueBuf, err = files.appendStored(r.valueBuf[:0], r.readBuf[s.from.offset-first.offset:][:s.from.storedLength], s.from); err != nil {
			return err
		}
		if s.to, err = r.writer.add(r.valueBuf); err != nil {
			return err
		}
		r.swaps = append(r.swaps, s)
		if complete := r.writer.file == nil; complete {
			err = r.commit()
		}
		if err := firstError(err, r.pause()); err != nil {
			return err
		}
	}
	return nil
}

// commit completes the new file and lets the records point to it.
func (r *valueRewriter) commit() error {
	if err := r.writer.sync(); err != nil {
		return err
	}
	slices.SortFunc(r.swaps, func(a, b pointerSwap) int { return bytes.Compare(a.dataKey, b.dataKey) })
	for swaps := range slices.Chunk(r.swaps, swapBatchSize) {
		if err := r.store.swapPointers(swaps, r.writer.fileNumbers); err != nil {
			return err
		}
		if err := r.pause(); err != nil {
			return err
		}
	}
	r.swaps = nil
	return r.writer.seal()
}
