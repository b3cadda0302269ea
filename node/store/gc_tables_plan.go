package store

import (
	"context"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/ring"
)

// The reclaimer (gc_tables.go) compacts three kinds of garbage:
//
//   - The ranges of deleted generations. Pebble removes files that lie wholly in them, but small partitions share
//     files.
//   - Deleted keys, if they take much of the tables or the disk is low. A sweep compacts all tables.
//   - The ranges in which listings have wasted as much work on tombstones as the compaction costs.
const (
	minReclaimBytes = 64 << 10 // bytes of tombstones' data; less is left to Pebble
	// maxReclaimDelayFactor limits the wait since the first deletion, as a multiple of the wait since the last one.
	maxReclaimDelayFactor = 30

	// A sweep is urgent if tombstones cover one in sweepGarbageDivisor bytes, or on a full disk one in
	// lowDiskSweepGarbageDivisor. With pauses, a low disk sweeps from lowDiskSweepGarbageDivisor on, and a full one
	// sweeps any amount.
	sweepGarbageDivisor, lowDiskSweepGarbageDivisor = 4, 20
	// sweepPauseFactor is the pause after a round that is not urgent, as a multiple of its time.
	sweepPauseFactor = 10
	// samplePauseFactor is the pause after a sample of the tables, as a multiple of its time. A low disk uses
	// sweepPauseFactor.
	samplePauseFactor = 50
	// maxCompactionBytes is how many bytes of the lowest level one compaction covers, if they fit compactionSpaceDivisor times on the disk.
	maxCompactionBytes, compactionSpaceDivisor = 128 << 20, 4

	// minWastedStepsPerRange is the number of steps over tombstones from which a listing names a range. A seek costs about as much.
	minWastedStepsPerRange = 32
	// minWastedStepsToCompact is the least number of wasted steps that start a compaction. They take about 0.1 s, as a small compaction does.
	minWastedStepsToCompact = 1 << 20
	// compactedBytesPerStep is how many bytes of tables a compaction rewrites in the time of one step.
	compactedBytesPerStep = 16
)

// deletedRange is a range of deleted generations of a partition. If the store closes before it is compacted, New finds it again.
type deletedRange struct {
	partition                    ring.PartitionID
	fromGeneration, toGeneration uint32 // toGeneration is exclusive
	lastVisibleSnapshot          uint64 // snapshots up to this number may show them
	deletedAt                    time.Time
}

func (v deletedRange) span(space byte) keyspan.Span {
	return keyspan.Span{
		From: appendPrefix(nil, space, v.partition, v.fromGeneration),
		To:   appendPrefix(nil, space, v.partition, v.toGeneration),
	}
}

// onFlush records that Pebble has flushed, or that the disk has become low or full, or has room again. The reclaimer
// checks the tombstones some time later. Pebble needs that time for its estimate, and further deletes share the sweep.
func (r *reclaimer) onFlush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if soon := time.Now().Add(min(r.options.ReclaimAfter, fullDiskFlushInterval)); r.space.full.Load() && (r.nextSweepAt.IsZero() || soon.Before(r.nextSweepAt)) {
		r.nextSweepAt = soon
	} else if r.nextSweepAt.IsZero() {
		r.nextSweepAt = time.Now().Add(jitter(2 * r.options.ReclaimAfter))
	}
	r.flushCount.Add(1)
	r.wake()
}

// scheduleReclaim tells the reclaimer what is deleted in Pebble: some generations, and perhaps keys.
func (d *diskStore) scheduleReclaim() {
	d.mu.Lock()
	deleted, snapshots := d.deletedGenerations, d.snapshotCount
	d.deletedGenerations = nil
	d.mu.Unlock()
	for i := range deleted {
		deleted[i].lastVisibleSnapshot = snapshots
	}
	d.reclaimer.addDeletedRanges(deleted)
	d.reclaimer.onFlush()
}

// oldestSnapshot returns the number of the oldest open snapshot. If none is open, it returns that of the next one.
func (d *diskStore) oldestSnapshot() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	oldest := d.snapshotCount + 1
	for s := range d.snapshots {
		oldest = min(oldest, s.number)
	}
	return oldest
}

