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

// The reclaimer (reclaim.go) compacts three kinds of garbage:
//
//   - Voids, the ranges of deleted generations. Pebble removes files that lie wholly in them, but small partitions share files.
//   - Deleted keys, if they take much of the tables or the disk is low. A sweep compacts all tables.
//   - The ranges in which listings have wasted as much work on tombstones as the compaction costs.
const (
	reclaimLeast = 64 << 10 // bytes of tombstones' data, or of all voids together; less is left to Pebble
	// reclaimAtMost limits the wait since the first deletion, as a multiple of the wait since the last one.
	reclaimAtMost = 30

	// A sweep is urgent if tombstones cover one in sweepShare bytes, or on a full disk one in sweepShareLow. With rests, a low disk
	// sweeps from sweepShareLow on, and a full one sweeps any amount.
	sweepShare, sweepShareLow = 4, 20
	// sweepRest is the rest after a round that is not urgent, as a multiple of its time.
	sweepRest = 10
	// sampleRest is the rest after a sample of the tables, as a multiple of its time. A low disk uses sweepRest.
	sampleRest = 50
	// compactAtOnce is how many bytes of the lowest level one compaction covers, if they fit roomShare times on the disk.
	compactAtOnce, roomShare = 128 << 20, 4

	// wasteOfRange is the number of steps over tombstones from which a listing names a range. A seek costs about as much.
	wasteOfRange = 32
	// wasteOfSweep is the least number of wasted steps that start a compaction. They take about 0.1 s, as a small compaction does.
	wasteOfSweep = 1 << 20
	// bytesOfStep is how many bytes of tables a compaction rewrites in the time of one step.
	bytesOfStep = 16
)

// void is a range of deleted generations of a partition. If the store closes before it is compacted, New finds it again.
type void struct {
	partition ring.PartitionID
	from, to  uint32 // to is exclusive
	after     uint64 // snapshots up to this number may show them
	since     time.Time
}

// noteFlush says that Pebble has flushed, or that the disk has become low or full, or has room again. The reclaimer looks at the tombstones
// some time later. Pebble needs that time for its estimate, and further deletes share the sweep.
func (r *reclaimer) noteFlush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if soon := time.Now().Add(min(r.options.ReclaimAfter, flushEveryFull)); r.space.full.Load() && (r.sweepAt.IsZero() || soon.Before(r.sweepAt)) {
		r.sweepAt = soon
	} else if r.sweepAt.IsZero() {
		r.sweepAt = time.Now().Add(halfToWhole(2 * r.options.ReclaimAfter))
	}
	r.flushes.Add(1)
	r.wake()
}

// reclaimDeleted tells the reclaimer what is deleted in Pebble: some generations, and perhaps keys.
func (d *disk) reclaimDeleted() {
	d.mu.Lock()
	deleted, snapshots := d.deleted, d.snapshotCount
	d.deleted = nil
	d.mu.Unlock()
	for _, v := range deleted {
		v.after = snapshots
		d.reclaimer.add(v)
	}
	d.reclaimer.noteFlush()
}

// oldestSnapshot returns the number of the oldest open snapshot. If none is open, it returns that of the next one.
func (d *disk) oldestSnapshot() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	oldest := d.snapshotCount + 1
	for s := range d.snapshots {
		oldest = min(oldest, s.number)
	}
	return oldest
}

func (r *reclaimer) add(v void) {
	r.mu.Lock()
	defer r.mu.Unlock()
	v.since = time.Now()
	r.voids = append(r.voids, v)
}

func (r *reclaimer) waitingVoids() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.voids) + len(r.ripe)
}

// planVoid returns the ranges of the next void. After each void, the chore rests for as long as it has worked. So voids take at
// most half of the disk's time. Small voids wait until they are worth a compaction together.
func (r *reclaimer) planVoid(c *chore) (ranges []keyspan.Span, wait time.Duration, err error) {
	if wait := c.rest(1); wait > 0 {
		return nil, wait, nil
	}
	v, ok, wait := r.nextVoid(time.Now())
	if !ok {
		return nil, wait, nil
	}
	r.current = v
	ranges, total := r.small, r.smallBytes
	for _, space := range generationSpaces {
		s := keyspan.Span{From: appendPrefix(nil, space, v.partition, v.from), To: appendPrefix(nil, space, v.partition, v.to)}
		bytes, err := r.db.EstimateDiskUsage(s.From, s.To)
		if err := r.store.unlessConfined(diskio.DataError(err)); err != nil {
			return nil, 0, err
		}
		if bytes > 0 {
			ranges, total = append(ranges, s), total+bytes
		}
	}
	if total < reclaimLeast {
		r.small, r.smallBytes = ranges, total
		return nil, 0, nil
	}
	return ranges, 0, nil
}

