package wal

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// PinnedRead is one payload to be read from the log. It is copied already, or in a segment whose file is kept until Load.
type PinnedRead struct {
	location Location
	bytes    []byte
	segment  *segment
	err      error
}

// Pin prepares to read payloads. It copies those that are still in memory, and keeps the files of the others from being
// recycled. No segment may have been dropped since the caller read the locations. The caller must call Load next.
func (l *Log) Pin(locations []Location) []PinnedRead {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := make([]PinnedRead, len(locations))
	for i, loc := range locations {
		out[i] = PinnedRead{location: loc, bytes: make([]byte, loc.bytes)}
		if f := l.bufferedFrameAt(loc.Address()); f != nil {
			copy(out[i].bytes, f.buf[loc.Address()-f.address:])
			continue
		}
		out[i].segment = l.segmentAt(loc.Address())
		out[i].segment.readers++
	}
	return out
}

// bufferedFrameAt returns the frame that contains address if it may not be durable yet, or nil. mu must be held.
func (l *Log) bufferedFrameAt(address uint64) *frame {
	for _, frames := range [][]*frame{l.inflightFrames, l.pendingFrames} {
		for _, f := range frames {
			if f != nil && address >= f.address && address < f.address+uint64(len(f.buf)) {
				return f
			}
		}
	}
	return nil
}

// Load reads the payloads that Pin has prepared, and releases the files. It checks each payload that it reads from a
// file. The entries of a partition are scattered over the log, so a cold disk gets their reads concurrently.
func (l *Log) Load(readings []PinnedRead) ([][]byte, error) {
	failed := l.config.Disk.Each(len(readings), func(i int) error {
		readings[i].err = readings[i].load()
		return readings[i].err
	})
	out := make([][]byte, len(readings))
	for i, r := range slices.Backward(readings) { // the caller may use the payloads before the first failure
		out[i] = r.bytes
		if r.err != nil {
			failed = &ReadError{r.segment.number, i, r.err}
		}
	}
	return out, l.unpin(readings, failed)
}

func (r *PinnedRead) load() error {
	if r.segment == nil {
		return nil
	}
	offset := r.segment.offsetOf(r.location.Address())
	if n, err := r.segment.file.ReadAt(r.bytes, offset); n < len(r.bytes) && (err == nil || errors.Is(err, io.EOF)) {
		return diskio.CorruptAt(r.segment.name, offset, "the file ends within an entry")
	} else if n < len(r.bytes) {
		return fmt.Errorf("store: read %s at %d: %w", r.segment.name, offset, err)
	}
	if err := entry.Verify(r.bytes); err != nil {
		return diskio.CorruptAt(r.segment.name, offset, err.Error())
	}
	return nil
}

func (l *Log) unpin(readings []PinnedRead, err error) error {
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
	n := sort.Search(len(l.segments), func(i int) bool { return l.segments[i].firstAddress > address })
	if n == 0 {
		panic(fmt.Sprintf("store: address %d is below the log's first, %d", address, l.segments[0].firstAddress))
	}
	return l.segments[n-1]
}

func (s *segment) offsetOf(address uint64) int64 {
	return startFrameBytes + int64(address-s.firstAddress)
}

// ReadError is a failed read of a segment.
type ReadError struct {
	Segment uint64
	Index   int // position of the payload among those that were read
	error
}

func (e *ReadError) Unwrap() error { return e.error }
