package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/kringdb/kring/internal/knob"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
)

// valueBufferBytes is how much a valueWriter collects before it writes.
const valueBufferBytes = 256 << 10

// valueWriter writes value files for an install or for the collector. Such a file contains nothing but values, each
// compressed if that pays. The caller uses it in this order: add, sync, commit the pointers and the V records, seal.
// After an error, it calls only seal, and the collector removes the files.
type valueWriter struct {
	files     *valueFiles
	log       *wal.Log
	space     *space
	fileBytes int64 // size at which a file ends

	numbers []uint64 // of the files that are not sealed yet; the last is open if file is set
	sizes   []int64
	file    vfs.File
	buffer  []byte
	scratch []byte
}

func newValueWriter(files *valueFiles, log *wal.Log, space *space, options *Options) valueWriter {
	return valueWriter{files: files, log: log, space: space, fileBytes: options.SegmentBytes}
}

// add appends a value. It begins a new file when one has reached the size of a segment.
func (w *valueWriter) add(value []byte) (pointer, error) {
	if w.file == nil {
		if err := w.create(); err != nil {
			return pointer{}, err
		}
	}
	last := len(w.numbers) - 1
	stored := compress(value, &w.scratch)
	at := pointTo(value, w.numbers[last], w.sizes[last])
	at.stored = uint32(len(stored))
	w.buffer = append(w.buffer, stored...)
	w.sizes[last] += int64(len(stored))
	switch {
	case w.sizes[last] >= w.fileBytes:
		return at, w.end()
	case knob.Reached("store.value-buffer", len(w.buffer), valueBufferBytes):
		return at, w.write()
	}
	return at, nil
}

func (w *valueWriter) create() error {
	number := w.log.NextNumber()
	file, err := w.files.fs.Create(w.files.name(number), categoryData)
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	w.files.add(number)
	w.space.ask()
	w.numbers, w.sizes = append(w.numbers, number), append(w.sizes, 0)
	w.file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: tableSyncBytes, NoSyncOnClose: true})
	return nil
}

func (w *valueWriter) write() error {
	_, err := w.file.Write(w.buffer)
	w.buffer = w.buffer[:0]
	if err != nil {
		return fmt.Errorf("store: write a value file: %w", err)
	}
	return nil
}

// end completes and syncs the open file, if there is one.
func (w *valueWriter) end() error {
	if w.file == nil {
		return nil
	}
	if err := w.write(); err != nil {
		return err
	}
	err := errors.Join(w.file.Sync(), w.file.Close())
	w.file = nil
	if err != nil {
		return fmt.Errorf("store: sync a value file: %w", err)
	}
	return nil
}

// sync makes all added values durable.
func (w *valueWriter) sync() error {
	if err := w.end(); err != nil || len(w.numbers) == 0 {
		return err
	}
	if err := diskio.SyncDir(w.files.fs, w.files.dir()); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	return nil
}

// seal hands the files over to the collector. No pointer to them may be committed afterwards.
func (w *valueWriter) seal() error {
	err := closeIfOpen(w.file)
	for i, number := range w.numbers {
		size := w.sizes[i]
		if w.file != nil && i == len(w.numbers)-1 {
			size = 0 // the file is incomplete, so the log must not take it for one of a segment's size
		}
		w.files.seal(number, size)
	}
	w.file, w.numbers, w.sizes, w.buffer = nil, nil, nil, w.buffer[:0]
	return err
}
