package importer

import (
	"context"
	"io"
	"os"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
)

// Bounds of one request.
const (
	MaxRequestRecords = 4000
	maxRequestBytes   = 1 << 20
)

// File is the file that is imported.
type File struct {
	io.Reader
	file     *os.File // nil for standard input
	size     int64    // 0: not known
	progress progressFile
}

// Stream returns a file that is read only once, such as standard input.
func Stream(r io.Reader) *File { return &File{Reader: r} }

// Open opens a file. Only the import of a regular file can resume.
func Open(path string) (*File, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	f := &File{Reader: file, file: file}
	stat, err := file.Stat()
	if err != nil {
		f.close()
		return nil, err
	}
	if stat.Mode().IsRegular() { // a pipe or device cannot be read twice
		f.size = stat.Size()
		f.progress = progressFile{path: path + ".progress", Size: f.size, Modified: stat.ModTime()}
	}
	return f, nil
}

func (f *File) close() {
	if f.file != nil {
		_ = f.file.Close() // only read
	}
}

// countingReader counts the bytes that are read.
type countingReader struct {
	io.Reader
	n int64
}

// Read implements io.Reader.
func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += int64(n)
	return n, err
}

// chunk is what one request stores.
type chunk struct {
	records   []records.Record
	endOffset int64 // bytes of the file up to its end
	err       error // why there is no other chunk; io.EOF after the last
}

// chunkReader reads the next chunk while the one before it is stored.
type chunkReader struct {
	chunks     chan chunk
	cancel     context.CancelFunc
	finalErr   error // the error of the last chunk
	waitOnStop bool  // reading always ends soon, so stop may wait for it
}

// startReading reads the records after the first skip ones.
func startReading(ctx context.Context, file *File, o records.Options, skip uint64) *chunkReader {
	ctx, cancel := context.WithCancel(ctx)
	r := &chunkReader{chunks: make(chan chunk, 1), cancel: cancel, waitOnStop: file.progress.path != ""}
	go func() {
		defer close(r.chunks)
		defer file.close()
		source := &countingReader{Reader: file}
		from, err := records.Open(source, o)
		part := chunk{err: exit.With(exit.Usage, err)}
		for {
			if err == nil {
				part = readChunk(from, &skip)
				part.endOffset, err = source.n, part.err
			}
			select {
			case r.chunks <- part:
			case <-ctx.Done():
				return
			}
			if err != nil {
				return
			}
		}
	}()
	return r
}

// readChunk reads the records of one request, without those to skip.
func readChunk(from *records.File, skip *uint64) (part chunk) {
	size := 0
	for n := 0; n < MaxRequestRecords && size < maxRequestBytes; n++ {
		record, err := from.Next()
		if err != nil {
			part.err = err
			return part
		}
		if *skip > 0 {
			*skip--
			continue
		}
		part.records = append(part.records, record)
		size += len(record.Text)
	}
	return part
}

// next returns the next chunk. It returns the records before one that cannot be read, and the error afterwards.
func (r *chunkReader) next(ctx context.Context) (chunk, error) {
	if r.finalErr != nil {
		return chunk{}, r.finalErr
	}
	select {
	case part, more := <-r.chunks:
		if !more {
			return part, ctx.Err()
		}
		r.finalErr = part.err
		if part.err != nil && len(part.records) == 0 {
			return part, part.err
		}
		return part, nil
	case <-ctx.Done():
		return chunk{}, exit.ErrInterrupted
	}
}

// stop ends the reading. A pipe or terminal may block it forever, and then the end of the process does it.
func (r *chunkReader) stop() {
	r.cancel()
	for r.waitOnStop {
		if _, more := <-r.chunks; !more {
			return
		}
	}
}
