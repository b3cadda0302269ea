package core

import (
	"container/list"
	"net"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/admission"
)

// The tuned factors of connections. Only TestAblations changes them.
var (
	// SlotTurn is how long a connection keeps its slot while others wait, because each new connection costs a handshake.
	SlotTurn = time.Second
	// This share of the slots needs no header, and the rest stays for other clients behind a flood's proxy.
	unnamedShare = 0.75
	// This part of an equal share is safe from turns, so that a modest client keeps its connections.
	wantedShare = 0.5
	// How long a full accept queue waits for a header, which may be that of a probe.
	minIdleBeforeEviction = 250 * time.Millisecond
)

// Slots shares the open connections of all frontends between clients.
//
// The frontends accept every connection, because only then can they tell a probe from a flood. A connection without a
// slot waits in the accept queue, where it takes little memory.
type Slots struct {
	budget      *Budget
	acceptQueue acceptQueue
}

// NewSlots returns slots for so many open connections, and an accept queue for so many more.
func NewSlots(open, waiting int) *Slots {
	return &Slots{
		budget:      newBudget(int64(open), "connections"),
		acceptQueue: acceptQueue{capacity: waiting, spaceFreed: make(chan struct{}, 1), groups: map[pendingGroup]*list.List{}},
	}
}

// Slot is the place of one connection. It is safe for concurrent use.
type Slot struct {
	slots      *Slots
	acquiredAt time.Time

	mu     sync.Mutex
	caller admission.Caller
	ticket admission.Ticket
}

// TryAcquire returns a slot while slots are plentiful, and otherwise nil.
func (s *Slots) TryAcquire(client string) *Slot {
	slot := &Slot{slots: s, acquiredAt: time.Now(), caller: admission.Caller{Client: client}}
	if float64(s.budget.Used()) >= unnamedShare*float64(s.budget.Limit()) || !s.budget.Resize(&slot.ticket, slot.caller, 1, false) {
		return nil
	}
	return slot
}

// Stats counts the connections that wait for a slot, and those that were refused.
func (s *Slots) Stats() admission.Stats {
	stats := s.budget.Stats()
	stats.Refused += s.acceptQueue.evictions.Load()
	return stats
}

// SetClient counts the slot for another client.
func (s *Slot) SetClient(client string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if client == s.caller.Client || s.ticket.Cost() == 0 {
		return
	}
	old := s.ticket
	s.caller.Client, s.ticket = client, admission.Ticket{}
	s.slots.budget.Resize(&s.ticket, s.caller, 1, true)
	old.ReleaseUnmeasured()
}

// ShouldYield reports whether the connection should end, because others wait and its client holds many slots.
func (s *Slot) ShouldYield() bool {
	if s.slots.budget.Stats().Waiting == 0 || time.Since(s.acquiredAt) < SlotTurn {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	share, queued := s.slots.budget.Share(s.caller)
	return queued > 0 || share >= wantedShare
}

// Release frees the slot. Further calls do nothing.
func (s *Slot) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticket.ReleaseUnmeasured() // the end of a connection says nothing about its wait
}

// Renewable is implemented by connections that can become outdated, because their certificate has been replaced. The
// gateway ends such a connection after its next answer.
type Renewable interface {
	net.Conn
	// Outdated reports whether the client should open another connection.
	Outdated() bool
	// SetIdle says whether the connection waits for its next request. It may then end at any time.
	SetIdle(idle bool)
}
