package store

import (
	"context"
	"sync/atomic"

	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/ring"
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

// loop passes over the whole cache, for all partitions that have become due during the previous pass.
func (c *cachePurger) loop(ctx context.Context) error {
	var purged [ring.MaxPartitions]bool
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.wakeCh:
		}
		for id := range purged {
			purged[id] = c.due[id].Swap(false)
		}
		work := c.pacer.NewWorker(pacer.CachePurge, c.pacer.UrgentIfIdle)
		for key := range c.values.cache.Keys() {
			if purged[key.generationID>>32] {
				c.values.cache.Invalidate(key)
			}
			work.Pause(ctx)
			if ctx.Err() != nil {
				break
			}
		}
		c.warmer.restartCounts()
	}
}