func (r *reclaimer) addDeletedRanges(ranges []deletedRange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, v := range ranges {
		v.deletedAt = time.Now()
		r.waitingRanges = append(r.waitingRanges, v)
	}
}

func (r *reclaimer) deletedRangeCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.waitingRanges) + len(r.readyRanges) + len(r.currentRanges)
}

// planDeletedRanges returns the compactions for all deleted ranges that are due. After a round, the job pauses for as
// long as it has worked, unless the disk is low: a round can take many minutes.
//
// On a node with many writes, Pebble's own compactions have usually removed a range by then, together with its
// tombstone. So only the parts count that lie in tables with tombstones. Pebble's estimate of the bytes below a range
// tombstone cannot decide this, because it omits level 0.
func (r *reclaimer) planDeletedRanges(c *reclaimJob) (ranges []keyspan.Span, wait time.Duration, err error) {
	if wait := c.remainingPause(1); wait > 0 && !r.space.isLow() {
		return nil, wait, nil
	}
	due, wait := r.takeDeletedRanges(time.Now())
	if len(due) == 0 {
		return nil, wait, nil
	}
	if err := r.store.flushMemtables(); err != nil { // they may have the tombstones that New has written
		return nil, never, err
	}
	levels, err := r.db.SSTables()
	if err != nil {
		return nil, never, err
	}
	var tombstoned, left []keyspan.Span
	for _, t := range slices.Concat(levels...) {
		if known := t.TableStats.NumEntries > 0; !known || t.TableStats.NumDeletions > 0 {
			tombstoned = append(tombstoned, spanOfTable(&t))
		}
	}
	tombstoned = keyspan.Merge(tombstoned)
	for _, v := range due {
		for _, space := range generationKeySpaces {
			if s := coveringSpanWithin(tombstoned, v.span(space)); !s.Empty() {
				left = append(left, s)
			}
		}
	}
	if ranges, _ = r.splitIntoCompactions(left, levels[lowestLevel]); len(ranges) == 0 {
		r.finishDeletedRanges(nil)
	}
	return ranges, 0, nil
}

// finishDeletedRanges lets the ranges wait again that overlap a failed compaction.
func (r *reclaimer) finishDeletedRanges(failed []keyspan.Span) {
	r.mu.Lock()
	left := r.currentRanges
	r.currentRanges = nil
	r.mu.Unlock()
	r.addDeletedRanges(slices.DeleteFunc(left, func(v deletedRange) bool {
		return !slices.ContainsFunc(generationKeySpaces[:], func(space byte) bool {
			return !coveringSpanWithin(failed, v.span(space)).Empty()
		})
	}))
}

// takeDeletedRanges returns the ranges that can be compacted now. If there are none, wait is when to ask again. A range
// waits while an open snapshot shows it, because a compaction could not remove it.
func (r *reclaimer) takeDeletedRanges(now time.Time) (due []deletedRange, wait time.Duration) {
	oldest := r.store.oldestSnapshot()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.readyRanges) == 0 && len(r.waitingRanges) > 0 {
		if wait = r.remainingBatchDelay(now); wait > 0 {
			return nil, wait
		}
		r.readyRanges, r.waitingRanges, r.batchDelay = r.waitingRanges, nil, jitter(2*r.options.ReclaimAfter)
	}
	r.readyRanges = slices.DeleteFunc(r.readyRanges, func(v deletedRange) bool {
		if v.lastVisibleSnapshot < oldest {
			due = append(due, v)
		}
		return v.lastVisibleSnapshot < oldest
	})
	r.currentRanges = due
	return due, never
}

// remainingBatchDelay returns how long the deleted ranges still wait for further ones. On a low disk, they do not
// wait. mu must be held.
//
// A compaction rewrites whole files, including the data that stays. If copies leave a node one by one, a compaction for each
// would rewrite nearly all data each time. In a growing cluster of 100,000 keys, that takes a third of all CPU time. The wait is
// random, so that nodes do not compact together. If six nodes rewrite all their data at once, client latency rises to seconds.
func (r *reclaimer) remainingBatchDelay(now time.Time) time.Duration {
	if r.space.isLowOrUnknown() {
		return 0
	}
	return min(r.waitingRanges[len(r.waitingRanges)-1].deletedAt.Add(r.batchDelay).Sub(now), r.waitingRanges[0].deletedAt.Add(maxReclaimDelayFactor*r.batchDelay).Sub(now))
}

