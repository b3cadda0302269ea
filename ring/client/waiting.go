package client

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/ring"
)

// waiting bounds the requests that the client retries until their deadline. Without a bound, requests to one dead node
// would pile up. They would take all of the caller's own request slots, and the healthy partitions would starve.
//
// A request holds its slot from its first pause until it ends, not only during pauses. Otherwise, when slots are
// scarce, older requests would lose theirs to new ones at every attempt. Then no request would survive the restart of a
// node.
type waiting struct {
	most    int // slots in all
	refused atomic.Uint64

	mu    sync.Mutex
	held  int
	nodes map[ring.NodeID]int       // slots held, by the node that refused first; no zeros
	since map[ring.NodeID]time.Time // when the node's slots were last unused; it has the keys of nodes
}

// failoverTime covers the failover of a node that has become silent.
const failoverTime = 4 * time.Second

func newWaiting(most int) *waiting {
	return &waiting{most: most, nodes: map[ring.NodeID]int{}, since: map[ring.NodeID]time.Time{}}
}

// enter takes a slot for a request that node refused, and reports whether there was one. Requests to one node get half
// of the slots. So a node that is down for long leaves some for a node that only restarts.
//
// A gateway bounds its admitted requests, and shares them between its clients. During a failover, each of those gets a slot.
// Otherwise, a flood would take the slots of all other clients.
func (w *waiting) enter(node ring.NodeID, admitted bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	since, known := w.since[node]
	if !known {
		since = time.Now()
	}
	if full := w.held >= w.most || w.nodes[node] >= (w.most+1)/2; full && (!admitted || time.Since(since) > failoverTime) {
		w.refused.Add(1)
		return false
	}
	w.since[node] = since
	w.held++
	w.nodes[node]++
	return true
}

// leave returns a slot.
func (w *waiting) leave(node ring.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held--
	w.nodes[node]--
	if w.nodes[node] == 0 {
		delete(w.nodes, node)
		delete(w.since, node)
	}
}

// now returns how many slots are held.
func (w *waiting) now() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.held
}

// sharedSlot is one slot for all calls of a read of several partitions. Otherwise a few such reads would take all slots.
type sharedSlot struct {
	waiting *waiting

	mu   sync.Mutex
	held bool
	node ring.NodeID
}

// enter is waiting.enter, unless an earlier call has taken the slot.
func (s *sharedSlot) enter(node ring.NodeID, admitted bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.held {
		s.held, s.node = s.waiting.enter(node, admitted), node
	}
	return s.held
}

// leave returns the slot after all calls have ended.
func (s *sharedSlot) leave() {
	if s.held {
		s.waiting.leave(s.node)
	}
}
