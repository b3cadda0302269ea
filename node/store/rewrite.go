package store

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

const (
	// swapsAtOnce is how many pointers are replaced while flushes and listings wait.
	swapsAtOnce = 256
	// maxSwapBytes limits the memory for pointers that wait for their file to be complete.
	maxSwapBytes = 4 << 20
)

// swap is a record whose value is copied to another file.
type swap struct {
	dataKey, record []byte
	from, to        pointer
}

// rewriter copies the live values of some files into new ones, in the order of their keys.
type rewriter struct {
	disk      *disk
	pause     *pauser
	writer    valueWriter
	swaps     []swap // their values are in writer
	swapBytes int
	value     []byte
}

// rewrite leaves no pointer to the victims in Pebble, unless it fails.
func (d *disk) rewrite(ctx context.Context, victims []*valueFile) (err error) {
	isVictim := make(map[uint64]bool, len(victims))
	for _, file := range victims {
		isVictim[file.number] = true
	}
	r := rewriter{disk: d, pause: d.newPauser(ctx), writer: valueWriter{disk: d}}
	defer func() { err = firstError(err, r.writer.seal()) }()
	for from := []byte{spaceData}; from != nil; {
		var found []swap
		from, err = d.readPointers(from, func(dataKey, record []byte, at pointer) {
			if isVictim[at.file] {
				found = append(found, swap{dataKey: bytes.Clone(dataKey), record: bytes.Clone(record), from: at})
			}
		})
		if err := firstError(err, r.pause.pause()); err != nil {
			return err
		}
		for _, s := range found {
			if err := r.copy(s); err != nil {
				return err
			}
		}
	}
	return r.commit()
}

func (r *rewriter) copy(s swap) (err error) {
	if r.value, err = r.disk.files.appendValue(r.value[:0], s.from); err != nil {
		return err
	}
	if s.to, err = r.writer.add(r.value); err != nil {
		return err
	}
	r.swaps = append(r.swaps, s)
	r.swapBytes += len(s.dataKey) + len(s.record) + entryOverhead
	if complete := r.writer.file == nil; complete || r.swapBytes >= maxSwapBytes {
		return r.commit()
	}
	return r.pause.pause()
}

// commit completes the new file and lets the records point to it.
func (r *rewriter) commit() error {
	if err := r.writer.sync(); err != nil {
		return err
	}
	for swaps := range slices.Chunk(r.swaps, swapsAtOnce) {
		if err := r.disk.swapPointers(swaps, r.writer.numbers); err != nil {
			return err
		}
		if err := r.pause.pause(); err != nil {
			return err
		}
	}
	r.swaps, r.swapBytes = nil, 0
	return r.writer.seal()
}

// swapPointers replaces the records that have not changed since they were read. Its locks keep out the two others that
// change such records: the flush of staged data, and the deletion of a generation.
func (d *disk) swapPointers(swaps []swap, files []uint64) error {
	d.flusher.flushing.Lock()
	defer d.flusher.flushing.Unlock()
	d.staged.flushing.Lock()
	defer d.staged.flushing.Unlock()
	if err := d.log.failure(); err != nil {
		return err
	}
	b := d.db.NewBatch()
	err := markFiles(b, files)
	for i := 0; i < len(swaps) && err == nil; i++ {
		err = d.swapPointer(b, &swaps[i])
	}
	if err != nil {
		return firstError(err, b.Close())
	}
	return d.commitStaged(b)
}

func (d *disk) swapPointer(b *pebble.Batch, s *swap) error {
	present, closer, err := d.db.Get(s.dataKey)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil
	}
	if err != nil {
		return dataError(err)
	}
	unchanged := bytes.Equal(present, s.record)
	if err := closer.Close(); err != nil || !unchanged {
		return dataError(err)
	}
	d.sizes.correct(placeOf(s.dataKey), int64(s.to.stored)-int64(s.from.stored))
	return dataError(b.Set(s.dataKey, appendPointer(headOf(s.record), 0, s.dataKey, s.to), nil))
}
