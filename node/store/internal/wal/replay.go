package wal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
)

// ReplayFunc replays one record of the log. An error means that the record cannot follow those before it.
type ReplayFunc func(r *entry.Record, at Location) error

// Replay replays the log in order, from segment first on, and makes all of it durable. The log was synced at least up
// to known. Frames after the last good one are a torn tail and ignored, unless something shows that they were synced.
// In that case, they are corruption.
func (l *Log) Replay(first uint64, known SyncPoint, replay ReplayFunc) error {
	chain, others, err := l.findChain(first)
	if err != nil {
		return err
	}
	if err := l.replayChain(chain, known, replay); err != nil {
		l.segments = append(l.segments, others...) // Close must close them
		return err
	}
	return l.disposeUnusedFiles(others, chain[len(chain)-1].segment.number)
}

// replayChain replays the segments in order and makes the newest durable. The others were synced before it was begun.
func (l *Log) replayChain(chain []segmentLink, known SyncPoint, replay ReplayFunc) error {
	if newest := chain[len(chain)-1].segment.number; known.Segment > newest {
		return diskio.CorruptAt(l.files.dir, 0, fmt.Sprintf("segment %d is missing or does not begin as it should", known.Segment))
	}
	for i := range chain {
		synced := int64(0)
		if known.Segment == chain[i].segment.number {
			synced = known.Offset
		}
		exact := int64(-1)
		if i+1 < len(chain) {
			exact = chain[i+1].previousEnd
		}
		if err := l.replaySegment(chain[i].segment, synced, exact, replay); err != nil {
			return err
		}
	}
	return nil
}

// segmentLink is a segment with a valid start frame.
type segmentLink struct {
	segment     *segment
	previous    uint64
	previousEnd int64
}

// decodeStartFrame decodes the first bytes of seg. ok is false if they are no valid start frame.
func (l *Log) decodeStartFrame(seg *segment, start []byte) (_ segmentLink, ok bool) {
	h, body, ok := decodeFrame(start, 0, seg.number, l.salt)
	if !ok || h.kind != frameStart {
		return segmentLink{}, false
	}
	le := binary.LittleEndian
	return segmentLink{segment: seg, previous: le.Uint64(body), previousEnd: int64(le.Uint32(body[8:]))}, true
}

// findChain opens all log files. chain is the segments that hold the log, each of which names the one before it. others
// are the other files.
func (l *Log) findChain(first uint64) (chain []segmentLink, others []*segment, err error) {
	numbers, err := l.files.list()
	if err != nil {
		return nil, nil, err
	}
	var older []segmentLink
	for _, number := range numbers {
		l.lastFileNumber = max(l.lastFileNumber, number)
		seg, err := l.files.open(number)
		if err != nil {
			return nil, nil, err
		}
		seg.holdsValues = l.config.HasValues(number)
		l.segments = append(l.segments, seg) // Close must close it
		start, err := seg.readPrefix(startFrameBytes)
		if err != nil {
			return nil, nil, err
		}
		found, ok := l.decodeStartFrame(seg, start)
		if !ok {
			others = append(others, seg)
			continue
		}
		if number < first {
			older = append(older, found)
		} else {
			chain = append(chain, found)
		}
	}
	if len(chain) == 0 || chain[0].segment.number != first {
		return nil, nil, diskio.CorruptAt(l.files.dir, 0, fmt.Sprintf("segment %d is missing or does not begin as it should", first))
	}
	for i := 1; i < len(chain); i++ {
		if chain[i].previous != chain[i-1].segment.number {
			return nil, nil, diskio.CorruptAt(l.files.dir, 0, fmt.Sprintf("segment %d, which segment %d follows, is missing or does not begin as it should",
				chain[i].previous, chain[i].segment.number))
		}
	}
	l.segments = l.segments[:0]
	for i := range chain {
		l.segments = append(l.segments, chain[i].segment)
	}
	l.firstRecentSegment = first
	return chain, append(l.adoptHistory(chain[0], older), others...), nil
}

