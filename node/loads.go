package node

import (
	"context"
	"sync"

	"github.com/kringdb/kring/node/replica"
)

// loadWorkers is how many reads of the protocol wait for the disk at the same time.
const loadWorkers = 32

// loadQueue holds the reads that the protocol has asked for. The protocol bounds their number.
type loadQueue struct {
	mu      sync.Mutex
	waiting []*replica.Load
	newest  bool          // the next worker takes the newest load
	due     chan struct{} // capacity 1: a load waits
}

func (q *loadQueue) add(loads []*replica.Load) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, loads...)
	wake(q.due)
}

// take returns a load, or nil. It takes the oldest and the newest in turns. So a small request does not wait behind the
// thousands of keys of one transaction, and that transaction does not starve.
func (q *loadQueue) take() (l *replica.Load) {
	q.mu.Lock()
	defer q.mu.Unlock()
	last := len(q.waiting) - 1
	switch {
	case last < 0:
		return nil
	case q.newest:
		l, q.waiting[last] = q.waiting[last], nil
		q.waiting = q.waiting[:last]
	default:
		l, q.waiting[0] = q.waiting[0], nil
		q.waiting = q.waiting[1:]
	}
	q.newest = !q.newest
	if last > 0 {
		wake(q.due)
	}
	return l
}

// startLoads passes the protocol's new loads to the workers. mu must be held.
func (e *engine) startLoads() {
	if out := &e.core.Out; len(out.Loads) > 0 {
		e.loads.add(out.Loads)
		clear(out.Loads)
		out.Loads = out.Loads[:0]
	}
}

// loadLoop runs the protocol's reads outside the engine's lock, until ctx ends.
func (e *engine) loadLoop(ctx context.Context) {
	var workers sync.WaitGroup
	for range loadWorkers {
		workers.Go(func() {
			for ctx.Err() == nil {
				if l := e.loads.take(); l != nil {
					l.Run(e.reader)
					e.step(l)
					continue
				}
				select {
				case <-ctx.Done():
				case <-e.loads.due:
				}
			}
		})
	}
	workers.Wait()
}
