package store

import (
	"fmt"
	"time"
)

// maxSpare is how many dropped files are kept for recycling: as many as one flush drops. More than that are left only
// by a burst of writes.
const maxSpare = 4

// smallSegmentBytes is the smallest size of a log file when the disk is full.
const smallSegmentBytes = 64 << 10

// prepare is the goroutine that makes the next segment ready. So the log goroutine waits for a file to be created only
// if the disk is very slow.
func (l *log) prepare() {
	defer l.done.Done()
	for {
		select {
		case <-l.stop:
			return
		case <-l.want:
		}
		seg, err := l.makeReady()
		if err != nil {
			l.fail(fmt.Errorf("store: make a log segment: %w", err))
			return
		}
		// This does not block, because the next segment is requested only after this one was taken.
		l.ready <- seg
	}
}

func (l *log) makeReady() (*segment, error) {
	l.mu.Lock()
	var old *segment
	if n := len(l.spare); n > 0 {
		old, l.spare = l.spare[n-1], l.spare[:n-1]
	}
	l.number++
	number := l.number
	l.mu.Unlock()
	if old != nil {
		seg, err := l.files.recycle(old, number)
		if !isGone(err) {
			return seg, err
		}
		if err := old.file.Close(); err != nil { // the spare file was deleted
			return nil, err
		}
	}
	return l.create(number, 0)
}

func (l *log) askReady() {
	if !l.askedReady {
		l.askedReady = true
		l.files.bulk.Store(l.traffic.bulk())
		l.traffic = traffic{}
		l.want <- struct{}{}
	}
}

// nextSegment returns a segment with room for need bytes.
func (l *log) nextSegment(need int64) (*segment, error) {
	l.files.waited.Add(1)
	defer l.files.waited.Add(-1)
	l.askReady()
	var seg *segment
	select {
	case seg = <-l.ready:
	case <-l.failed:
		return nil, l.failure()
	}
	l.askedReady = false
	if need <= seg.size {
		return seg, nil
	}
	// A record larger than a segment gets a file of its own, which must have a higher number than any before.
	l.mu.Lock()
	unused := l.keepSpare(seg)
	l.number++
	number := l.number
	l.mu.Unlock()
	if unused {
		if err := l.files.remove(seg); err != nil {
			return nil, err
		}
	}
	return l.create(number, need)
}

// create creates a file with room for need bytes. If there is no space for the usual size, it creates a smaller one. So
// a store can be opened on a full disk, and reach the point where it frees space. Small files are not recycled.
func (l *log) create(number uint64, need int64) (*segment, error) {
	defer l.onFile()
	size, least := max(need, l.files.bytes), max(need, min(l.files.bytes, smallSegmentBytes))
	for {
		seg, err := l.files.create(number, size)
		if err == nil || size == least || !isNoSpace(err) {
			return seg, err
		}
		size = max(size/16, least)
	}
}

// keepSpare keeps seg for recycling. It returns true if seg must be removed instead. mu must be held.
func (l *log) keepSpare(seg *segment) (remove bool) {
	if seg.size != l.files.bytes || len(l.spare) >= maxSpare {
		return true
	}
	l.spare = append(l.spare, seg)
	return false
}

// retention is how long the log keeps entries that are not needed for recovery.
type retention struct {
	age   time.Duration
	bytes int64
}

// firstKept returns the first segment of the recent part. Entries below floor are not needed for recovery.
func (l *log) firstKept(floor uint64, keep retention) *segment {
	l.mu.Lock()
	defer l.mu.Unlock()
	segments, bytes := l.recent()
	for i, seg := range segments {
		last := i == len(segments)-1
		if last || seg.end > floor || (!l.isDamaged(seg) && bytes <= keep.bytes && time.Since(seg.sealed) < keep.age) {
			return seg
		}
		bytes -= seg.size
	}
	return nil // not reached: there is always a last segment
}

// drop drops the segments before first. No location in the index may refer to them.
func (l *log) drop(first *segment) error {
	l.mu.Lock()
	var remove []*segment
	for l.segments[0] != first {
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
func (l *log) dispose(seg *segment) error {
	if seg.holdsValues {
		return l.onValues(seg)
	}
	if err := l.files.remove(seg); err != nil {
		return fmt.Errorf("store: remove %s: %w", seg.name, err)
	}
	return nil
}

// head returns how far the log is durable. Dropping segments does not lower that.
func (l *log) head() syncPoint {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Return a segment only if frames after its start frame are durable. The start frame of the newest may not be
	// durable yet.
	segments, _ := l.recent()
	for i := len(segments) - 1; i > 0; i-- {
		if seg := segments[i]; l.durable > seg.first {
			return syncPoint{segment: seg.number, offset: startFrameBytes + int64(l.durable-seg.first)}
		}
	}
	oldest := segments[0]
	return syncPoint{segment: oldest.number, offset: startFrameBytes + int64(l.durable-oldest.first)}
}

// syncPoint is a place in the log up to which it is durable.
type syncPoint struct {
	segment uint64
	offset  int64
}