func (s *segmentFiles) open(number uint64) (*segment, error) {
	seg := &segment{number: number, name: s.fs.PathJoin(s.dir, SegmentName(number)), sealedAt: time.Now()}
	var err error
	if seg.file, err = s.fs.OpenReadWrite(seg.name, Category); err != nil {
		return nil, err
	}
	info, err := seg.file.Stat()
	if err != nil {
		return nil, errors.Join(err, seg.file.Close())
	}
	seg.size = info.Size()
	return seg, nil
}

// readPrefix returns the first bytes of the file, with zeros after its end.
func (s *segment) readPrefix(size int64) ([]byte, error) {
	file := make([]byte, size)
	if _, err := s.file.ReadAt(file, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("store: read %s: %w", s.name, err)
	}
	return file, nil
}

// replaySegment replays seg. Its frames must end at exact. For the newest segment, exact is negative. Its frames must
// reach as far as it is known to have been synced, and replaySegment makes them durable.
func (l *Log) replaySegment(seg *segment, synced, exact int64, replay ReplayFunc) error {
	file, err := seg.readPrefix(seg.size)
	if err != nil {
		return err
	}
	seg.firstAddress = l.endAddress
	offset := int64(startFrameBytes)
	for exact < 0 || offset < exact {
		h, body, ok := decodeFrame(file, offset, seg.number, l.salt)
		if !ok || h.kind == frameSyncMarker {
			break
		}
		if h.kind != frameBatch {
			return diskio.CorruptAt(seg.name, offset, fmt.Sprintf("frame of unknown kind %d", h.kind))
		}
		if err := seg.replayFrame(h, body, replay); err != nil {
			return err
		}
		synced = max(synced, int64(h.syncedOffset))
		l.endAddress += frameHeaderBytes + uint64(len(body))
		offset += frameHeaderBytes + int64(len(body))
	}
	seg.usedBytes, seg.endAddress = offset, l.endAddress
	l.bytes += seg.size
	if exact >= 0 {
		synced = exact
	} else {
		synced = max(synced, l.maxSyncedOffsetAfter(file, offset, seg.number))
	}
	if synced > offset || (exact >= 0 && exact != offset) {
		return diskio.CorruptAt(seg.name, offset, fmt.Sprintf("the segment was synced to %d, its frames end or are broken here", synced))
	}
	if exact >= 0 {
		return nil
	}
	return seg.resync(file[:offset], synced)
}

// resync makes the frames of the newest segment durable. They were synced at least up to synced. The rest may be only
// in the operating system's memory. If the process died before a sync, a sync is enough. But after a failed sync, the
// operating system may treat the rest as written, and the next sync succeeds without writing it. So resync writes the
// rest again.
func (s *segment) resync(frames []byte, synced int64) error {
	if rest := frames[synced:]; len(rest) > 0 {
		if _, err := s.file.WriteAt(rest, synced); err != nil {
			return fmt.Errorf("store: write %s at %d: %w", s.name, synced, err)
		}
	}
	if err := s.file.SyncData(); err != nil {
		return fmt.Errorf("store: sync %s: %w", s.name, err)
	}
	return nil
}

// replayFrame passes the records of a frame to replay.
func (s *segment) replayFrame(h frameHeader, body []byte, replay ReplayFunc) error {
	rest, offset := body, int64(h.offset)
	for range h.recordCount {
		r, after, err := nextRecord(rest)
		if err == nil {
			payload := len(body) - len(after) - len(r.Payload)
			err = replay(&r, newLocation(s.firstAddress+uint64(offset-startFrameBytes)+frameHeaderBytes+uint64(payload), len(r.Payload)))
		}
		if err != nil {
			return diskio.CorruptAt(s.name, offset, fmt.Sprintf("partition %d: %v", r.Partition, err))
		}
		rest = after
	}
	if len(rest) != 0 {
		return diskio.CorruptAt(s.name, offset, fmt.Sprintf("%d bytes after the frame's %d records", len(rest), h.recordCount))
	}
	return nil
}

