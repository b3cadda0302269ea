package importer

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"regexp"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/cmd/internal/records"
)

// Bounds of one request. Proxies commonly limit a body to 1 MiB or 1 MB. A longer record has a request of its own.
const (
	MaxRequestRecords = 4000
	maxRequestBytes   = 1_000_000
)

// File is the file that is imported.
type File struct {
	io.Reader
	file    *os.File // nil for standard input
	size    int64    // 0: not known
	regular bool     // it can be read twice, and no read blocks
}

// Stream returns a file that is read only once, such as standard input.
func Stream(r io.Reader) *File { return &File{Reader: r} }

// addressWithSecret matches a mistyped address that may have a password or a token, which no message must repeat.
var addressWithSecret = regexp.MustCompile(`://|:.*@`)

// Open opens a file.
func Open(path string) (*File, error) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) && addressWithSecret.MatchString(path) {
		return nil, exit.Usagef("the source is no file, and no address of Redis: write redis://[USER@]HOST[:PORT], " +
			"or rediss:// for TLS")
	}
	if err != nil {
		return nil, exit.With(exit.Usage, err)
	}
	f := &File{Reader: file, file: file}
	stat, err := file.Stat()
	if err != nil {
		f.close()
		return nil, err
	}
	if stat.Mode().IsRegular() {
		f.size, f.regular = stat.Size(), true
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

// startReading reads the records of a file, and closes it.
func startReading(ctx context.Context, file *File, o records.Options) *chunkReader {
	ctx, cancel := context.WithCancel(ctx)
	r := &chunkReader{chunks: make(chan chunk, 1), cancel: cancel, waitOnStop: file.regular}
	go func() {
		defer close(r.chunks)
		defer file.close()
		source := &countingReader{Reader: file}
		from, err := records.Open(source, o)
		if err != nil {
			r.chunks <- chunk{err: exit.With(exit.Usage, err)} // the channel has room
			return
		}
		defer func() { _ = from.Close() }() // Next has returned the errors of its temporary files
		var part chunk
		var excess []records.Record
		for part.err == nil {
			part, excess = readChunk(from, excess)
			part.endOffset = source.n
			select {
			case r.chunks <- part:
			case <-ctx.Done():
				return
			}
		}
	}()
	return r
}

// readChunk reads the records of one request. It returns the record that no longer fits, with which the next call
// begins.
func readChunk(from *records.File, first []records.Record) (part chunk, excess []records.Record) {
	part.records = first
	size := 0
	for i := range first {
		size += len(first[i].Text)
	}
	for len(part.records) < MaxRequestRecords && size < maxRequestBytes {
		record, err := from.Next()
		if err != nil {
			part.err = err
			break
		}
		size += len(record.Text)
		if size > maxRequestBytes && len(part.records) > 0 {
			return part, []records.Record{record}
		}
		part.records = append(part.records, record)
	}
	return part, nil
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
