package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/kringdb/kring/node/entry"
)

// replayFunc replays one record of the log. An error means that the record cannot follow those before it.
type replayFunc func(r *entry.Record, at location) error

// replay replays the log in order, from segment first on, and makes all of it durable. The log was synced at least up
// to known. Frames after the last good one are a torn tail and ignored, unless something shows that they were synced.
// In that case, they are corruption.
func (l *log) replay(first uint64, known syncPoint, replay replayFunc) error {
	chain, others, err := l.findChain(first)
	if err != nil {
		return err
	}
	if err := l.replayChain(chain, known, replay); err != nil {
		l.segments = append(l.segments, others...) // so that close closes them
		return err
	}
	return l.setAside(others, chain[len(chain)-1].segment.number)
}

// replayChain replays the segments in order and makes the newest durable. The others were synced before it was begun.
func (l *log) replayChain(chain []link, known syncPoint, replay replayFunc) error {
	if newest := chain[len(chain)-1].segment.number; known.segment > newest {
		return corruptLog(l.files.dir, 0, fmt.Sprintf("segment %d is missing or does not begin as it should", known.segment))
	}
	for i := range chain {
		synced := int64(0)
		if known.segment == chain[i].segment.number {
			synced = known.offset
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

// link is a segment with a valid start frame.
type link struct {
	segment     *segment
	previous    uint64
	previousEnd int64
}

// findChain opens all log files. chain is the segments that hold the log, each of which names the one before it. others
// are the other files.
func (l *log) findChain(first uint64) (chain []link, others []*segment, err error) {
	numbers, err := l.files.list()
	if err != nil {
		return nil, nil, err
	}
	var older []link
	for _, number := range numbers {
		l.number = max(l.number, number)
		seg, err := l.files.open(number)
		if err != nil {
			return nil, nil, err
		}
		seg.holdsValues = l.hasValues(number)
		l.segments = append(l.segments, seg) // so that close closes it
		start, err := seg.readFirst(startFrameBytes)
		if err != nil {
			return nil, nil, err
		}
		h, body, ok := openFrame(start, 0, number, l.salt)
		if !ok || h.kind != frameStart {
			others = append(others, seg)
			continue
		}
		le := binary.LittleEndian
		found := link{segment: seg, previous: le.Uint64(body), previousEnd: int64(le.Uint32(body[8:]))}
		if number < first {
			older = append(older, found)
		} else {
			chain = append(chain, found)
		}
	}
	if len(chain) == 0 || chain[0].segment.number != first {
		return nil, nil, corruptLog(l.files.dir, 0, fmt.Sprintf("segment %d is missing or does not begin as it should", first))
	}
	for i := 1; i < len(chain); i++ {
		if chain[i].previous != chain[i-1].segment.number {
			return nil, nil, corruptLog(l.files.dir, 0, fmt.Sprintf("segment %d, which segment %d follows, is missing or does not begin as it should",
				chain[i].previous, chain[i].segment.number))
		}
	}
	l.segments = l.segments[:0]
	for i := range chain {
		l.segments = append(l.segments, chain[i].segment)
	}
	l.recentFrom = first
	return chain, append(l.adoptPast(chain[0], older), others...), nil
}

func (s *segmentFiles) open(number uint64) (*segment, error) {
	seg := &segment{number: number, name: s.fs.PathJoin(s.dir, segmentName(number)), sealed: time.Now()}
	var err error
	if seg.file, err = s.fs.OpenReadWrite(seg.name, categoryLog); err != nil {
		return nil, err
	}
	info, err := seg.file.Stat()
	if err != nil {
		return nil, errors.Join(err, seg.file.Close())
	}
	seg.size = info.Size()
	return seg, nil
}

// readFirst returns the first bytes of the file, with zeros after its end.
func (s *segment) readFirst(size int64) ([]byte, error) {
	defer withoutReadahead(s.file)()
	file := make([]byte, size)
	if _, err := s.file.ReadAt(file, 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("store: read %s: %w", s.name, err)
	}
	return file, nil
}

// replaySegment replays seg. Its frames must end at exact. For the newest segment, exact is negative. Its frames must
// reach as far as it is known to have been synced, and replaySegment makes them durable.
func (l *log) replaySegment(seg *segment, synced, exact int64, replay replayFunc) error {
	file, err := seg.readFirst(seg.size)
	if err != nil {
		return err
	}
	seg.first = l.end
	offset := int64(startFrameBytes)
	for exact < 0 || offset < exact {
		h, body, ok := openFrame(file, offset, seg.number, l.salt)
		if !ok || h.kind == frameMark {
			break
		}
		if h.kind != frameBatch {
			return corruptLog(seg.name, offset, fmt.Sprintf("frame of unknown kind %d", h.kind))
		}
		if err := l.replayFrame(seg, offset, h, body, replay); err != nil {
			return err
		}
		synced = max(synced, int64(h.synced))
		l.end += frameHeaderBytes + uint64(len(body))
		offset += frameHeaderBytes + int64(len(body))
	}
	seg.length, seg.end = offset, l.end
	l.bytes += seg.size
	if exact >= 0 {
		synced = exact
	} else {
		synced = max(synced, l.syncedEvidence(file, offset, seg.number))
	}
	if synced > offset || (exact >= 0 && exact != offset) {
		return corruptLog(seg.name, offset, fmt.Sprintf("the segment was synced to %d, its frames end or are broken here", synced))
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

func (l *log) replayFrame(seg *segment, offset int64, h frameHeader, body []byte, replay replayFunc) error {
	rest := body
	for range h.records {
		r, after, err := nextRecord(rest)
		if err == nil {
			payload := len(body) - len(after) - len(r.Payload)
			err = replay(&r, newLocation(seg.first+uint64(offset-startFrameBytes)+frameHeaderBytes+uint64(payload), len(r.Payload)))
		}
		if err != nil {
			return corruptLog(seg.name, offset, fmt.Sprintf("partition %d: %v", r.Partition, err))
		}
		rest = after
	}
	if len(rest) != 0 {
		return corruptLog(seg.name, offset, fmt.Sprintf("%d bytes after the frame's %d records", len(rest), h.records))
	}
	return nil
}

// syncedEvidence searches for valid frames of segment number after offset from. It returns the highest offset up to
// which one of them says that the segment was synced.
func (l *log) syncedEvidence(file []byte, from int64, number uint64) int64 {
	const numberOffset = 8
	var pattern [8]byte
	binary.LittleEndian.PutUint64(pattern[:], number)
	synced := int64(0)
	for at := from + numberOffset; at < int64(len(file)); at++ {
		n := bytes.Index(file[at:], pattern[:])
		if n < 0 {
			break
		}
		at += int64(n)
		if h, _, ok := openFrame(file, at-numberOffset, number, l.salt); ok {
			synced = max(synced, int64(h.synced))
		}
	}
	return synced
}

// setAside recycles or removes the files that hold no part of the log. A file after the newest segment is a segment
// whose beginning never reached the disk. If one of its frames shows that it was synced, it is corrupt.
func (l *log) setAside(others []*segment, newest uint64) error {
	for _, seg := range others {
		if seg.number > newest {
			file, err := seg.readFirst(seg.size)
			if err != nil {
				return err
			}
			if synced := l.syncedEvidence(file, 0, seg.number); synced > 0 {
				return corruptLog(seg.name, 0, fmt.Sprintf("the segment was synced to %d, its beginning is broken", synced))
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

// begin opens a new segment for writing. Every start of a store does so, so that nothing is written behind a torn tail.
func (l *log) begin() error {
	previous, previousEnd := uint64(0), int64(0)
	if n := len(l.segments); n > 0 {
		previous, previousEnd = l.segments[n-1].number, l.segments[n-1].length
	}
	// Clients may wait for an old node, but not for a new one, so the latter creates its file at leisure.
	if previous > 0 {
		l.files.waited.Add(1)
		defer l.files.waited.Add(-1)
	}
	seg, err := l.makeReady()
	if err != nil {
		return err
	}
	l.segments = append(l.segments, seg)
	l.bytes += seg.size
	seg.first, l.durable = l.end, l.end
	if _, err := seg.file.WriteAt(sealStart(seg.number, previous, previousEnd, l.salt), 0); err != nil {
		return fmt.Errorf("store: write %s: %w", seg.name, err)
	}
	if err := seg.file.SyncData(); err != nil {
		return fmt.Errorf("store: sync %s: %w", seg.name, err)
	}
	l.offset, l.syncedTo = startFrameBytes, startFrameBytes
	return nil
}