// maxSyncedOffsetAfter searches for valid frames of segment number after offset from. It returns the highest offset up to
// which one of them says that the segment was synced.
func (l *Log) maxSyncedOffsetAfter(file []byte, from int64, number uint64) (synced int64) {
	for {
		h, _, at := l.nextFrame(file, from, number)
		if at < 0 {
			return synced
		}
		synced, from = max(synced, int64(h.syncedOffset)), at+1
	}
}

// disposeUnusedFiles recycles or removes the files that hold no part of the log. A file after the newest segment is a segment
// whose beginning never reached the disk. If one of its frames shows that it was synced, it is corrupt.
func (l *Log) disposeUnusedFiles(others []*segment, newest uint64) error {
	for _, seg := range others {
		if seg.number > newest {
			file, err := seg.readPrefix(seg.size)
			if err != nil {
				return err
			}
			if synced := l.maxSyncedOffsetAfter(file, 0, seg.number); synced > 0 {
				return diskio.CorruptAt(seg.name, 0, fmt.Sprintf("the segment was synced to %d, its beginning is broken", synced))
			}
		}
		if seg.holdsValues || l.keepSpare(seg) {
			if err := l.dispose(seg); err != nil {
				return err
			}
		}
	}
	return nil
}

// OpenSegment opens a new segment for writing. Every start of a store does so, so that nothing is written behind a torn tail.
func (l *Log) OpenSegment() error {
	previous, previousEnd := uint64(0), int64(0)
	if n := len(l.segments); n > 0 {
		previous, previousEnd = l.segments[n-1].number, l.segments[n-1].usedBytes
	}
	// Clients may wait for an old node, but not for a new one, so the latter creates its file at leisure.
	if previous > 0 {
		l.files.waiters.Add(1)
		defer l.files.waiters.Add(-1)
	}
	seg, err := l.prepareSegment()
	if err != nil {
		return err
	}
	l.segments = append(l.segments, seg)
	l.bytes += seg.size
	seg.firstAddress, l.durableAddress = l.endAddress, l.endAddress
	if err := seg.writeFrame(encodeStartFrame(seg.number, previous, previousEnd, l.salt), 0); err != nil {
		return err
	}
	if err := seg.file.SyncData(); err != nil {
		return fmt.Errorf("store: sync %s: %w", seg.name, err)
	}
	l.offset, l.syncedOffset = startFrameBytes, startFrameBytes
	return nil
}

// adoptHistory puts the segments that lead up to first without a gap in front of the log, and returns the other files. It
// reads nothing. older is in the order of the segments' numbers.
func (l *Log) adoptHistory(first segmentLink, older []segmentLink) (others []*segment) {
	var past []*segment
	for _, s := range slices.Backward(older) {
		if !l.config.KeepHistory || s.segment.number != first.previous {
			others = append(others, s.segment)
			continue
		}
		s.segment.usedBytes, first = first.previousEnd, s
		past = append(past, s.segment)
	}
	slices.Reverse(past)
	for _, seg := range past {
		seg.firstAddress = l.endAddress
		l.endAddress += uint64(seg.usedBytes - startFrameBytes)
		seg.endAddress = l.endAddress
		l.bytes += seg.size
	}
	l.segments = append(past, l.segments...)
	return others
}

// ReplayHistorySegment passes the records of a sealed segment to replay. The caller must not drop the segment meanwhile.
func (l *Log) ReplayHistorySegment(number uint64, replay ReplayFunc) error {
	l.mu.Lock()
	seg := l.segments[slices.IndexFunc(l.segments, func(s *segment) bool { return s.number == number })]
	l.mu.Unlock()
	file := make([]byte, seg.usedBytes)
	if _, err := seg.file.ReadAt(file, 0); err != nil {
		return err
	}
	for offset := int64(startFrameBytes); offset < seg.usedBytes; {
		h, body, ok := decodeFrame(file, offset, seg.number, l.salt)
		if !ok || h.kind != frameBatch {
			return fmt.Errorf("broken frame at offset %d", offset)
		}
		if err := seg.replayFrame(h, body, replay); err != nil {
			return err
		}
		offset += frameHeaderBytes + int64(len(body))
	}
	return nil
}