// planSweep returns the ranges of a sweep, if a check is due and finds enough deleted keys.
func (r *reclaimer) planSweep(ctx context.Context, c *reclaimJob) (ranges []keyspan.Span, wait time.Duration, err error) {
	if rest := time.Until(r.nextSampleAt); rest > 0 && !r.space.isLow() {
		return nil, rest, nil
	}
	if wait := r.pollSweepTimer(); wait > 0 {
		return nil, wait, nil
	}
	levels, err := r.db.SSTables()
	if err != nil {
		return nil, never, err
	}
	garbage, all := r.estimateGarbage(ctx, levels), bytesOfTables(slices.Concat(levels...))
	r.garbageBytes.Store(garbage)
	full, some := r.space.full.Load(), garbage*lowDiskSweepGarbageDivisor >= all
	urgent := garbage*sweepGarbageDivisor >= all || full && some
	if wanted := urgent || full || r.space.isLow() && some; !wanted || garbage < minReclaimBytes {
		return nil, 0, nil // the estimate may have scheduled another check
	}
	if rest := c.remainingPause(sweepPauseFactor); !urgent && rest > 0 {
		r.scheduleSweep(rest)
		return nil, rest, nil
	}
	var upper []keyspan.Span
	for _, t := range slices.Concat(levels[:lowestLevel]...) {
		upper = append(upper, spanOfTable(&t))
	}
	ranges, _ = r.splitIntoCompactions(upper, levels[lowestLevel])
	return ranges, never, nil
}

// estimateGarbage returns the bytes that a sweep would free. A sample misses a few deleted keys among many others. So a low
// disk, which needs their space too, also believes Pebble's estimate.
func (r *reclaimer) estimateGarbage(ctx context.Context, levels [][]pebble.SSTableInfo) (garbage int64) {
	tables, rest := slices.Concat(levels...), samplePauseFactor
	all := bytesOfTables(tables)
	if len(tables) == len(levels[lowestLevel]) || all < minReclaimBytes {
		return 0
	}
	if r.space.isLow() {
		garbage, rest = int64(r.db.Metrics().Table.Garbage.PointDeletionsBytesEstimate), sweepPauseFactor
	}
	began := time.Now()
	if garbage*lowDiskSweepGarbageDivisor >= all {
		return garbage
	}
	if wait := r.nextSampleAt.Sub(began); wait > 0 {
		r.scheduleSweep(wait)
		return garbage
	}
	sampled, err := r.store.sampleGarbage(ctx, tables)
	r.nextSampleAt = time.Now().Add(time.Duration(rest) * time.Since(began))
	if err != nil && ctx.Err() == nil {
		r.scheduleSweep(reclaimRetryInterval)
		if compacted := diskio.IsNotExist(err); !compacted {
			r.options.Logger.Warn("cannot estimate the space of deleted keys: the node tries again later", "error", err)
		}
	}
	return max(garbage, sampled)
}

func spanOfTable(t *pebble.SSTableInfo) keyspan.Span {
	return keyspan.Span{From: t.Smallest.UserKey, To: keyspan.Successor(t.Largest.UserKey)}
}

// splitIntoCompactions returns ranges for compactions that cover the wanted ones, and the bytes of the lowest level that they rewrite.
//
// Beside writes, each compaction flushes a memtable that spans all partitions, and merges it with the whole next level.
// So one compaction covers as many neighbouring tables as the disk has room for.
func (r *reclaimer) splitIntoCompactions(wanted []keyspan.Span, lowest []pebble.SSTableInfo) (ranges []keyspan.Span, total uint64) {
	limit := uint64(maxCompactionBytes)
	if free := r.space.free.Load(); free > 0 || r.space.full.Load() {
		limit = min(limit, free/compactionSpaceDivisor)
	}
	wanted = keyspan.Merge(wanted)
	var size uint64 // bytes of the tables in the last range
	for i, joins := 0, false; i < max(len(lowest), 1); i++ {
		area, tableBytes := spanUpToNextTable(lowest, i)
		part := coveringSpanWithin(wanted, area)
		switch {
		case part.Empty():
			joins = false
			continue
		case joins && size+tableBytes <= limit:
			ranges[len(ranges)-1].To = part.To
		default:
			ranges, size = append(ranges, part), 0
		}
		joins, size, total = true, size+tableBytes, total+tableBytes
	}
	return ranges, total
}

