package wal

import (
	"fmt"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// maxSpareSegments is how many dropped files are kept for recycling: as many as one flush drops. More than that are left only
// by a burst of writes.
const maxSpareSegments = 4

// smallSegmentBytes is the smallest size of a log file when the disk is full.
const smallSegmentBytes = 64 << 10

// prepareLoop is the goroutine that makes the next segment ready. So the log goroutine waits for a file to be created only
// if the disk is very slow.
func (l *Log) prepareLoop() {
	defer l.done.Done()
	for {
		select {
		case <-l.stop:
			return
		case <-l.segmentWanted:
		}
		seg, err := l.prepareSegment()
		if err != nil {
			l.Fail(fmt.Errorf("store: make a log segment: %w", err))
			return
		}
		// This does not block, because the next segment is requested only after this one was taken.
		l.segmentReady <- seg
	}
}

func (l *Log) prepareSegment() (*segment, error) {
	l.mu.Lock()
	var old *segment
	if n := len(l.spareSegments); n > 0 {
		old, l.spareSegments = l.spareSegments[n-1], l.spareSegments[:n-1]
	}
	l.lastFileNumber++
	number := l.lastFileNumber
	l.mu.Unlock()
	if old != nil {
		seg, err := l.files.recycle(old, number)
		if !diskio.IsNotExist(err) {
			return seg, err
		}
		if err := old.file.Close(); err != nil { // the spare file was deleted
			return nil, err
		}
	}
	return l.createSegment(number, 0)
}

func (l *Log) requestNextSegment() {
	if !l.segmentRequested {
		l.segmentRequested = true
		l.files.skipZeros.Store(l.writeStats.isBulk())
		l.writeStats = writeStats{}
		l.segmentWanted <- struct{}{}
	}
}

// nextSegment returns a segment with room for need bytes. All writes wait meanwhile, so a file that is not ready gets
// no further zeros, and its remaining operations have priority.
func (l *Log) nextSegment(need int64) (*segment, error) {
	l.files.waiters.Add(1)
	defer l.files.waiters.Add(-1)
	defer l.config.Disk.Prioritize(cold.WorkLogFiles)()
	l.requestNextSegment()
	l.files.skipZeros.Store(true)
	var seg *segment
	select {
	case seg = <-l.segmentReady:
	case <-l.failed:
		return nil, l.Err()
	}
	l.segmentRequested = false
	if need <= seg.size {
		return seg, nil
	}
	// A record larger than a segment gets a file of its own, which must have a higher number than any before.
	if err := l.offerSpare(seg); err != nil {
		return nil, err
	}
	return l.createSegment(l.NextFileNumber(), need)
}

// createSegment creates a file with room for need bytes. If there is no space for the usual size, it creates a smaller one. So
// a store can be opened on a full disk, and reach the point where it frees space. Small files are not recycled.
func (l *Log) createSegment(number uint64, need int64) (*segment, error) {
	defer l.config.OnFileCreated()
	size, least := max(need, l.files.segmentBytes), max(need, min(l.files.segmentBytes, smallSegmentBytes))
	for {
		seg, err := l.files.create(number, size)
		if err == nil || size == least || !diskio.IsNoSpace(err) {
			return seg, err
		}
		size = max(size/16, least)
	}
}

// wantsSpare reports whether the log would keep a file of this size for recycling. mu must be held.
func (l *Log) wantsSpare(size int64) bool {
	return size == l.files.segmentBytes && len(l.spareSegments) < maxSpareSegments
}

// keepSpare keeps seg for recycling. It returns true if seg must be removed instead. mu must be held.
func (l *Log) keepSpare(seg *segment) (remove bool) {
	if !l.wantsSpare(seg.size) {
		return true
	}
	l.spareSegments = append(l.spareSegments, seg)
	return false
}

// offerSpare keeps seg for recycling, or removes it.
func (l *Log) offerSpare(seg *segment) error {
	l.mu.Lock()
	remove := l.keepSpare(seg)
	l.mu.Unlock()
	if remove {
		return l.files.remove(seg)
	}
	return nil
}
