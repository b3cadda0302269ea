package wal

import (
	"errors"
	"fmt"
	"time"
)

// The log has two parts. A start replays only the recent part. The segments before it are the history, which the store
// may keep for watches and other readers of old entries.

// Boundary is the beginning of a segment.
type Boundary struct {
	Number  uint64
	Address uint64 // all earlier segments end at or below it
}

func (s *segment) boundary() Boundary { return Boundary{s.number, s.firstAddress} }

// Retention is how long the log keeps entries that are not needed for recovery.
type Retention struct {
	Age   time.Duration
	Bytes int64
}

// Size returns the bytes of all segments.
func (l *Log) Size() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.bytes
}

// Segments returns the numbers of all segments, ascending.
func (l *Log) Segments() (numbers []uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, seg := range l.segments {
		numbers = append(numbers, seg.number)
	}
	return numbers
}

// recentSegments returns the segments of the recent part and their size. mu must be held.
func (l *Log) recentSegments() (segments []*segment, bytes int64) {
	segments, bytes = l.segments, l.bytes
	for segments[0].number < l.firstRecentSegment {
		segments, bytes = segments[1:], bytes-segments[0].size
	}
	return segments, bytes
}

// FirstRecent returns the first segment of the recent part.
func (l *Log) FirstRecent() Boundary {
	l.mu.Lock()
	defer l.mu.Unlock()
	recent, _ := l.recentSegments()
	return recent[0].boundary()
}

// FirstRetained returns where the recent part should begin. Entries below floor are not needed for recovery.
func (l *Log) FirstRetained(floor uint64, keep Retention) Boundary {
	l.mu.Lock()
	defer l.mu.Unlock()
	segments, bytes := l.recentSegments()
	for _, seg := range segments[:len(segments)-1] {
		if seg.endAddress > floor || (!l.isDamaged(seg) && bytes <= keep.Bytes && time.Since(seg.sealedAt) < keep.Age) {
			return seg.boundary()
		}
		bytes -= seg.size
	}
	return segments[len(segments)-1].boundary()
}

// SetFirstRecent makes the segments before first the history.
func (l *Log) SetFirstRecent(first Boundary) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.firstRecentSegment = first.Number
}

// FirstRetainedHistory returns the first segment to keep.
func (l *Log) FirstRetainedHistory(keep Retention) Boundary {
	l.mu.Lock()
	defer l.mu.Unlock()
	segments, bytes := l.segments, l.bytes
	for segments[0].number < l.firstRecentSegment && (l.isDamaged(segments[0]) || bytes > keep.Bytes || time.Since(segments[0].sealedAt) >= keep.Age) {
		segments, bytes = segments[1:], bytes-segments[0].size
	}
	return segments[0].boundary()
}

// Drop drops the segments before first. No location in the index may refer to them.
func (l *Log) Drop(first Boundary) error {
	l.mu.Lock()
	var remove []*segment
	for l.segments[0].number != first.Number {
		seg := l.segments[0]
		l.segments[0] = nil
		l.segments = l.segments[1:]
		l.bytes -= seg.size
		switch {
		case seg.readers > 0:
			seg.retired = true // the last reader removes it
		case seg.holdsValues || l.isDamaged(seg) || l.keepSpare(seg):
			remove = append(remove, seg)
		}
	}
	l.mu.Unlock()
	for _, seg := range remove {
		if err := l.dispose(seg); err != nil {
			return err
		}
	}
	return nil
}

// dispose removes a file that is no part of the log and is not being read. If it holds values, it becomes a value file.
func (l *Log) dispose(seg *segment) error {
	if seg.holdsValues {
		return errors.Join(seg.file.Close(), l.config.AdoptValueFile(seg.number, seg.size))
	}
	if err := l.files.remove(seg); err != nil {
		return fmt.Errorf("store: remove %s: %w", seg.name, err)
	}
	return nil
}

// RelocationCutoff returns the address below which no entry should be needed, so that the log stays within bytes. It returns 0
// if the log is small enough.
func (l *Log) RelocationCutoff(bytes int64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, recent := l.recentSegments(); recent <= bytes {
		return 0
	}
	kept := int64(0)
	for i := len(l.segments) - 1; i > 0; i-- {
		kept += l.segments[i].size
		if kept > bytes/2 {
			return l.segments[i].firstAddress
		}
	}
	return 0
}

const (
	minTrimInterval = time.Second
	maxTrimInterval = time.Minute
)

// NextTrimDelay returns when to check the log again; 0: it has no sealed segment.
func (l *Log) NextTrimDelay(retainFor, historyFor time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segments) == 1 {
		return 0
	}
	after := maxTrimInterval
	if oldest := l.segments[0]; oldest.number < l.firstRecentSegment {
		after = min(after, historyFor-time.Since(oldest.sealedAt))
	}
	if recent, _ := l.recentSegments(); len(recent) > 1 {
		wait := retainFor - time.Since(recent[0].sealedAt)
		if wait < 0 { // a snapshot or another replica still needs it
			wait = retainFor
		}
		after = min(after, wait)
	}
	return max(after, minTrimInterval)
}
