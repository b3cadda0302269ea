package store

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/ring"
)

// Deleted data takes disk space until it is compacted. Pebble compacts where data is written, not where it is deleted.
// It removes files that lie wholly in a deleted range, but small partitions share files. So the store itself compacts
// the ranges of deleted generations, one at a time. After each, it rests for as long as that took. This limits
// compactions to half of one disk's time.
//
// Generations that are deleted together are compacted together, some time after the last deletion. A compaction
// rewrites whole files, including the data that stays. If copies leave a node one by one, a compaction for each would
// rewrite nearly all data each time. In a growing cluster of 100,000 keys, that takes a third of all CPU time. The wait
// is random, up to twice as long, so that nodes do not compact together. If six nodes rewrite all their data at the
// same time, client latency rises to seconds.
//
// The store does not compact data that an open snapshot still shows, because a compaction cannot remove it. A compaction
// needs space before it frees any. So on a full disk, the store compacts only if all data that stays fits. If the store is closed before
// all is compacted, New finds the rest: the generations below the current one of a partition.
const (
	reclaimLeast = 64 << 10               // bytes in one key space; less is left to Pebble
	reclaimRest  = 100 * time.Millisecond // after each compaction, at least
	reclaimAgain = 5 * time.Second        // until postponed compactions are checked again
	// reclaimAtMost limits the wait since the first deletion, as a multiple of the wait since the last one.
	reclaimAtMost = 30
)

type reclaimer struct {
	due  chan struct{} // capacity 1: something was deleted, or a snapshot was closed
	fits bool          // the full disk has room for compactions; only reclaimLoop uses it
	stop context.CancelFunc
	done sync.WaitGroup
}

// void is a range of deleted generations of a partition.
type void struct {
	partition ring.PartitionID
	from, to  uint32 // to is exclusive
	after     uint64 // snapshots up to this number may show them
	since     time.Time
}

func (r *reclaimer) wake() {
	select {
	case r.due <- struct{}{}:
	default:
	}
}

func (r *reclaimer) close() {
	r.stop()
	r.done.Wait()
}

func (d *disk) startReclaim() {
	ctx, stop := context.WithCancel(context.Background())
	d.reclaimer.due, d.reclaimer.stop = make(chan struct{}, 1), stop
	d.drawReclaimWait()
	d.reclaimDeleted()
	d.reclaimer.done.Go(func() { d.reclaimLoop(ctx) })
}

// reclaimDeleted schedules the compaction of deleted generations, once their deletion is in Pebble.
func (d *disk) reclaimDeleted() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.deleted) == 0 {
		return
	}
	now := time.Now()
	for _, v := range d.deleted {
		v.after, v.since = d.snapshotCount, now
		d.voids = append(d.voids, v)
	}
	d.deleted = d.deleted[:0]
	d.reclaimer.wake()
}

func (d *disk) reclaimLoop(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-d.log.failed:
			return
		case <-d.reclaimer.due:
		case <-timer.C:
		}
		if err := d.judgeRoom(); err != nil {
			return // the store is closed, or stopped
		}
		v, ok, again := d.nextVoid(time.Now())
		if again > 0 {
			timer.Reset(again)
		}
		if !ok {
			continue
		}
		begun := time.Now()
		worked, err := d.reclaim(ctx, v)
		if err != nil {
			return // the store is closed, or stopped
		}
		if worked {
			timer.Reset(max(reclaimRest, time.Since(begun)))
		} else {
			d.reclaimer.wake()
		}
	}
}

// judgeRoom notes whether a full disk has room for twice the data that stays, as after a drain.
func (d *disk) judgeRoom() error {
	d.mu.Lock()
	voids := slices.Concat(d.ripe, d.voids)
	d.mu.Unlock()
	if len(voids) == 0 || !d.space.full.Load() {
		d.reclaimer.fits = false
		return nil
	}
	if d.reclaimer.fits {
		return nil
	}
	if err := d.enter(); err != nil {
		return err
	}
	defer d.open.RUnlock()
	total := d.db.Metrics().Total()
	stays := total.TablesSize
	for _, v := range voids {
		for _, space := range generationSpaces {
			bytes, err := d.db.EstimateDiskUsage(appendPrefix(nil, space, v.partition, v.from), appendPrefix(nil, space, v.partition, v.to))
			if err := d.unlessConfined(dataError(err)); err != nil {
				d.log.fail(err)
				return err
			}
			stays -= int64(bytes)
		}
	}
	d.reclaimer.fits = 2*max(stays, 0)+d.options.SegmentBytes/rewriteMargin < int64(d.space.free.Load())
	return nil
}

// nextVoid returns a range that can be compacted now, if there is one. again is when to look for others; 0: there are
// none.
func (d *disk) nextVoid(now time.Time) (next void, ok bool, again time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.ripe) == 0 && len(d.voids) > 0 {
		if again = d.ripensIn(now); again > 0 {
			return void{}, false, again
		}
		d.ripe, d.voids = d.voids, nil
		d.drawReclaimWait()
	}
	oldest := d.snapshotCount + 1
	for s := range d.snapshots {
		oldest = min(oldest, s.number)
	}
	if len(d.ripe) > 0 {
		again = reclaimAgain
	}
	for i, v := range d.ripe {
		if v.after < oldest && (!d.space.full.Load() || d.reclaimer.fits) {
			d.ripe = append(d.ripe[:i], d.ripe[i+1:]...)
			return v, true, again
		}
	}
	return void{}, false, again
}

// ripensIn returns how long the deleted generations still wait for others to be deleted. If space is short, they do not
// wait. mu must be held.
func (d *disk) ripensIn(now time.Time) time.Duration {
	if d.scarce() {
		return 0
	}
	wait := d.reclaimWait
	return min(d.voids[len(d.voids)-1].since.Add(wait).Sub(now), d.voids[0].since.Add(reclaimAtMost*wait).Sub(now))
}

// drawReclaimWait picks a random wait for the next deletions. mu must be held once there is more than one goroutine.
func (d *disk) drawReclaimWait() { d.reclaimWait = halfToWhole(2 * d.options.ReclaimAfter) }

// scarce reports whether so little disk space is free that deleted data must be compacted at once. It returns true if
// the free space is unknown.
func (d *disk) scarce() bool { return d.space.free.Load() < 2*uint64(d.options.ReserveBytes) }

// reclaim compacts v; worked is false if v takes too little disk space.
func (d *disk) reclaim(ctx context.Context, v void) (worked bool, err error) {
	if err := d.enter(); err != nil {
		return false, err
	}
	defer d.open.RUnlock()
	for _, space := range generationSpaces {
		from, to := appendPrefix(nil, space, v.partition, v.from), appendPrefix(nil, space, v.partition, v.to)
		bytes, err := d.db.EstimateDiskUsage(from, to)
		if err == nil && bytes >= reclaimLeast {
			worked = true
			err = d.db.Compact(ctx, from, to, false)
		}
		if ctx.Err() != nil {
			return worked, ctx.Err()
		}
		if err := d.unlessConfined(dataError(err)); err != nil {
			d.log.fail(err)
			return worked, err
		}
	}
	return worked, nil
}
