package coordinator

import (
	"sync"
	"time"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// gatherer combines the changes of several callers into one log entry.
type gatherer struct {
	mu      sync.Mutex
	open    *gathering // accepts more changes; nil: there is none
	decided time.Time  // when the last gathering was decided
}

type gathering struct {
	changes []*kringv1.ChangePartitionCommand
	done    chan struct{} // closed when result and err are set
	result  state.Result
	err     error
}

// join adds changes to the open gathering, where they start at index from. The first caller must decide the gathering.
func (g *gatherer) join(changes []*kringv1.ChangePartitionCommand) (b *gathering, from int, first bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open == nil || len(g.open.changes)+len(changes) > ring.MaxPartitions {
		g.open, first = &gathering{done: make(chan struct{})}, true
	}
	b, from = g.open, len(g.open.changes)
	b.changes = append(b.changes, changes...)
	return b, from, first
}

// due returns how long the next decision has to wait. apart is the least time between two decisions.
func (g *gatherer) due(apart time.Duration, now time.Time) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.decided.Add(apart).Sub(now)
}

// shut closes b, so that it accepts no more changes.
func (g *gatherer) shut(b *gathering, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.decided = now
	if g.open == b {
		g.open = nil
	}
}

// decideSoon is decide for changes that can wait. It decides them together with those of other callers.
func (c *Coordinator) decideSoon(changes []*kringv1.ChangePartitionCommand) (state.Result, error) {
	b, from, first := c.gatherer.join(changes)
	if first {
		select {
		case <-time.After(c.gatherer.due(c.moves.GatherFor(), time.Now())):
		case <-c.stopping:
		}
		c.gatherer.shut(b, time.Now())
		b.result, b.err = c.decide(byPrimary, b.changes)
		close(b.done)
	}
	<-b.done
	r := b.result
	if b.err == nil {
		r.Changes = r.Changes[from : from+len(changes)]
	}
	return r, b.err
}
