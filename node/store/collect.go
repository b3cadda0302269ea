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

// collector frees the space of separated values that were overwritten or deleted. Writes do not look for the values
// that they replace, so a round finds them:
//
//  1. A census reads all pointers and counts the live bytes of each sealed file (census.go).
//  2. Files without live bytes are retired.
//  3. If the other files take too much space, the emptiest are rewritten (rewrite.go) and retired.
//
// To retire files, the collector deletes their V records and flushes Pebble. So whatever has replaced their pointers is
// durable before the files are removed.
//
// A round follows a flush or a new file. After it, the collector rests for many times as long as the census took.
type collector struct {
	store   pointerStore
	log     *wal.Log
	options *Options
	files   *valueFiles
	sizes   *valueSizes
	space   *space
	ballast *ballast
	damage  *damage
	pacer   *pacer.Pacer

	running sync.Mutex   // held during a round; taken before all other locks
	worker               // due: pointers may have changed
	sawFull atomic.Bool  // the disk was full at the last look
	sawLow  atomic.Bool  // the same for low
	garbage atomic.Int64 // dead bytes in the files that the last round has left
	behind  atomic.Bool  // see noteGarbage

	// Guarded by running; see tightBelow.
	live     int64  // bytes of all separated values, by the last census
	mostLive int64  // since lowMark was set
	lowMark  uint64 // a file number; 0: the disk is not low
}

// pointerStore is the collector's only access to Pebble and to the store's locks (pointer_store.go).
type pointerStore interface {
	readPointers(from []byte, visit func(dataKey, record []byte, at pointer)) (next []byte, err error)
	swapPointers(swaps []swap, files []uint64) error
	unmarkFiles(files []*valueFile) error
	discardValueFile(file *valueFile) error
	unlessConfined(err error) error
}

const (
	// spaceTarget is the size of the value files, as a multiple of what a rewrite would leave of them. If keys are
	// overwritten at random, the collector then writes about 1.1 bytes for each new one.
	spaceTarget = 1.35
	// A file is rewritten in any case if no more than this share of it is needed, because that is cheap.
	sparseShare = 1.0 / 8
	// On a low disk, a file is rewritten if no more than this share of it is needed. So few deletes free space too.
	tightShare = 0.95
	// The values have shrunk if they have lost one in so many bytes.
	shrunkShare = 50
	// If a round rewrites anything, it also merges the files below this share of a segment.
	smallShare = 1.0 / 16
	// rewriteSegments limits a round, because its files are freed only at its end. In a large store, the limit is an
	// eighth of all value files.
	rewriteSegments = 64
	// rewriteMargin is the part of a segment that a round leaves free for Pebble's flush of the new pointers.
	rewriteMargin = 8

	// The rest after a round, as a multiple of the census's work. It is short if space is scarce, if the round has left
	// files to rewrite, or if the values have grown by an eighth.
	longRest  = 30
	shortRest = 10
	// roundsPerReclaim sets the least time between rounds, as a part of Options.ReclaimAfter.
	roundsPerReclaim = 12
	// collectAgain is how often the collector looks at the free space while it rests, and at files that views hold.
	collectAgain = time.Second
)

func (c *collector) loop(ctx context.Context) error {
	var ended time.Time
	var worked time.Duration
	var more bool
	for due, held := false, false; ; {
		var again <-chan time.Time
		if due || held {
			again = time.After(collectAgain)
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.log.Failed():
			return c.log.Err()
		case <-c.due:
			count, _ := c.files.usage()
			due = count > 0
		case <-again:
		}
		var err error
		if due && time.Since(ended) >= c.rest(worked, more) {
			worked, more, err = c.collect(ctx)
			if err := c.store.unlessConfined(err); err != nil { // a repair wakes the collector again
				return err
			}
			ended, due = time.Now(), more
		}
		if held, err = c.removeRetired(); err != nil {
			return err
		}
	}
}

// rest returns the time between two rounds. worked is the work of the last census.
func (c *collector) rest(worked time.Duration, more bool) time.Duration {
	least := c.options.ReclaimAfter / roundsPerReclaim
	_, bytes := c.files.usage()
	switch {
	case more && c.behind.Load() && !c.space.low():
		return 0
	case c.space.scarce():
		return max(min(least, collectAgain), shortRest*worked)
	case more || c.sizes.growth() > bytes/8:
		return max(least, shortRest*worked)
	}
	return max(least, longRest*worked)
}