func (r *reclaimer) finishVoid(cramped bool) {
	if cramped {
		r.add(r.current)
	} else {
		r.small, r.smallBytes = nil, 0
	}
}

// nextVoid returns a void that can be compacted now. If there is none, wait is when to ask again. A void waits while an open
// snapshot shows it, because a compaction could not remove it.
func (r *reclaimer) nextVoid(now time.Time) (next void, ok bool, wait time.Duration) {
	oldest := r.store.oldestSnapshot()
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.ripe) == 0 && len(r.voids) > 0 {
		if wait = r.ripensIn(now); wait > 0 {
			return void{}, false, wait
		}
		r.ripe, r.voids, r.wait = r.voids, nil, halfToWhole(2*r.options.ReclaimAfter)
	}
	for i, v := range r.ripe {
		if v.after < oldest {
			r.ripe = slices.Delete(r.ripe, i, i+1)
			return v, true, 0
		}
	}
	return void{}, false, never
}

// ripensIn returns how long the voids still wait for further ones. On a low disk, they do not wait. mu must be held.
//
// A compaction rewrites whole files, including the data that stays. If copies leave a node one by one, a compaction for each
// would rewrite nearly all data each time. In a growing cluster of 100,000 keys, that takes a third of all CPU time. The wait is
// random, so that nodes do not compact together. If six nodes rewrite all their data at once, client latency rises to seconds.
func (r *reclaimer) ripensIn(now time.Time) time.Duration {
	if r.space.scarce() {
		return 0
	}
	return min(r.voids[len(r.voids)-1].since.Add(r.wait).Sub(now), r.voids[0].since.Add(reclaimAtMost*r.wait).Sub(now))
}

// planSweep returns the ranges of a sweep, if a look is due and finds enough deleted keys.
func (r *reclaimer) planSweep(ctx context.Context, c *chore) (ranges []keyspan.Span, wait time.Duration, err error) {
	if rest := time.Until(r.sampleAt); rest > 0 && !r.space.low() {
		return nil, rest, nil
	}
	if wait := r.takeSweep(); wait > 0 {
		return nil, wait, nil
	}
	levels, err := r.db.SSTables()
	if err != nil {
		return nil, never, err
	}
	garbage, all := r.estimate(ctx, levels), bytesOfTables(slices.Concat(levels...))
	r.garbage.Store(garbage)
	full, some := r.space.full.Load(), garbage*sweepShareLow >= all
	urgent := garbage*sweepShare >= all || full && some
	if wanted := urgent || full || r.space.low() && some; !wanted || garbage < reclaimLeast {
		return nil, 0, nil // the estimate may have scheduled another look
	}
	if rest := c.rest(sweepRest); !urgent && rest > 0 {
		r.sweepIn(rest)
		return nil, rest, nil
	}
	var upper []keyspan.Span
	for _, t := range slices.Concat(levels[:lowestLevel]...) {
		upper = append(upper, spanOfTable(&t))
	}
	ranges, _ = r.divide(upper, levels[lowestLevel])
	return ranges, never, nil
}

// estimate returns the bytes that a sweep would free. A sample misses a few deleted keys among many others. So a low
// disk, which needs their space too, also believes Pebble's estimate.
func (r *reclaimer) estimate(ctx context.Context, levels [][]pebble.SSTableInfo) (garbage int64) {
	tables, rest := slices.Concat(levels...), sampleRest
	all := bytesOfTables(tables)
	if len(tables) == len(levels[lowestLevel]) || all < reclaimLeast {
		return 0
	}
	if r.space.low() {
		garbage, rest = int64(r.db.Metrics().Table.Garbage.PointDeletionsBytesEstimate), sweepRest
	}
	began := time.Now()
	if garbage*sweepShareLow >= all {
		return garbage
	}
	if wait := r.sampleAt.Sub(began); wait > 0 {
		r.sweepIn(wait)
		return garbage
	}
	sampled, err := r.store.sampleGarbage(ctx, tables)
	r.sampleAt = time.Now().Add(time.Duration(rest) * time.Since(began))
	if err != nil && ctx.Err() == nil {
		r.sweepIn(reclaimAgain)
		if compacted := diskio.IsGone(err); !compacted {
			r.options.Logger.Warn("cannot estimate the space of deleted keys: the node tries again later", "error", err)
		}
	}
	return max(garbage, sampled)
}

