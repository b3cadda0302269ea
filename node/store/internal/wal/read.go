package wal

import (
	"errors"
	"fmt"
	"io"
	"sort"
	"time"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// Reading is one payload to be read from the log. It is copied already, or in a segment whose file is kept until Load.
type Reading struct {
	location Location
	bytes    []byte
	segment  *segment
}

// Pin prepares to read payloads. It copies those that are still in memory, and keeps the files of the others from being
// recycled. No segment may have been dropped since the caller read the locations. The caller must call Load next.
func (l *Log) Pin(locations []Location) []Reading {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]Reading, len(locations))
	for i, loc := range locations {
		out[i] = Reading{location: loc, bytes: make([]byte, loc.bytes)}
		if f := l.inMemory(loc.Address()); f != nil {
			copy(out[i].bytes, f.buf[loc.Address()-f.address:])
			continue
		}
		out[i].segment = l.segmentAt(loc.Address())
		out[i].segment.readers++
	}
	return out
}

// inMemory returns the frame that contains address if it may not be durable yet, or nil. mu must be held.
func (l *Log) inMemory(address uint64) *frame {
	for _, frames := range [][]*frame{l.writing, l.waiting} {
		for _, f := range frames {
			if f != nil && address >= f.address && address < f.address+uint64(len(f.buf)) {
				return f
			}
		}
	}
	return nil
}

// Load reads the payloads that Pin has prepared, and releases the files. It checks each payload that it reads from a
// file.
func (l *Log) Load(readings []Reading) ([][]byte, error) {
	out := make([][]byte, len(readings))
	var failed error
	prefetched := 0 // readings
	for i := range readings {
		r := &readings[i]
		out[i] = r.bytes
		if r.segment == nil || failed != nil {
			continue
		}
		offset, began := r.segment.offsetOf(r.location.Address()), time.Now()
		if n, err := r.segment.file.ReadAt(r.bytes, offset); n < len(r.bytes) && (err == nil || errors.Is(err, io.EOF)) {
			failed = diskio.CorruptAt(r.segment.name, offset, "the file ends within an entry")
		} else if n < len(r.bytes) {
			failed = fmt.Errorf("store: read %s at %d: %w", r.segment.name, offset, err)
		} else if err := entry.Verify(r.bytes); err != nil {
			failed = diskio.CorruptAt(r.segment.name, offset, err.Error())
		}
		if failed != nil {
			failed = &ReadError{r.segment.number, i, failed}
		} else if i+1 >= prefetched && time.Since(began) > slowRead {
			prefetched = min(i+1+entriesAhead, len(readings))
			prefetch(readings[i+1 : prefetched])
		}
	}
	return out, l.unpin(readings, failed)
}

// The entries of a partition are scattered over the log, so each needs a read of its own. After a read that has taken
// longer than slowRead, Load prefetches the next entriesAhead.
const slowRead, entriesAhead = 200 * time.Microsecond, 64

func prefetch(readings []Reading) {
	for i := range readings {
		if r := &readings[i]; r.segment != nil {
			cold.Prefetch(r.segment.file, r.segment.offsetOf(r.location.Address()), int64(len(r.bytes)))
		}
	}
}

func (l *Log) unpin(readings []Reading, err error) error {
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

// segmentAt returns the segment that contains a written address. mu must be held.
func (l *Log) segmentAt(address uint64) *segment {
	n := sort.Search(len(l.segments), func(i int) bool { return l.segments[i].first > address })
	if n == 0 {
		panic(fmt.Sprintf("store: address %d is below the log's first, %d", address, l.segments[0].first))
	}
	return l.segments[n-1]
}

func (s *segment) offsetOf(address uint64) int64 { return startFrameBytes + int64(address-s.first) }

// ReadError is a failed read of a segment.
type ReadError struct {
	Segment uint64
	Index   int // of the payload among those that were read
	error
}

func (e *ReadError) Unwrap() error { return e.error }
