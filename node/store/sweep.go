package store

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// sweeper removes tombstones, and the small values below them. A delete only adds a tombstone to an upper level of Pebble.
// Pebble moves it down to the value as further writes arrive, so never on an idle or a full store. The sweeper compacts in two cases:
//
//   - Tombstones cover much of the data, or the disk is full. It then compacts one table of the lowest level at a time.
//   - Listings have spent many steps on the tombstones in their own ranges, as at the head of a queue. It then compacts those ranges.
type sweeper struct {
	db      *pebble.DB
	space   *space
	options Options
	excuse  func(error) error // returns nil for damage that waits for a repair
	due     chan struct{}     // capacity 1: Pebble has flushed, or the disk has become full
	worn    chan struct{}     // capacity 1: wasted has reached wasteOfSweep
	stop    context.CancelFunc
	done    sync.WaitGroup

	mu     sync.Mutex
	wasted int    // steps of all listings since the last compaction for them
	most   int    // of a single listing
	ranges []span // of that listing
}

const (
	// A sweep begins if tombstones cover one in so many bytes. A full disk frees any amount, but rests after a sweep for less than
	// sweepShareFull.
	sweepShare, sweepShareFull = 4, 20
	// wasteOfRange is the number of steps over tombstones from which a listing names a range. A seek costs about as much.
	wasteOfRange = 32
	// wasteOfSweep is the number of wasted steps that start a compaction. They take about 0.1 s, as a small compaction does.
	wasteOfSweep = 1 << 20
	// sweepRest is the rest after a compaction that is not urgent, as a multiple of its time.
	sweepRest = 10
	// sweepAgain is when a sweep without room is repeated, unless a flush comes first.
	sweepAgain = time.Minute
)

func (s *sweeper) wake() {
	select {
	case s.due <- struct{}{}:
	default:
	}
}

// noteWaste says that a listing has spent steps on tombstones and overwritten values in these ranges.
func (s *sweeper) noteWaste(steps int, ranges []span) {
	if steps == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wasted += steps
	if steps >= s.most {
		s.most, s.ranges = steps, ranges
	}
	if s.wasted >= wasteOfSweep {
		select {
		case s.worn <- struct{}{}:
		default:
		}
	}
}

func (s *sweeper) start(db *pebble.DB, space *space, options Options, fail func(error)) {
	ctx, stop := context.WithCancel(context.Background())
	s.db, s.space, s.options, s.stop = db, space, options, stop
	s.wake()
	for _, run := range []func(context.Context) error{s.freeSpace, s.serveListings} {
		s.done.Go(func() {
			if err := run(ctx); ctx.Err() == nil {
				fail(diskio.DataError(err))
			}
		})
	}
}

func (s *sweeper) close() {
	s.stop()
	s.done.Wait()
}

// freeSpace looks some time after each flush. Pebble needs that time for its estimate, and further deletes share the sweep.
func (s *sweeper) freeSpace(ctx context.Context) error {
	var look <-chan time.Time // nil: no look is due
	var rested time.Time      // a sweep for little garbage waits until then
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
			m, full, began := s.db.Metrics(), s.space.full.Load(), time.Now()
			garbage, all := int64(m.Table.Garbage.PointDeletionsBytesEstimate), m.Total().TablesSize
			if garbage < reclaimLeast || !full && garbage*sweepShare < all {
				continue
			}
			if garbage*sweepShareFull < all && began.Before(rested) {
				look = time.After(rested.Sub(began))
				continue
			}
			complete, err := s.sweep(ctx)
			if err := s.excuse(err); err != nil {
				return err
			}
			rested = time.Now().Add(sweepRest * time.Since(began))
			if !complete {
				look = time.After(sweepAgain)
			}
		}
	}
}

// sweep compacts all tables above the lowest level. complete is false if the disk had no room for some of that.
func (s *sweeper) sweep(ctx context.Context) (complete bool, err error) {
	complete = true
	for from := []byte{0}; !bytes.Equal(from, afterAllKeys); {
		levels, err := s.db.SSTables()
		if err != nil {
			return true, err
		}
		next := span{from, afterAllKeys}
		lowest := levels[len(levels)-1]
		if i := slices.IndexFunc(lowest, func(t pebble.SSTableInfo) bool { return bytes.Compare(t.Smallest.UserKey, from) > 0 }); i >= 0 {
			next.to = lowest[i].Smallest.UserKey
		}
		if slices.ContainsFunc(slices.Concat(levels[:len(levels)-1]...), next.overlaps) {
			done, err := s.compact(ctx, next)
			if err != nil {
				return true, err
			}
			complete = complete && done
		}
		from = next.to
	}
	return complete, nil
}

var afterAllKeys = []byte{0xff, 0xff}

func (s span) overlaps(t pebble.SSTableInfo) bool {
	return bytes.Compare(t.Largest.UserKey, s.from) >= 0 && bytes.Compare(t.Smallest.UserKey, s.to) <= 0
}

// compact moves a range to the lowest level. done is false if the disk has no room for the data that stays.
func (s *sweeper) compact(ctx context.Context, r span) (done bool, err error) {
	err = errors.Join(s.db.Compact(ctx, r.from, r.to, false), ctx.Err())
	s.space.ask()
	if errors.Is(err, errCramped) {
		return false, nil
	}
	return true, err
}

// serveListings compacts the ranges of the most wasteful listing, whenever listings have wasted enough.
func (s *sweeper) serveListings(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.worn:
		}
		s.mu.Lock()
		ranges := s.ranges
		s.mu.Unlock()
		began := time.Now()
		for _, r := range mergeSpans(slices.DeleteFunc(slices.Clone(ranges), span.empty)) {
			_, err := s.compact(ctx, r)
			if err := s.excuse(err); err != nil {
				return err
			}
		}
		s.mu.Lock()
		s.wasted, s.most, s.ranges = 0, 0, nil
		select {
		case <-s.worn:
		default:
		}
		s.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-time.After(sweepRest * time.Since(began)):
		}
	}
}
