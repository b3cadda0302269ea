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
	files           *valueFiles
	log             *wal.Log
	space           *diskSpace
	targetFileBytes int64 // size at which a file ends

	fileNumbers []uint64 // the files that are not sealed yet; the last is open if file is set
	fileSizes   []int64
	file        vfs.File
	buffer      []byte
	scratch     []byte
}

func newValueWriter(files *valueFiles, log *wal.Log, space *diskSpace, options *Options) valueWriter {
	return valueWriter{files: files, log: log, space: space, targetFileBytes: options.SegmentBytes}
}

// add appends a value. It begins a new file when one has reached the size of a segment.
func (w *valueWriter) add(value []byte) (valuePointer, error) {
	if w.file == nil {
		if err := w.createFile(); err != nil {
			return valuePointer{}, err
		}
	}
	last := len(w.fileNumbers) - 1
	stored := compress(value, &w.scratch)
	at := newValuePointer(value, w.fileNumbers[last], w.fileSizes[last])
	at.storedLength = uint32(len(stored))
	w.buffer = append(w.buffer, stored...)
	w.fileSizes[last] += int64(len(stored))
	switch {
	case w.fileSizes[last] >= w.targetFileBytes:
		return at, w.finishFile()
	case knob.Reached("store.value-buffer", len(w.buffer), valueBufferBytes):
		return at, w.flushBuffer()
	}
	return at, nil
}

func (w *valueWriter) createFile() error {
	number := w.log.NextFileNumber()
	file, err := w.files.fs.Create(w.files.path(number), categoryData)
	if err != nil {
		return fmt.Errorf("store: %w", err)
	}
	w.files.add(number)
	w.space.refresh()
	w.fileNumbers, w.fileSizes = append(w.fileNumbers, number), append(w.fileSizes, 0)
	w.file = vfs.NewSyncingFile(file, vfs.SyncingFileOptions{BytesPerSync: tableSyncBytes, NoSyncOnClose: true})
	return nil
}

func (w *valueWriter) flushBuffer() error {
	_, err := w.file.Write(w.buffer)
	w.buffer = w.buffer[:0]
	if err != nil {
		return fmt.Errorf("store: write a value file: %w", err)
	}
	return nil
}

// finishFile completes and syncs the open file, if there is one.
func (w *valueWriter) finishFile() error {
	if w.file == nil {
		return nil
	}
	if err := w.flushBuffer(); err != nil {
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
	if err := w.finishFile(); err != nil || len(w.fileNumbers) == 0 {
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
	for i, number := range w.fileNumbers {
		size := w.fileSizes[i]
		if w.file != nil && i == len(w.fileNumbers)-1 {
			size = 0 // the file is incomplete, so the log must not take it for one of a segment's size
		}
		w.files.seal(number, size)
	}
	w.file, w.fileNumbers, w.fileSizes, w.buffer = nil, nil, nil, w.buffer[:0]
	return err
}
