package store

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
)

// valueCollector frees the space of separated values that were overwritten or deleted. Writes do not look for the values
// that they replace, so a round finds them:
//
//  1. A recount reads all pointers and counts the live bytes of each sealed file (gc_values_count.go).
//  2. Files without live bytes are retired.
//  3. If the other files take too much space, the emptiest are rewritten (gc_values_rewrite.go) and retired.
//
// To retire files, the collector deletes their V records and flushes Pebble. So whatever has replaced their pointers is
// durable before the files are removed.
//
// A round follows a flush or a new file. After it, the collector pauses for many times as long as the recount took.
type valueCollector struct {
	store   pointerStore
	log     *wal.Log
	options *Options
	files   *valueFiles
	sizes   *valueSizes
	space   *diskSpace
	ballast *ballast
	damage  *damageTracker
	pacer   *pacer.Pacer

	roundMu      sync.Mutex   // held during a round; taken before all other locks
	worker                    // woken when pointers may have changed
	diskWasFull  atomic.Bool  // the disk was full at the last check
	diskWasLow   atomic.Bool  // the same for low
	garbageBytes atomic.Int64 // dead bytes in the files that the last round has left
	backlogged   atomic.Bool  // see recordGarbage

	// Guarded by roundMu; see aggressiveRewriteCutoff.
	liveBytes         int64  // bytes of all separated values, by the last recount
	peakLiveBytes     int64  // the maximum since lowDiskFileNumber was set
	lowDiskFileNumber uint64 // a file number; 0: the disk is not low
}

// pointerStore is the collector's only access to Pebble and to the store's locks (gc_values_pointers.go).
type pointerStore interface {
	readPointers(from []byte, visit func(dataKey, record []byte, at valuePointer)) (next []byte, err error)
	swapPointers(swaps []pointerSwap, files []uint64) error
	deleteFileRecords(files []*valueFile) error
	discardValueFile(file *valueFile) error
	tolerateLocalDamage(err error) error
}

const (
	// targetSpaceAmplification is the size of the value files, as a multiple of what a rewrite would leave of them. If keys are
	// overwritten at random, the collector then writes about 1.1 bytes for each new one.
	targetSpaceAmplification = 1.35
	// A file is rewritten in any case if no more than this share of it is needed, because that is cheap.
	sparseLiveRatio = 1.0 / 8
	// On a low disk, a file is rewritten if no more than this share of it is needed. So few deletes free space too.
	aggressiveLiveRatio = 0.95
	// The values have shrunk if they have lost one in so many bytes.
	shrinkThresholdDivisor = 50
	// If a round rewrites anything, it also merges the files below this share of a segment.
	smallFileRatio = 1.0 / 16
	// maxRewriteSegments limits a round, because its files are freed only at its end. In a large store, the limit is an
	// eighth of all value files.
	maxRewriteSegments = 64
	// flushMarginDivisor is the part of a segment that a round leaves free for Pebble's flush of the new pointers.
	flushMarginDivisor = 8

	// The pause after a round, as a multiple of the recount's work. It is short if space is scarce, if the round has
	// left files to rewrite, or if the values have grown by an eighth.
	longPauseFactor  = 30
	shortPauseFactor = 10
	// roundsPerReclaim sets the least time between rounds, as a part of Options.ReclaimAfter.
	roundsPerReclaim = 12
	// collectorPollInterval is how often the collector checks the free space while it pauses, and the files that views
	// hold.
	collectorPollInterval = time.Second
)

func (c *valueCollector) loop(ctx context.Context) error {
	var ended time.Time
	var worked time.Duration
	var more bool
	for due, held := false, false; ; {
		var again <-chan time.Time
		if due || held {
			again = time.After(collectorPollInterval)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.log.Failed():
			return c.log.Err()
		case <-c.wakeCh:
			count, _ := c.files.usage()
			due = count > 0
		case <-again:
		}
		var err error
		if due && time.Since(ended) >= c.roundInterval(worked, more) {
			worked, more, err = c.runRound(ctx)
			if err := c.store.tolerateLocalDamage(err); err != nil { // a repair wakes the collector again
				return err
			}
			ended, due = time.Now(), more
		}
		if held, err = c.removeRetired(); err != nil {
			return err
		}
	}
}

// roundInterval returns the time between two rounds. worked is the work of the last recount.
func (c *valueCollector) roundInterval(worked time.Duration, more bool) time.Duration {
	minInterval := c.options.ReclaimAfter / roundsPerReclaim
	_, bytes := c.files.usage()
	switch {
	case more && c.backlogged.Load() && !c.space.isLow():
		return 0
	case c.space.isLowOrUnknown():
		return max(min(minInterval, collectorPollInterval), shortPauseFactor*worked)
	case more || c.sizes.growth() > bytes/8:
		return max(minInterval, shortPauseFactor*worked)
	}
	return max(minInterval, longPauseFactor*worked)
}

