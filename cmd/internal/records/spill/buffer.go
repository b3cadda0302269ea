package spill

import (
	"errors"
	"io"
)

// bufferMemoryBytes is how much of a Buffer stays in memory.
const bufferMemoryBytes = 8 << 20

// Buffer holds bytes that are appended once and read at any offset. It needs no file until it exceeds 8 MiB. The zero
// value is ready, and the caller must close it.
type Buffer struct {
	file      *File
	fileBytes int64
	tail      []byte // the bytes after those of the file
}

// Len returns the number of bytes that were written.
func (b *Buffer) Len() int64 { return b.fileBytes + int64(len(b.tail)) }

// Write implements io.Writer.
func (b *Buffer) Write(p []byte) (int, error) {
	if len(b.tail)+len(p) > bufferMemoryBytes {
		if err := b.flush(); err != nil {
			return 0, err
		}
	}
	b.tail = append(b.tail, p...)
	return len(p), nil
}

func (b *Buffer) flush() (err error) {
	if b.file == nil {
		if b.file, err = Create(); err != nil {
			return err
		}
	}
	_, err = b.file.WriteAt(b.tail, b.fileBytes)
	if err := errors.Join(err, b.file.Sync()); err != nil { // only a sync reports a failed write-back
		return ExplainError(err)
	}
	b.fileBytes += int64(len(b.tail))
	b.tail = b.tail[:0]
	return nil
}

// ReadAt implements io.ReaderAt.
func (b *Buffer) ReadAt(p []byte, offset int64) (n int, err error) {
	if offset < b.fileBytes {
		if n, err = b.file.ReadAt(p[:min(int64(len(p)), b.fileBytes-offset)], offset); err != nil {
			return n, err
		}
	}
	if start := offset + int64(n) - b.fileBytes; start >= 0 && start < int64(len(b.tail)) {
		n += copy(p[n:], b.tail[start:])
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

// Close removes the buffer's file.
func (b *Buffer) Close() error { return b.file.Close() }
