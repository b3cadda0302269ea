package core

import (
	"container/list"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/admission"
)

// Slots shares the open connections of all doors between clients.
//
// The doors accept every connection, because only then can they tell a probe from a flood. A connection without a slot
// waits in the lobby, where it takes little memory.
type Slots struct {
	budget  *Budget
	most    int // guests
	evicted atomic.Uint64

	mu     sync.Mutex
	guests int
	groups map[group]*list.List // of guest, the oldest first
}

// Guest is a connection that asks for a slot. Only Host is required.
type Guest struct {
	Host string
	// Identify returns the connection's client. It must return soon after its context has ended.
	Identify func(context.Context) (client string, err error)
	// Quiet returns how long no data has passed in either direction.
	Quiet func() time.Duration
	// Gone is the admission.Request.Gone of the wait after Identify.
	Gone func() bool
}

type guest struct {
	evict context.CancelCauseFunc
	quiet func() time.Duration // may be nil
	since time.Time
}

// group has the guests of one client.
type group struct {
	client string
	silent bool // they have not said who they are, so client is their host
}

// NewSlots returns slots for so many open connections, and a lobby for so many more.
func NewSlots(open, waiting int) *Slots {
	return &Slots{budget: newBudget(int64(open), "connections"), most: waiting, groups: map[group]*list.List{}}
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

// Await waits in the lobby for a slot. If the lobby is full, a guest of the largest group must leave, with ErrOverload.
func (s *Slots) Await(ctx context.Context, g Guest) (_ *Slot, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	client := g.Host
	if g.Identify != nil {
		leave := s.join(group{g.Host, true}, cancel, g.Quiet)
		client, err = g.Identify(ctx)
		leave()
	}
	slot := &Slot{slots: s, caller: admission.Caller{Client: client}}
	if err == nil && ctx.Err() == nil {
		defer s.join(group{client, false}, cancel, nil)()
		slot.ticket, err = s.budget.Enter(ctx, admission.Request{Caller: slot.caller, Cost: 1, Gone: g.Gone})
	}
	if ctx.Err() != nil {
		slot.Release()
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, err
	}
	slot.taken = time.Now()
	return slot, nil
}

func (s *Slots) join(g group, evict context.CancelCauseFunc, quiet func() time.Duration) (leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guests >= s.most {
		s.evict()
	}
	if s.groups[g] == nil {
		s.groups[g] = list.New()
	}
	s.guests++
	place := s.groups[g].PushBack(guest{evict, quiet, time.Now()})
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.remove(g, place)
	}
}

// evict removes the newest guest of the largest group. Pools open spare connections, so a guest that has been silent for a
// whole turn goes first.
func (s *Slots) evict() {
	var largest group
	size := 0
	for g, guests := range s.groups {
		if g.silent && time.Since(guests.Front().Value.(guest).since) > SlotTurn {
			largest = g
			break
		}
		if guests.Len() > size {
			largest, size = g, guests.Len()
		}
	}
	place := s.groups[largest].Back()
	if largest.silent {
		place = quietest(s.groups[largest])
	}
	place.Value.(guest).evict(ErrOverload)
	s.remove(largest, place)
	s.evicted.Add(1)
}

// quietest returns the guest that has been quiet for the longest time, among the oldest few. Its age alone is not enough: a
// TLS handshake may have waited for the gateway, and be about to end.
func quietest(guests *list.List) *list.Element {
	const few = 4 // each costs a system call
	best, longest := guests.Front(), time.Duration(-1)
	for e, i := best, 0; e != nil && i < few; e, i = e.Next(), i+1 {
		if quiet := e.Value.(guest).quiet; quiet != nil {
			if d := quiet(); d > longest {
				best, longest = e, d
			}
		}
	}
	return best
}

func (s *Slots) remove(g group, place *list.Element) {
	if place.Value == nil {
		return // it was evicted
	}
	s.groups[g].Remove(place)
	place.Value = nil
	s.guests--
	if s.groups[g].Len() == 0 {
		delete(s.groups, g)
	}
}

// Stats counts the connections that wait for a slot, and those that were refused.
func (s *Slots) Stats() admission.Stats {
	stats := s.budget.Stats()
	stats.Refused += s.evicted.Load()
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