// runRound does one round. It returns the work of the recount, and whether there is more to rewrite.
func (c *valueCollector) runRound(ctx context.Context) (worked time.Duration, more bool, err error) {
	c.roundMu.Lock()
	defer c.roundMu.Unlock()
	uses, worked, err := c.countLiveBytes(ctx)
	if err != nil {
		return 0, false, err
	}
	var dead []*valueFile
	uses = slices.DeleteFunc(uses, func(u *fileUsage) bool {
		if u.liveBytes == 0 {
			dead = append(dead, u.file)
		}
		return u.liveBytes == 0
	})
	if err := c.retireFiles(dead); err != nil {
		return 0, false, err
	}
	c.recordGarbage(uses)
	budget := c.rewriteBudget() // asks for the free space, which aggressiveRewriteCutoff needs too
	cutoff := c.aggressiveRewriteCutoff()
	victims, more := pickVictims(uses, c.options.SegmentBytes, budget, cutoff)
	if len(victims) == 0 && more && c.space.full.Load() && c.ballast.release() {
		victims, more = pickVictims(uses, c.options.SegmentBytes, c.rewriteBudget(), cutoff)
	}
	if len(victims) == 0 {
		if more {
			c.options.Logger.Warn("deleted values keep their space, because the disk has no room to rewrite a value file: free some space",
				"needed_bytes", uses[0].bytesAfterRewrite()+c.options.SegmentBytes/flushMarginDivisor, "free_bytes", c.space.free.Load())
		}
		return worked, false, nil
	}
	err = c.rewrite(ctx, victims)
	if diskio.IsNoSpace(err) && c.log.Err() == nil {
		c.options.Logger.Warn("the disk has no space to rewrite value files, so their garbage stays for now", "error", err)
		return worked, true, nil
	}
	if err != nil {
		return 0, false, err
	}
	c.recordGarbage(slices.DeleteFunc(uses, func(u *fileUsage) bool { return slices.Contains(victims, u.file) }))
	return worked, more, c.retireFiles(victims)
}

// recordGarbage records the dead bytes of these files. The collector is backlogged if they exceed the live bytes by
// more than a round can rewrite. It then pauses neither within rounds nor between them.
func (c *valueCollector) recordGarbage(uses []*fileUsage) {
	var dead int64
	for _, u := range uses {
		dead += max(u.file.size-u.liveBytes, 0)
	}
	c.garbageBytes.Store(dead)
	c.backlogged.Store(dead > c.liveBytes+maxRewriteSegments*c.options.SegmentBytes)
}

// aggressiveRewriteCutoff returns the file number below which aggressiveLiveRatio applies. On a full disk, it applies to all files.
//
// Such a rewrite may write 19 bytes to free one, which a disk that stays low cannot afford for every overwritten value. There it
// applies only to the files that existed when the disk became low, or when the values last shrank. So each such event costs at
// most one rewrite of the values.
func (c *valueCollector) aggressiveRewriteCutoff() uint64 {
	switch {
	case c.space.full.Load():
		return math.MaxUint64
	case !c.space.isLow():
		c.lowDiskFileNumber = 0
	case c.lowDiskFileNumber == 0 || c.liveBytes < c.peakLiveBytes-c.peakLiveBytes/shrinkThresholdDivisor:
		c.lowDiskFileNumber, c.peakLiveBytes = c.log.NextFileNumber(), c.liveBytes
	default:
		c.peakLiveBytes = max(c.peakLiveBytes, c.liveBytes)
	}
	return c.lowDiskFileNumber
}

// rewriteBudget returns how many bytes a round may write: a quarter of the free space, or as much as one file needs.
func (c *valueCollector) rewriteBudget() int64 {
	_, bytes := c.files.usage()
	budget := max(maxRewriteSegments*c.options.SegmentBytes, bytes/8)
	c.space.refresh()
	if free := c.space.free.Load(); free > 0 || c.space.full.Load() {
		segment := c.options.SegmentBytes
		budget = min(budget, max(int64(free/4), min(segment, int64(free)-segment/flushMarginDivisor)))
	}
	return budget
}

// pickVictims returns the files to rewrite, which need at most budget bytes. more means that the budget has left some
// out.
func pickVictims(uses []*fileUsage, segmentBytes, budget int64, aggressiveCutoff uint64) (victims []*valueFile, more bool) {
	slices.SortFunc(uses, func(a, b *fileUsage) int { return cmp.Compare(a.liveRatio(), b.liveRatio()) })
	var size, needed int64
	for _, u := range uses {
		size, needed = size+u.file.size, needed+u.bytesAfterRewrite()
	}
	for _, u := range uses {
		wanted := float64(size) > targetSpaceAmplification*float64(needed) || u.liveRatio() <= sparseLiveRatio || u.file.number < aggressiveCutoff && u.liveRatio() <= aggressiveLiveRatio
		small := len(victims) > 0 && float64(u.file.size) < smallFileRatio*float64(segmentBytes)
		switch {
		case !wanted && !small:
		case u.bytesAfterRewrite() > budget && wanted:
			return victims, true
		case u.bytesAfterRewrite() > budget:
		default:
			victims = append(victims, u.file)
			budget -= u.bytesAfterRewrite()
			size -= u.file.size - u.bytesAfterRewrite()
		}
	}
	return victims, false
}

// retireFiles retires files to which Pebble has no pointer, and removes those that no view holds.
func (c *valueCollector) retireFiles(files []*valueFile) error {
	if len(files) == 0 {
		return nil
	}
	if err := c.store.deleteFileRecords(files); err != nil {
		return err
	}
	c.files.retire(files)
	_, err := c.removeRetired()
	return err
}

// removeRetired removes the retired files. held means that views or reads keep some of them.
func (c *valueCollector) removeRetired() (held bool, err error) {
	retired := c.files.inState(fileRetired)
	for _, file := range retired {
		ok, err := c.files.tryUnregister(file)
		if ok && err == nil {
			err = c.store.discardValueFile(file)
		}
		if err != nil {
			return false, fmt.Errorf("store: remove a value file: %w", err)
		}
		held = held || !ok
	}
	if len(retired) > 0 {
		c.space.refresh()
	}
	return held, nil
}
