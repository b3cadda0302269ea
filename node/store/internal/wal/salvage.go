package wal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// Salvage replays every readable frame from segment first on, and returns the first damage. It can find frames after
// the damage, because each contains its own position. If a record of a partition is missing, that partition ends there:
// later records cannot follow.
func (l *Log) Salvage(first uint64, replay ReplayFunc) error {
	numbers, damage := l.files.list()
	for _, number := range numbers {
		if number < first {
			continue
		}
		seg, err := l.files.open(number)
		if err != nil {
			damage = cmp.Or(damage, err)
			continue
		}
		l.segments = append(l.segments, seg) // Close must find it
	}
	ends := l.salvageEnds()
	broken := make(map[ring.PartitionID]bool)
	for _, seg := range l.segments {
		damage = cmp.Or(damage, l.salvageSegment(seg, ends[seg.number], broken, replay))
	}
	return damage
}

// salvageEnds returns where the frames of each segment end, according to the start frame of the next segment. Anything
// after that was already invalid when the next segment was begun.
func (l *Log) salvageEnds() map[uint64]int64 {
	ends := make(map[uint64]int64)
	for _, seg := range l.segments {
		start := make([]byte, startFrameBytes)
		if _, err := seg.file.ReadAt(start, 0); err != nil {
			continue // it is read again later, and reported then
		}
		if found, ok := l.decodeStartFrame(seg, start); ok {
			ends[found.previous] = found.previousEnd
		}
	}
	return ends
}

// salvageSegment replays the frames of seg up to end, 0: all. It skips the records of broken partitions, and returns
// the first damage.
func (l *Log) salvageSegment(seg *segment, end int64, broken map[ring.PartitionID]bool, replay ReplayFunc) error {
	file := make([]byte, seg.size)
	seg.firstAddress = l.endAddress
	l.endAddress += uint64(max(0, seg.size-startFrameBytes))
	if _, err := seg.file.ReadAt(file, 0); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("store: read %s: %w", seg.name, err)
	}
	if end > 0 {
		file = file[:min(end, seg.size)]
	}
	var damage error
	offset := int64(startFrameBytes)
	for {
		h, body, at := l.nextFrame(file, offset, seg.number)
		if at != offset && (at >= 0 || end > offset) {
			damage = cmp.Or(damage, diskio.CorruptAt(seg.name, offset, "a frame is broken"))
		}
		if at < 0 {
			return damage
		}
		err := seg.replayFrame(h, body, func(r *entry.Record, payload Location) error {
			if broken[r.Partition] {
				return nil
			}
			if err := replay(r, payload); err != nil {
				broken[r.Partition] = true
				damage = cmp.Or(damage, diskio.CorruptAt(seg.name, at, fmt.Sprintf("partition %d: %v", r.Partition, err)))
			}
			return nil
		})
		damage = cmp.Or(damage, err)
		offset = at + frameHeaderBytes + int64(len(body))
	}
}

// nextFrame returns the first valid frame of segment number at offset from or later. at is its offset; -1: there is
// none.
func (l *Log) nextFrame(file []byte, from int64, number uint64) (h frameHeader, body []byte, at int64) {
	const numberOffset = 8
	var pattern [8]byte
	binary.LittleEndian.PutUint64(pattern[:], number)
	for at = from; at+numberOffset < int64(len(file)); at++ {
		n := bytes.Index(file[at+numberOffset:], pattern[:])
		if n < 0 {
			break
		}
		at += int64(n)
		if h, body, ok := decodeFrame(file, at, number, l.salt); ok {
			return h, body, at
		}
	}
	return frameHeader{}, nil, -1
}
