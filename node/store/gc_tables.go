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
// store. The reclaimer therefore compacts it, one range at a time. It has a job for each kind of garbage
// (gc_tables_plan.go), and the jobs take turns.
//
// A compaction needs space before it frees any. One rule covers that for all jobs: the reclaimer tries the compaction,
// even on a full disk. If the compaction runs out of room, it ends without harm (errCompactionNoSpace). Its job then
// waits for the next flush, which may delete more, or for reclaimRetryInterval. A compaction that has met a damaged
// table is repeated in the same way, until a repair has replaced that table.
type reclaimer struct {
	store   garbageStore
	db      *pebble.DB
	log     *wal.Log
	options *Options
	space   *diskSpace
	pacing  *compactionPacing

	worker                     // woken when a job may have become due
	flushCount   atomic.Uint64 // calls of onFlush
	garbageBytes atomic.Int64  // bytes of deleted keys, at the last estimate

	nextSampleAt time.Time // no sample is taken earlier; used only by loop

	mu            sync.Mutex     // no other lock is taken while it is held
	waitingRanges []deletedRange // deleted, oldest first; to be compacted after a wait
	readyRanges   []deletedRange // due for compaction now
	currentRanges []deletedRange // taken from readyRanges for the present round
	batchDelay    time.Duration  // the wait from the newest deletion in waitingRanges to their compaction
	nextSweepAt   time.Time      // the next check of the tombstones; zero: none is due
	scanWaste     scanWaste
}

// garbageStore is the reclaimer's only access to the store's state.
type garbageStore interface {
	oldestSnapshot() uint64
	flushMemtables() error
	sampleGarbage(ctx context.Context, tables []pebble.SSTableInfo) (int64, error)
	tolerateLocalDamage(err error) error
}

const (
	reclaimRetryInterval = time.Minute
	never                = time.Duration(math.MaxInt64) // a wait that only a wake ends
)

// reclaimJob compacts one kind of garbage, in rounds.
type reclaimJob struct {
	// plan returns the ranges of the next round. If there are none, wait is when to ask again.
	plan func(c *reclaimJob) (ranges []keyspan.Span, wait time.Duration, err error)
	// finish ends the round that plan has returned. The failed ranges still have their garbage.
	finish func(failed []keyspan.Span)

	// These describe the present round, or the last one.
	ranges            []keyspan.Span // yet to be compacted
	flushCountAtStart uint64         // reclaimer.flushCount before the round
	workDuration      time.Duration
	lastStepAt        time.Time
	failed            []keyspan.Span // their compactions had no room, or met a damaged table
}

// remainingPause returns how long a pause of factor times the last round's work still lasts.
func (j *reclaimJob) remainingPause(factor int) time.Duration {
	return time.Until(j.lastStepAt.Add(time.Duration(factor) * j.workDuration))
}

func (r *reclaimer) loop(ctx context.Context) error {
	jobs := []*reclaimJob{
		{plan: r.planDeletedRanges, finish: r.finishDeletedRanges},
		{plan: func(c *reclaimJob) ([]keyspan.Span, time.Duration, error) { return r.planSweep(ctx, c) }, finish: r.finishSweep},
		{plan: r.planScanWaste, finish: r.finishScanWaste},
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
		case <-r.log.Failed():
		case <-r.wakeCh:
		case <-timer.C:
		}
		soonest := never
		for _, c := range jobs {
			if err := firstError(ctx.Err(), r.log.Err()); err != nil {
				return err
			}
			wait, err := r.stepJob(ctx, c)
			if err := r.store.tolerateLocalDamage(diskio.WrapPebbleError(err)); err != nil {
				return err
			}
			soonest = min(soonest, wait)
		}
		timer.Reset(soonest)
	}
}

// stepJob compacts at most one range of c. It returns how long c can wait for its next step.
func (r *reclaimer) stepJob(ctx context.Context, c *reclaimJob) (wait time.Duration, err error) {
	if len(c.ranges) == 0 {
		flushes := r.flushCount.Load()
		wait = time.Until(c.lastStepAt.Add(reclaimRetryInterval))
		if len(c.failed) > 0 && c.flushCountAtStart == flushes && wait > 0 {
			return wait, nil
		}
		c.ranges, wait, err = c.plan(c)
		if len(c.ranges) == 0 {
			return wait, err
		}
		c.flushCountAtStart, c.workDuration, c.failed = flushes, 0, nil
	}
	began := time.Now()
	err = r.db.Compact(ctx, c.ranges[0].From, c.ranges[0].To, false)
	if err != nil {
		c.failed = append(c.failed, c.ranges[0])
	}
	c.ranges, c.workDuration, c.lastStepAt = c.ranges[1:], c.workDuration+time.Since(began), time.Now()
	r.space.refresh()
	if errors.Is(err, errCompactionNoSpace) {
		err = nil
	}
	if len(c.ranges) == 0 {
		c.finish(c.failed)
	}
	return 0, err
}
