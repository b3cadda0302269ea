package core

import (
	"container/list"
	"net"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/admission"
)

// Slots shares the open connections of all doors between clients.
//
// The doors accept every connection, because only then can they tell a probe from a flood. A connection without a slot
// waits in the lobby, where it takes little memory.
type Slots struct {
	budget *Budget
	lobby  lobby
}

// NewSlots returns slots for so many open connections, and a lobby for so many more.
func NewSlots(open, waiting int) *Slots {
	return &Slots{
		budget: newBudget(int64(open), "connections"),
		lobby:  lobby{most: waiting, left: make(chan struct{}, 1), groups: map[group]*list.List{}},
	}
}

// Slot is the place of one connection. It is safe for concurrent use.
type Slot struct {
	slots *Slots
	taken time.Time

	mu     sync.Mutex
	caller admission.Caller
	ticket admission.Ticket
}

// Try returns a slot while slots are plentiful, and otherwise nil. The last quarter is for connections whose client is known.
func (s *Slots) Try(client string) *Slot {
	slot := &Slot{slots: s, taken: time.Now(), caller: admission.Caller{Client: client}}
	if s.budget.Used()*4 >= s.budget.Limit()*3 || !s.budget.Resize(&slot.ticket, slot.caller, 1, false) {
		return nil
	}
	return slot
}

// Stats counts the connections that wait for a slot, and those that were refused.
func (s *Slots) Stats() admission.Stats {
	stats := s.budget.Stats()
	stats.Refused += s.lobby.evicted.Load()
	return stats
}

// Rename counts the slot for another client.
func (s *Slot) Rename(client string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if client == s.caller.Client || s.ticket.Cost() == 0 {
		return
	}
	old := s.ticket
	s.caller.Client, s.ticket = client, admission.Ticket{}
	s.slots.budget.Resize(&s.ticket, s.caller, 1, true)
	old.Skip()
}

// SlotTurn is how long a connection keeps its slot while others wait. A shorter turn would cost more TLS handshakes.
const SlotTurn = time.Second

// Wanted reports whether the connection should end, because others wait and its client holds many slots.
func (s *Slot) Wanted() bool {
	if s.slots.budget.Stats().Waiting == 0 || time.Since(s.taken) < SlotTurn {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	share, queued := s.slots.budget.Share(s.caller)
	return queued > 0 || share >= 0.5
}

// Release frees the slot. Further calls do nothing.
func (s *Slot) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticket.Skip() // the end of a connection says nothing about its wait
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