func spanOfTable(t *pebble.SSTableInfo) keyspan.Span {
	return keyspan.Span{From: t.Smallest.UserKey, To: keyspan.Successor(t.Largest.UserKey)}
}

// divide returns ranges for compactions that cover the wanted ones, and the bytes of the lowest level that they rewrite.
//
// Beside writes, each compaction flushes a memtable that spans all partitions, and merges it with the whole next level.
// So one compaction covers as many neighbouring tables as the disk has room for.
func (r *reclaimer) divide(wanted []keyspan.Span, lowest []pebble.SSTableInfo) (ranges []keyspan.Span, total uint64) {
	limit := uint64(compactAtOnce)
	if free := r.space.free.Load(); free > 0 || r.space.full.Load() {
		limit = min(limit, free/roomShare)
	}
	wanted = keyspan.Merge(wanted)
	var size uint64 // of the tables in the last range
	for i, joins := 0, false; i < max(len(lowest), 1); i++ {
		area, tableBytes := areaOf(lowest, i)
		part := hullWithin(wanted, area)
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

// areaOf returns the keys from a table of a level up to the next one, and the table's size. The areas cover all keys.
func areaOf(level []pebble.SSTableInfo, i int) (area keyspan.Span, size uint64) {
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

// hullWithin returns the smallest span that covers what the sorted spans have of an area.
func hullWithin(spans []keyspan.Span, area keyspan.Span) (hull keyspan.Span) {
	for _, s := range spans {
		switch part := s.Within(area); {
		case part.Empty():
		case hull.Empty():
			hull = part
		default:
			hull.To = part.To
		}
	}
	return hull
}

func (r *reclaimer) finishSweep(cramped bool) {
	if cramped {
		r.sweepIn(0)
	} else {
		r.garbage.Store(0)
	}
}

// takeSweep returns the wait until the next look at the tombstones. If the look is due, it returns 0, but only once.
func (r *reclaimer) takeSweep() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sweepAt.IsZero() {
		return never
	}
	wait := max(time.Until(r.sweepAt), 0)
	if wait == 0 {
		r.sweepAt = time.Time{}
	}
	return wait
}

// sweepIn schedules a look at the tombstones, unless a flush has done so.
func (r *reclaimer) sweepIn(wait time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sweepAt.IsZero() {
		r.sweepAt = time.Now().Add(wait)
	}
}

// waste is what listings have spent on tombstones and overwritten values since the last compaction for them.
type waste struct {
	steps  int
	needed int            // steps that pay for the compaction; 0: not known yet
	most   int            // steps of a single listing
	ranges []keyspan.Span // of that listing
}

// noteWaste says that a listing has wasted steps in these ranges.
func (r *reclaimer) noteWaste(steps int, ranges []keyspan.Span) {
	if steps == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waste.steps += steps
	if steps >= r.waste.most {
		r.waste.most, r.waste.ranges = steps, ranges
	}
	if r.waste.steps >= max(r.waste.needed, wasteOfSweep) {
		r.wake()
	}
}

// planWaste returns the ranges of the most wasteful listing, once listings have wasted enough.
func (r *reclaimer) planWaste(c *chore) (ranges []keyspan.Span, wait time.Duration, err error) {
	r.mu.Lock()
	w := r.waste
	r.mu.Unlock()
	if w.steps < max(w.needed, wasteOfSweep) {
		return nil, never, nil
	}
	if rest := c.rest(sweepRest); rest > 0 {
		return nil, rest, nil
	}
	levels, err := r.db.SSTables()
	if err != nil {
		return nil, never, err
	}
	ranges, rewritten := r.divide(slices.DeleteFunc(slices.Clone(w.ranges), keyspan.Span.Empty), levels[lowestLevel])
	if needed := int(rewritten / bytesOfStep); w.steps < needed {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.waste.needed = needed
		return nil, never, nil
	}
	if len(ranges) == 0 {
		r.finishWaste(false)
	}
	return ranges, never, nil
}

// finishWaste forgets the waste. If garbage is left, the next listings report it again.
func (r *reclaimer) finishWaste(bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waste = waste{}
}
