package store

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// sweeper frees the space of small values that were deleted. A delete only adds a tombstone to an upper level of Pebble.
// Pebble moves it down to the value as further writes arrive, so never on an idle or a full store. If tombstones cover much
// of the data, the sweeper compacts it: one table of the lowest level at a time, and only if the disk has room for that.
type sweeper struct {
	db      *pebble.DB
	space   *space
	options Options
	excuse  func(error) error // returns nil for damage that waits for a repair
	due     chan struct{}     // capacity 1: Pebble has flushed, or the disk has become full
	stop    context.CancelFunc
	done    sync.WaitGroup
}

// A sweep begins if tombstones cover one in so many bytes.
const sweepShare, sweepShareFull = 4, 20

func (s *sweeper) wake() {
	select {
	case s.due <- struct{}{}:
	default:
	}
}

func (s *sweeper) start(db *pebble.DB, space *space, options Options, fail func(error)) {
	ctx, stop := context.WithCancel(context.Background())
	s.db, s.space, s.options, s.stop = db, space, options, stop
	s.wake()
	s.done.Go(func() {
		if err := s.run(ctx); ctx.Err() == nil {
			fail(dataError(err))
		}
	})
}

func (s *sweeper) close() {
	s.stop()
	s.done.Wait()
}

// run looks some time after each flush. Pebble needs that time for its estimate, and further deletes share the sweep.
func (s *sweeper) run(ctx context.Context) error {
	var look <-chan time.Time // nil: no look is due
	for soon := false; ; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.due:
			if full := s.space.full.Load(); full && !soon {
				look, soon = time.After(min(s.options.ReclaimAfter, flushEveryFull)), true
			} else if look == nil {
				look = time.After(halfToWhole(2 * s.options.ReclaimAfter))
			}
		case <-look:
			look, soon = nil, false
			if err := s.excuse(s.sweep(ctx)); err != nil {
				return err
			}
		}
	}
}

func (s *sweeper) worthwhile() bool {
	m, share := s.db.Metrics(), int64(sweepShare)
	if s.space.full.Load() {
		share = sweepShareFull
	}
	garbage := int64(m.Table.Garbage.PointDeletionsBytesEstimate)
	return garbage >= reclaimLeast && garbage*share >= m.Total().TablesSize
}

func (s *sweeper) sweep(ctx context.Context) error {
	if !s.worthwhile() {
		return nil
	}
	for from := []byte{0}; !bytes.Equal(from, afterAllKeys); {
		levels, err := s.db.SSTables()
		if err != nil {
			return err
		}
		to, needed := nextSweep(levels, from)
		s.space.ask()
		if free := s.space.free.Load(); (free > 0 || s.space.full.Load()) && needed+uint64(s.options.SegmentBytes/rewriteMargin) > free {
			s.options.Logger.Warn("deleted keys keep their space, because the disk has no room for a compaction: free some space",
				"needed_bytes", needed, "free_bytes", free)
		} else if needed > 0 {
			if err := errors.Join(s.db.Compact(ctx, from, to, false), ctx.Err()); err != nil {
				return err
			}
			s.space.ask()
		}
		from = to
	}
	return nil
}

var afterAllKeys = []byte{0xff, 0xff}

// nextSweep returns the end of the range that begins at from: the first key of the next table in the lowest level. needed is
// the most that a compaction of the range writes before it frees anything; 0: there is nothing to compact.
func nextSweep(levels [][]pebble.SSTableInfo, from []byte) (to []byte, needed uint64) {
	to = afterAllKeys
	lowest := levels[len(levels)-1]
	if i := slices.IndexFunc(lowest, func(t pebble.SSTableInfo) bool { return bytes.Compare(t.Smallest.UserKey, from) > 0 }); i >= 0 {
		to = lowest[i].Smallest.UserKey
	}
	// A compaction takes whole tables, and all tables of the next level that they overlap. Those of level 0 overlap each other.
	var first, last []byte
	var above uint64
	for level, tables := range levels {
		var moved, merged uint64
		nextFirst, nextLast := from, to
		for i := range tables {
			t := &tables[i]
			within := func(a, b []byte) bool {
				return bytes.Compare(t.Largest.UserKey, a) >= 0 && bytes.Compare(t.Smallest.UserKey, b) <= 0
			}
			if above > 0 && within(first, last) {
				merged += t.Size
			}
			if level == 0 || within(from, to) {
				moved += t.Size
				nextFirst = slices.MinFunc([][]byte{nextFirst, t.Smallest.UserKey}, bytes.Compare)
				nextLast = slices.MaxFunc([][]byte{nextLast, t.Largest.UserKey}, bytes.Compare)
			}
		}
		if above > 0 {
			needed = max(needed, above+merged)
		}
		if moved > 0 {
			first, last, above = nextFirst, nextLast, above+moved
		}
	}
	return to, needed
}
