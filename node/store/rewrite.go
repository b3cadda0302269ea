package store

import (
	"bytes"
	"cmp"
	"context"
	"slices"
)

const (
	// swapsAtOnce is how many pointers are replaced while flushes and listings wait.
	swapsAtOnce = 256
	// swapOverhead is the approximate size of a swap without its key and record.
	swapOverhead = 128
	// One read of up to spanBytes covers several values, if the gaps between them are at most spanGapBytes. A read for
	// each value would take many times as long on data that is not cached.
	spanBytes    = 1 << 20
	spanGapBytes = 64 << 10
)

// swap is a record whose value is copied to another file.
type swap struct {
	dataKey, record []byte
	from, to        pointer
}

// rewriter copies the live values of some files into new ones.
type rewriter struct {
	store       pointerStore
	files       *valueFiles
	pause       func() error
	writer      valueWriter
	swaps       []swap // their values are in writer
	span, value []byte
}

func (c *collector) newRewriter(ctx context.Context) *rewriter {
	pause, _ := c.begin(ctx)
	return &rewriter{store: c.store, files: c.files, pause: pause, writer: newValueWriter(c.files, c.log, c.space, c.options)}
}

// rewrite leaves no pointer to the victims in Pebble, unless it fails. It gathers pointers in the order of their keys,
// up to Options.FlushBytes of memory, and then copies their values in the order of the files.
func (c *collector) rewrite(ctx context.Context, victims []*valueFile) (err error) {
	isVictim := make(map[uint64]bool, len(victims))
	for _, file := range victims {
		isVictim[file.number] = true
	}
	r := c.newRewriter(ctx)
	defer func() { err = firstError(err, r.writer.seal()) }()
	var found []swap
	var memory int64
	for from := []byte{spaceData}; from != nil; {
		from, err = c.store.readPointers(from, func(dataKey, record []byte, at pointer) {
			if isVictim[at.file] {
				found = append(found, swap{dataKey: bytes.Clone(dataKey), record: bytes.Clone(record), from: at})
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

func (r *rewriter) copyAll(swaps []swap) error {
	slices.SortFunc(swaps, func(a, b swap) int {
		return cmp.Or(cmp.Compare(a.from.file, b.from.file), cmp.Compare(a.from.offset, b.from.offset))
	})
	for len(swaps) > 0 {
		n := spanLength(swaps)
		if err := r.copySpan(swaps[:n]); err != nil {
			return err
		}
		swaps = swaps[n:]
	}
	return r.commit()
}

// spanLength returns how many of the first swaps one read covers.
func spanLength(swaps []swap) int {
	first, n := swaps[0].from, 1
	for ; n < len(swaps); n++ {
		next := swaps[n].from
		if next.file != first.file || next.offset > swaps[n-1].from.end()+spanGapBytes || next.end()-first.offset > spanBytes {
			break
		}
	}
	return n
}

func (r *rewriter) copySpan(swaps []swap) (err error) {
	files, first := r.files, swaps[0].from
	r.span = extend(r.span[:0], int(swaps[len(swaps)-1].from.end()-first.offset))
	if err := files.readSpan(r.span, first); err != nil {
		return err
	}
	for _, s := range swaps {
		if r.value, err = files.appendStored(r.value[:0], r.span[s.from.offset-first.offset:][:s.from.stored], s.from); err != nil {
			return err
		}
		if s.to, err = r.writer.add(r.value); err != nil {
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
func (r *rewriter) commit() error {
	if err := r.writer.sync(); err != nil {
		return err
	}
	slices.SortFunc(r.swaps, func(a, b swap) int { return bytes.Compare(a.dataKey, b.dataKey) })
	for swaps := range slices.Chunk(r.swaps, swapsAtOnce) {
		if err := r.store.swapPointers(swaps, r.writer.numbers); err != nil {
			return err
		}
		if err := r.pause(); err != nil {
			return err
		}
	}
	r.swaps = nil
	return r.writer.seal()
}
