package store

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// inParts calls read for 0 to count-1. On a cold disk the calls are concurrent, and each gets a scan of its own on the
// same state. If pauses is false, these do not pause: the caller holds up other listings meanwhile.
func (s *scan) inParts(count int, pauses bool, read func(part *scan, i int) error) error {
	// A scan may be the first reader to find the disk cold.
	first := 0
	for ; first < count && (first == count-1 || !s.disk.reads.Cold()); first++ {
		if err := read(s, first); err != nil {
			return err
		}
	}
	if first == count {
		return nil
	}
	var mu sync.Mutex // guards s
	spend := func(work int) error {
		mu.Lock()
		defer mu.Unlock()
		if !pauses {
			s.effort.work += work
			return s.effort.check()
		}
		return firstError(s.effort.stopped, s.effort.spend(work))
	}
	return s.disk.reads.Each(count-first, func(i int) error {
		part := &scan{ScanRange: s.ScanRange, disk: s.disk, chunk: s.chunk, share: s.share}
		part.effort = &effort{pause: func() error { return spend(pieceOfWork) }}
		var err error
		mu.Lock()
		part.iter, err = s.iter.Clone(pebble.CloneOptions{})
		mu.Unlock()
		if err != nil {
			return diskio.DataError(err)
		}
		err = firstError(read(part, first+i), diskio.DataError(part.iter.Close()))
		mu.Lock()
		s.wasted, s.wasteful = s.wasted+part.wasted, append(s.wasteful, part.wasteful...)
		mu.Unlock()
		return firstError(err, spend(part.effort.work))
	})
}

// fillAll reads the first keys of all sources. On a cold disk, a listing with many seeks waits for its turn.
func (s *scan) fillAll() error {
	fill := func(part *scan, i int) error { return part.fill(&s.sources[i]) }
	if s.Deadline.IsZero() || len(s.sources)*seekWork < pieceOfWork || !s.disk.reads.Cold() {
		return s.inParts(len(s.sources), true, fill)
	}
	hadTurn := false
	err := s.disk.reads.Turns.Take(s.Done, s.Deadline, func() error {
		hadTurn = true
		return s.inParts(len(s.sources), false, fill)
	})
	if !hadTurn {
		s.effort.stopped = err
	}
	return err
}
