package store

import (
	"errors"
	"fmt"
	"io"

	"github.com/kringdb/kring/node/entry"
)

// reading is one payload to be read from the log. It is copied already, or in a segment whose file is kept until load.
type reading struct {
	location location
	bytes    []byte
	segment  *segment
}

// pin prepares to read payloads. It copies those that are still in memory, and keeps the files of the others from being
// recycled. No segment may have been dropped since the caller read the locations. The caller must call load next.
func (l *log) pin(locations []location) []reading {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]reading, len(locations))
	for i, loc := range locations {
		out[i] = reading{location: loc, bytes: make([]byte, loc.bytes)}
		if f := l.inMemory(loc.address()); f != nil {
			copy(out[i].bytes, f.buf[loc.address()-f.address:])
			continue
		}
		out[i].segment = l.segmentAt(loc.address())
		out[i].segment.readers++
	}
	return out
}

// inMemory returns the frame that contains address if it may not be durable yet, or nil. mu must be held.
func (l *log) inMemory(address uint64) *frame {
	for _, frames := range [][]*frame{l.writing, l.waiting} {
		for _, f := range frames {
			if f != nil && address >= f.address && address < f.address+uint64(len(f.buf)) {
				return f
			}
		}
	}
	return nil
}

// load reads the payloads that pin has prepared, and releases the files. It checks each payload that it reads from a
// file.
func (l *log) load(readings []reading) ([][]byte, error) {
	out := make([][]byte, len(readings))
	var failed error
	for i := range readings {
		r := &readings[i]
		out[i] = r.bytes
		if r.segment == nil || failed != nil {
			continue
		}
		offset := r.segment.offsetOf(r.location.address())
		if n, err := r.segment.file.ReadAt(r.bytes, offset); n < len(r.bytes) && (err == nil || errors.Is(err, io.EOF)) {
			failed = corruptLog(r.segment.name, offset, "the file ends within an entry")
		} else if n < len(r.bytes) {
			failed = fmt.Errorf("store: read %s at %d: %w", r.segment.name, offset, err)
		} else if err := entry.Verify(r.bytes); err != nil {
			failed = corruptLog(r.segment.name, offset, err.Error())
		}
		if failed != nil {
			failed = &segmentError{r.segment.number, i, failed}
		}
	}
	return out, l.unpin(readings, failed)
}

func (l *log) unpin(readings []reading, err error) error {
	var remove []*segment
	l.mu.Lock()
	for i := range readings {
		if seg := readings[i].segment; seg != nil {
			seg.readers--
			if seg.readers == 0 && seg.retired {
				remove = append(remove, seg)
			}
		}
	}
	l.mu.Unlock()
	for _, seg := range remove {
		if rerr := l.dispose(seg); rerr != nil && err == nil {
			err = rerr
		}
	}
	return err
}

// corruptLog returns the error for damage at offset of a log file.
func corruptLog(file string, offset int64, what string) error {
	return fmt.Errorf("%w: %s at offset %d: %s; %s", ErrCorrupt, file, offset, what, corruptAdvice)
}

// corruptAdvice says what an operator can do about ErrCorrupt.
const corruptAdvice = "this copy cannot be trusted: keep the data directory aside for inspection, check the disk, and " +
	"start the node with an empty directory so that it is rebuilt from the other copies"
