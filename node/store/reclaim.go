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
	store   voidStore
	options *Options
	space   *space

	due  chan struct{} // capacity 1: something was deleted, or a snapshot was closed
	fits bool          // the full disk has room for compactions; only loop uses it
	stop context.CancelFunc
	done sync.WaitGroup

	mu    sync.Mutex    // taken before disk.mu
	voids []void        // deleted, oldest first; to be compacted after a wait
	ripe  []void        // to be compacted now
	wait  time.Duration // from the newest deletion in voids to their compaction
}

// voidStore is the reclaimer's only access to the store (void_store.go). An error means that the store is closed or stopped.
type voidStore interface {
	oldestSnapshot() uint64
	bytesOutside(voids []void) (int64, error)
	compactVoid(ctx context.Context, v void) (worked bool, err error)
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

// start compacts voids until close is called or failed is closed.
func (r *reclaimer) start(failed <-chan struct{}) {
	ctx, stop := context.WithCancel(context.Background())
	r.stop = stop
	r.drawWait()
	r.done.Go(func() { r.loop(ctx, failed) })
}

// add schedules the compaction of generations whose deletion is in Pebble. Snapshots up to the number after may show them.
func (r *reclaimer) add(deleted []void, after uint64, now time.Time) {
	if len(deleted) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range deleted {
		v.after, v.since = after, now
		r.voids = append(r.voids, v)
	}
	r.wake()
}

// snapshotClosed wakes the reclaimer if a compaction may have waited for that.
func (r *reclaimer) snapshotClosed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.ripe) > 0 {
		r.wake()
	}
}

func (r *reclaimer) loop(ctx context.Context, failed <-chan struct{}) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-failed:
			return
		case <-r.due:
		case <-timer.C:
		}
		if err := r.judgeRoom(); err != nil {
			return // the store is closed, or stopped
		}
		v, ok, again := r.nextVoid(time.Now())
		if again > 0 {
			timer.Reset(again)
		}
		if !ok {
			continue
		}
		begun := time.Now()
		worked, err := r.store.compactVoid(ctx, v)
		if err != nil {
			return // the store is closed, or stopped
		}
		if worked {
			timer.Reset(max(reclaimRest, time.Since(begun)))
		} else {
			r.wake()
		}
	}
}

// judgeRoom notes whether a full disk has room for twice the data that stays, as after a drain.
func (r *reclaimer) judgeRoom() error {
	r.mu.Lock()
	voids := slices.Concat(r.ripe, r.voids)
	r.mu.Unlock()
	if len(voids) == 0 || !r.space.full.Load() {
		r.fits = false
		return nil
	}
	if r.fits {
		return nil
	}
	stays, err := r.store.bytesOutside(voids)
	if err != nil {
		return err
	}
	r.fits = 2*stays+r.options.SegmentBytes/rewriteMargin < int64(r.space.free.Load())
	return nil
}

// nextVoid returns a range that can be compacted now, if there is one. again is when to look for others; 0: there are
// none.
func (r *reclaimer) nextVoid(now time.Time) (next void, ok bool, again time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.ripe) == 0 && len(r.voids) > 0 {
		if again = r.ripensIn(now); again > 0 {
			return void{}, false, again
		}
		r.ripe, r.voids = r.voids, nil
		r.drawWait()
	}
	oldest := r.store.oldestSnapshot()
	if len(r.ripe) > 0 {
		again = reclaimAgain
	}
	for i, v := range r.ripe {
		if v.after < oldest && (!r.space.full.Load() || r.fits) {
			r.ripe = append(r.ripe[:i], r.ripe[i+1:]...)
			return v, true, again
		}
	}
	return void{}, false, again
}

// ripensIn returns how long the deleted generations still wait for others to be deleted. If space is short, they do not
// wait. mu must be held.
func (r *reclaimer) ripensIn(now time.Time) time.Duration {
	if r.space.scarce() {
		return 0
	}
	wait := r.wait
	return min(r.voids[len(r.voids)-1].since.Add(wait).Sub(now), r.voids[0].since.Add(reclaimAtMost*wait).Sub(now))
}

// drawWait picks a random wait for the next deletions. mu must be held once there is more than one goroutine.
func (r *reclaimer) drawWait() { r.wait = halfToWhole(2 * r.options.ReclaimAfter) }
