package store

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/node/store/internal/wal"
)

// Deleted data takes disk space until it is compacted. Pebble compacts where data is written, so never on an idle or a full
// store. The reclaimer therefore compacts it, one range at a time. It has a chore for each kind of garbage (garbage.go), and
// the chores take turns.
//
// A compaction needs space before it frees any. One rule covers that for all chores: the reclaimer tries the compaction, even on
// a full disk. If the compaction runs out of room, it ends without harm (errCramped). Its chore then waits for the next flush,
// which may delete more, or for reclaimAgain.
type reclaimer struct {
	store   garbageStore
	db      *pebble.DB
	log     *wal.Log
	options *Options
	space   *space

	worker                // due: a chore may have become due
	flushes atomic.Uint64 // calls of noteFlush
	garbage atomic.Int64  // bytes of deleted keys, by the last look

	small      []keyspan.Span // of voids that are not worth a compaction yet; used only by loop
	smallBytes uint64
	sampleAt   time.Time // no sample is taken before; used only by loop

	mu      sync.Mutex    // no other lock is taken while it is held
	voids   []void        // deleted, oldest first; to be compacted after a wait
	ripe    []void        // to be compacted now
	current void          // taken from ripe for the present round
	wait    time.Duration // from the newest deletion in voids to their compaction
	sweepAt time.Time     // of the next look at the tombstones; zero: none is due
	waste   waste
}

// garbageStore is the reclaimer's only access to the store's state.
type garbageStore interface {
	oldestSnapshot() uint64
	sampleGarbage(ctx context.Context, tables []pebble.SSTableInfo) (int64, error)
	unlessConfined(err error) error
}

const (
	reclaimAgain = time.Minute
	never        = time.Duration(math.MaxInt64) // a wait that only a wake ends
)

// chore compacts one kind of garbage, in rounds.
type chore struct {
	// plan returns the ranges of the next round. If there are none, wait is when to ask again.
	plan func(c *chore) (ranges []keyspan.Span, wait time.Duration, err error)
	// finish ends the round that plan has returned. If cramped is set, some of its garbage is left.
	finish func(cramped bool)

	// These describe the present round, or the last one.
	ranges  []keyspan.Span // yet to be compacted
	flushes uint64         // reclaimer.flushes before the round
	worked  time.Duration
	ended   time.Time
	cramped bool // a compaction had no room
}

// rest returns how long a rest of factor times the last round's work still lasts.
func (c *chore) rest(factor int) time.Duration {
	return time.Until(c.ended.Add(time.Duration(factor) * c.worked))
}

func (r *reclaimer) loop(ctx context.Context) error {
	chores := []*chore{
		{plan: r.planVoid, finish: r.finishVoid},
		{plan: func(c *chore) ([]keyspan.Span, time.Duration, error) { return r.planSweep(ctx, c) }, finish: r.finishSweep},
		{plan: r.planWaste, finish: r.finishWaste},
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
		case <-r.log.Failed():
		case <-r.due:
		case <-timer.C:
		}
		soonest := never
		for _, c := range chores {
			if err := firstError(ctx.Err(), r.log.Err()); err != nil {
				return err
			}
			wait, err := r.step(ctx, c)
			if err := r.store.unlessConfined(diskio.DataError(err)); err != nil {
				return err
			}
			soonest = min(soonest, wait)
		}
		timer.Reset(soonest)
	}
}

// step compacts at most one range of c. It returns how long c can wait for its next step.
func (r *reclaimer) step(ctx context.Context, c *chore) (wait time.Duration, err error) {
	if len(c.ranges) == 0 {
		flushes := r.flushes.Load()
		if wait := time.Until(c.ended.Add(reclaimAgain)); c.cramped && c.flushes == flushes && wait > 0 {
			return wait, nil
		}
		c.ranges, wait, err = c.plan(c)
		if len(c.ranges) == 0 {
			return wait, err
		}
		c.flushes, c.worked, c.cramped = flushes, 0, false
	}
	began := time.Now()
	err = r.db.Compact(ctx, c.ranges[0].From, c.ranges[0].To, false)
	c.ranges, c.worked, c.ended = c.ranges[1:], c.worked+time.Since(began), time.Now()
	r.space.ask()
	if errors.Is(err, errCramped) {
		c.cramped, err = true, nil
	}
	if len(c.ranges) == 0 {
		c.finish(c.cramped)
	}
	return 0, err
}
