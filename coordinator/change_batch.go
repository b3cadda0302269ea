package coordinator

import (
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// changeBatcher combines the changes of several callers into one log entry.
type changeBatcher struct {
	mu        sync.Mutex
	openBatch *changeBatch // accepts more changes; nil: there is none
	lastFlush time.Time
}

type changeBatch struct {
	changes []*kringv1.ChangePartitionCommand
	done    chan struct{} // closed when result and err are set
	result  state.Result
	err     error
}

// addChanges adds changes to the open batch, where they start at index from. The first caller must decide the batch.
func (c *changeBatcher) addChanges(changes []*kringv1.ChangePartitionCommand) (b *changeBatch, from int, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.openBatch == nil || len(c.openBatch.changes)+len(changes) > ring.MaxPartitions {
		c.openBatch, first = &changeBatch{done: make(chan struct{})}, true
	}
	b, from = c.openBatch, len(c.openBatch.changes)
	b.changes = append(b.changes, changes...)
	return b, from, first
}

// flushDelay returns how long the next decision has to wait. interval is the minimum time between two decisions.
func (c *changeBatcher) flushDelay(interval time.Duration, now time.Time) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastFlush.Add(interval).Sub(now)
}

// sealBatch closes b, so that it accepts no more changes.
func (c *changeBatcher) sealBatch(b *changeBatch, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastFlush = now
	if c.openBatch == b {
		c.openBatch = nil
	}
}

// proposeChangesBatched is proposeChanges for changes that can wait. It decides them together with those of other
// callers.
func (c *Coordinator) proposeChangesBatched(changes []*kringv1.ChangePartitionCommand) (state.Result, error) {
	b, from, first := c.changeBatcher.addChanges(changes)
	if first {
		select {
		case <-time.After(c.changeBatcher.flushDelay(c.moves.GatherFor(), time.Now())):
		case <-c.stopping:
		}
		c.changeBatcher.sealBatch(b, time.Now())
		b.result, b.err = c.proposeChanges(sourcePrimary, b.changes)
		close(b.done)
	}
	<-b.done
	r := b.result
	if b.err == nil {
		r.Changes = r.Changes[from : from+len(changes)]
	}
	return r, b.err
}
