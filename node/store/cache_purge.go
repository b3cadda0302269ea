package store

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/ring"
)

const (
	// A purge passes over the whole cache, however little it frees. So it waits for purgeDelay divided by the part of
	// the cache that it would free: half of the cache goes after 2 s, and the handovers of a join share a few passes.
	purgeDelay, maxPurgeDelay = time.Second, time.Minute
	keysPerPurgeTurn          = 64 // reading the clock costs as much as a key
)

// cachePurger removes the values of partitions whose reads have gone to another node. The cache prefers values that
// were read often, so it would keep these for minutes, and turn away those that the node still serves.
type cachePurger struct {
	worker
	values *valueCache
	staged *stagingBuffer
	warmer *cacheWarmer
	pacer  *pacer.Pacer
	due    [ring.MaxPartitions]atomic.Bool
}

// Uncache implements Store.
func (c *cachePurger) Uncache(id ring.PartitionID) {
	c.staged.stopServingReads(id)
	c.warmer.due[id].Store(false)
	if c.values.everCached[id].Load() {
		c.due[id].Store(true)
		c.wake()
	}
}

// delay returns how long after the first call of Uncache the next pass begins.
func (c *cachePurger) delay() time.Duration {
	var due, cached int64
	for id := range c.due {
		if c.values.everCached[id].Load() {
			cached++
		}
		if c.due[id].Load() {
			due++
		}
	}
	return min(purgeDelay*time.Duration(cached)/time.Duration(max(due, 1)), maxPurgeDelay)
}

func (c *cachePurger) loop(ctx context.Context) error {
	var firstDueAt time.Time // zero: no partition is due
	var timeout <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.wakeCh:
			if firstDueAt.IsZero() {
				firstDueAt = time.Now()
			}
			timeout = time.After(time.Until(firstDueAt.Add(c.delay())))
		case <-timeout:
			firstDueAt = time.Time{}
			c.purge(ctx)
		}
	}
}

// purge passes over the whole cache, for all partitions that are due.
func (c *cachePurger) purge(ctx context.Context) {
	var purged [ring.MaxPartitions]bool
	for id := range purged {
		purged[id] = c.due[id].Swap(false)
	}
	work, keys := c.pacer.NewWorker(pacer.CachePurge, c.pacer.UrgentIfIdle), 0
	for key := range c.values.cache.Keys() {
		if purged[key.generationID>>32] {
			c.values.cache.Invalidate(key)
		}
		keys++
		if keys%keysPerPurgeTurn != 0 {
			continue
		}
		work.Pause(ctx)
		if ctx.Err() != nil {
			break
		}
	}
	c.warmer.restartCounts()
}
