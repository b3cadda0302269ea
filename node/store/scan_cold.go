package store

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// forEachParallel calls read for 0 to count-1. On a cold disk the calls are concurrent, and each gets a scan of its own on the
// same state. If pauses is false, these do not pause: the caller holds up other listings meanwhile.
func (s *scan) forEachParallel(count int, pauses bool, read func(part *scan, i int) error) error {
	// A scan may be the first reader to find the disk cold.
	first := 0
	for ; first < count && (first == count-1 || !s.store.device.Cold()); first++ {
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
			s.pacer.costSincePause += work
			return s.pacer.checkCanceled()
		}
		return firstError(s.pacer.stopErr, s.pacer.charge(work))
	}
	return s.store.device.Each(count-first, func(i int) error {
		part := &scan{ScanRange: s.ScanRange, store: s.store, keysPerFill: s.keysPerFill, bytesPerFill: s.bytesPerFill}
		part.limits = s.limits
		part.pacer = &scanPacer{pause: func() error { return spend(costPerPause) }}
		var err error
		mu.Lock()
		part.iter, err = s.iter.Clone(pebble.CloneOptions{})
		mu.Unlock()
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
		err = firstError(read(part, first+i), diskio.WrapPebbleError(part.iter.Close()))
		mu.Lock()
		s.wastedSteps, s.tombstoneSpans = s.wastedSteps+part.wastedSteps, append(s.tombstoneSpans, part.tombstoneSpans...)
		mu.Unlock()
		return firstError(err, spend(part.pacer.costSincePause))
	})
}

// fillSources reads the first keys of all sources. On a cold disk, a listing with many seeks waits for its turn.
func (s *scan) fillSources() error {
	fill := func(part *scan, i int) error { return part.fillSource(&s.sources[i]) }
	if s.Deadline.IsZero() || len(s.sources)*seekCost < costPerPause || !s.store.device.Cold() {
		return s.forEachParallel(len(s.sources), true, fill)
	}
	hadTurn := false
	err := s.store.device.Listings.Do(s.Done, s.Deadline, func() error {
		hadTurn = true
		return s.forEachParallel(len(s.sources), false, fill)
	})
	if !hadTurn {
		s.pacer.stopErr = err
	}
	return err
}
