package client

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/ring"
)

// retrySlots bounds the requests that the client retries until their deadline. Without a bound, requests to one dead node
// would pile up. They would take all of the caller's own request slots, and the healthy partitions would starve.
//
// A request holds its slot from its first pause until it ends, not only during pauses. Otherwise, when slots are
// scarce, older requests would lose theirs to new ones at every attempt. Then no request would survive the restart of a
// node.
type retrySlots struct {
	maxSlots     int
	refusedCount atomic.Uint64

	mu         sync.Mutex
	usedSlots  int
	usedByNode map[ring.NodeID]int       // slots held, by the node that refused first; no zeros
	inUseSince map[ring.NodeID]time.Time // when the node's slots were last unused; it has the keys of usedByNode
}

// failoverGracePeriod covers the failover of a node that has become silent.
const failoverGracePeriod = 4 * time.Second

func newRetrySlots(maxSlots int) *retrySlots {
	return &retrySlots{maxSlots: maxSlots, usedByNode: map[ring.NodeID]int{}, inUseSince: map[ring.NodeID]time.Time{}}
}

// tryAcquire takes a slot for a request that node refused, and reports whether there was one. Requests to one node get half
// of the slots. So a node that is down for long leaves some for a node that only restarts.
//
// A gateway bounds its admitted requests, and shares them between its clients. During a failover, each of those gets a slot.
// Otherwise, a flood would take the slots of all other clients.
func (s *retrySlots) tryAcquire(node ring.NodeID, admitted bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	since, known := s.inUseSince[node]
	if !known {
		since = time.Now()
	}
	if full := s.usedSlots >= s.maxSlots || s.usedByNode[node] >= (s.maxSlots+1)/2; full && (!admitted || time.Since(since) > failoverGracePeriod) {
		s.refusedCount.Add(1)
		return false
	}
	s.inUseSince[node] = since
	s.usedSlots++
	s.usedByNode[node]++
	return true
}

func (s *retrySlots) release(node ring.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.usedSlots--
	s.usedByNode[node]--
	if s.usedByNode[node] == 0 {
		delete(s.usedByNode, node)
		delete(s.inUseSince, node)
	}
}

func (s *retrySlots) inUse() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.usedSlots
}

// sharedRetrySlot is one slot for all calls of a read of several partitions. Otherwise a few such reads would take all slots.
type sharedRetrySlot struct {
	slots *retrySlots

	mu   sync.Mutex
	held bool
	node ring.NodeID
}

// tryAcquire is retrySlots.tryAcquire, unless an earlier call has taken the slot.
func (s *sharedRetrySlot) tryAcquire(node ring.NodeID, admitted bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.held {
		s.held, s.node = s.slots.tryAcquire(node, admitted), node
	}
	return s.held
}

// release returns the slot after all calls have ended.
func (s *sharedRetrySlot) release() {
	if s.held {
		s.slots.release(s.node)
	}
}