// spanUpToNextTable returns the keys from a table of a level up to the next one, and the table's size. The areas cover all keys.
func spanUpToNextTable(level []pebble.SSTableInfo, i int) (area keyspan.Span, size uint64) {
	area = keyspan.Span{From: []byte{0}, To: []byte{0xff, 0xff}}
	if len(level) == 0 {
		return area, 0
	}
	if i > 0 {
		area.From = level[i].Smallest.UserKey
	}
	if i+1 < len(level) {
		area.To = level[i+1].Smallest.UserKey
	}
	return area, level[i].Size
}

// coveringSpanWithin returns the smallest span that covers what the sorted spans have of an area.
func coveringSpanWithin(spans []keyspan.Span, area keyspan.Span) (hull keyspan.Span) {
	for _, s := range spans {
		switch part := s.Intersect(area); {
		case part.Empty():
		case hull.Empty():
			hull = part
		default:
			hull.To = part.To
		}
	}
	return hull
}

func (r *reclaimer) finishSweep(failed []keyspan.Span) {
	if len(failed) > 0 {
		r.scheduleSweep(0)
	} else {
		r.garbageBytes.Store(0)
	}
}

// pollSweepTimer returns the wait until the next check of the tombstones. If the check is due, it returns 0, but only
// once.
func (r *reclaimer) pollSweepTimer() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nextSweepAt.IsZero() {
		return never
	}
	wait := max(time.Until(r.nextSweepAt), 0)
	if wait == 0 {
		r.nextSweepAt = time.Time{}
	}
	return wait
}

// scheduleSweep schedules a check of the tombstones, unless a flush has done so.
func (r *reclaimer) scheduleSweep(wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.nextSweepAt.IsZero() {
		r.nextSweepAt = time.Now().Add(wait)
	}
}

// scanWaste is what listings have spent on tombstones and overwritten values since the last compaction for them.
type scanWaste struct {
	steps           int
	stepsToCompact  int // steps that pay for the compaction; 0: not known yet
	worstScanSteps  int
	worstScanRanges []keyspan.Span
}

// recordScanWaste records that a listing has wasted steps in these ranges.
func (r *reclaimer) recordScanWaste(steps int, ranges []keyspan.Span) {
	if steps == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scanWaste.steps += steps
	if steps >= r.scanWaste.worstScanSteps {
		r.scanWaste.worstScanSteps, r.scanWaste.worstScanRanges = steps, ranges
	}
	if r.scanWaste.steps >= max(r.scanWaste.stepsToCompact, minWastedStepsToCompact) {
		r.wake()
	}
}

// planScanWaste returns the ranges of the most wasteful listing, once listings have wasted enough.
func (r *reclaimer) planScanWaste(c *reclaimJob) (ranges []keyspan.Span, wait time.Duration, err error) {
	r.mu.Lock()
	w := r.scanWaste
	r.mu.Unlock()
	if w.steps < max(w.stepsToCompact, minWastedStepsToCompact) {
		return nil, never, nil
	}
	if rest := c.remainingPause(sweepPauseFactor); rest > 0 {
		return nil, rest, nil
	}
	levels, err := r.db.SSTables()
	if err != nil {
		return nil, never, err
	}
	ranges, rewritten := r.splitIntoCompactions(slices.DeleteFunc(slices.Clone(w.worstScanRanges), keyspan.Span.Empty), levels[lowestLevel])
	if needed := int(rewritten / compactedBytesPerStep); w.steps < needed {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.scanWaste.stepsToCompact = needed
		return nil, never, nil
	}
	r.pacing.listingsWait.Store(true)
	if len(ranges) == 0 {
		r.finishScanWaste(nil)
	}
	return ranges, never, nil
}

// finishScanWaste forgets the waste. If garbage is left, the next listings report it again.
func (r *reclaimer) finishScanWaste([]keyspan.Span) {
	r.pacing.listingsWait.Store(false)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.scanWaste = scanWaste{}
}