// collect does one round. It returns the work of the census, and whether there is more to rewrite.
func (c *collector) collect(ctx context.Context) (worked time.Duration, more bool, err error) {
	c.running.Lock()
	defer c.running.Unlock()
	uses, worked, err := c.census(ctx)
	if err != nil {
		return 0, false, err
	}
	var dead []*valueFile
	uses = slices.DeleteFunc(uses, func(u *fileUse) bool {
		if u.live == 0 {
			dead = append(dead, u.file)
		}
		return u.live == 0
	})
	if err := c.retire(dead); err != nil {
		return 0, false, err
	}
	c.noteGarbage(uses)
	budget := c.rewriteBudget() // asks for the free space, which tightBelow needs too
	tight := c.tightBelow()
	victims, more := pickVictims(uses, c.options.SegmentBytes, budget, tight)
	if len(victims) == 0 && more && c.space.full.Load() && c.ballast.release() {
		victims, more = pickVictims(uses, c.options.SegmentBytes, c.rewriteBudget(), tight)
	}
	if len(victims) == 0 {
		if more {
			c.options.Logger.Warn("deleted values keep their space, because the disk has no room to rewrite a value file: free some space",
				"needed_bytes", uses[0].needed()+c.options.SegmentBytes/rewriteMargin, "free_bytes", c.space.free.Load())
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
	c.noteGarbage(slices.DeleteFunc(uses, func(u *fileUse) bool { return slices.Contains(victims, u.file) }))
	return worked, more, c.retire(victims)
}

// noteGarbage records the dead bytes of these files. The collector is behind if they exceed the live bytes by more than
// a round can rewrite. It then neither pauses nor rests.
func (c *collector) noteGarbage(uses []*fileUse) {
	var dead int64
	for _, u := range uses {
		dead += max(u.file.size-u.live, 0)
	}
	c.garbage.Store(dead)
	c.behind.Store(dead > c.live+rewriteSegments*c.options.SegmentBytes)
}

// tightBelow returns the file number below which tightShare applies. On a full disk, it applies to all files.
//
// Such a rewrite may write 19 bytes to free one, which a disk that stays low cannot afford for every overwritten value. There it
// applies only to the files that existed when the disk became low, or when the values last shrank. So each such event costs at
// most one rewrite of the values.
func (c *collector) tightBelow() uint64 {
	switch {
	case c.space.full.Load():
		return math.MaxUint64
	case !c.space.low():
		c.lowMark = 0
	case c.lowMark == 0 || c.live < c.mostLive-c.mostLive/shrunkShare:
		c.lowMark, c.mostLive = c.log.NextNumber(), c.live
	default:
		c.mostLive = max(c.mostLive, c.live)
	}
	return c.lowMark
}

// rewriteBudget returns how many bytes a round may write: a quarter of the free space, or as much as one file needs.
func (c *collector) rewriteBudget() int64 {
	_, bytes := c.files.usage()
	budget := max(rewriteSegments*c.options.SegmentBytes, bytes/8)
	c.space.ask()
	if free := c.space.free.Load(); free > 0 || c.space.full.Load() {
		segment := c.options.SegmentBytes
		budget = min(budget, max(int64(free/4), min(segment, int64(free)-segment/rewriteMargin)))
	}
	return budget
}

// pickVictims returns the files to rewrite, which need at most budget bytes. more means that the budget has left some
// out.
func pickVictims(uses []*fileUse, segmentBytes, budget int64, tightBelow uint64) (victims []*valueFile, more bool) {
	slices.SortFunc(uses, func(a, b *fileUse) int { return cmp.Compare(a.share(), b.share()) })
	var size, needed int64
	for _, u := range uses {
		size, needed = size+u.file.size, needed+u.needed()
	}
	for _, u := range uses {
		wanted := float64(size) > spaceTarget*float64(needed) || u.share() <= sparseShare || u.file.number < tightBelow && u.share() <= tightShare
		small := len(victims) > 0 && float64(u.file.size) < smallShare*float64(segmentBytes)
		switch {
		case !wanted && !small:
		case u.needed() > budget && wanted:
			return victims, true
		case u.needed() > budget:
		default:
			victims = append(victims, u.file)
			budget -= u.needed()
			size -= u.file.size - u.needed()
		}
	}
	return victims, false
}

// retire retires files to which Pebble has no pointer, and removes those that no view holds.
func (c *collector) retire(files []*valueFile) error {
	if len(files) == 0 {
		return nil
	}
	if err := c.store.unmarkFiles(files); err != nil {
		return err
	}
	c.files.retire(files)
	_, err := c.removeRetired()
	return err
}

// removeRetired removes the retired files. held means that views or reads keep some of them.
func (c *collector) removeRetired() (held bool, err error) {
	retired := c.files.inState(fileRetired)
	for _, file := range retired {
		ok, err := c.files.forget(file)
		if ok && err == nil {
			err = c.store.discardValueFile(file)
		}
		if err != nil {
			return false, fmt.Errorf("store: remove a value file: %w", err)
		}
		held = held || !ok
	}
	if len(retired) > 0 {
		c.space.ask()
	}
	return held, nil
}
