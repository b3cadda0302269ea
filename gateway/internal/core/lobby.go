package core

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/admission"
)

// lobby has the connections without a slot.
type lobby struct {
	most    int
	left    chan struct{} // a guest has left
	evicted atomic.Uint64

	mu     sync.Mutex
	guests int
	groups map[group]*list.List // of *Guest, in the order of seen
}

// group has the guests of one client.
type group struct {
	client string
	state  guestState
}

type guestState uint8

const (
	silent  guestState = iota // it has not said who it is, so its client is its host
	refused                   // its client floods, and it may send another request
	queued                    // it waits for a slot
)

// Guest is a connection in the lobby.
type Guest struct {
	slots *Slots
	quiet func() time.Duration
	ctx   context.Context
	end   context.CancelCauseFunc

	// The lock of the lobby guards these.
	group group
	place *list.Element // nil: it has left
	seen  time.Time     // when it joined its group, or was last found not to be quiet
}

// Join puts a connection into the lobby. If the lobby is full, Join evicts a guest, or waits until it may. After success, the
// caller must call Await or Leave.
//
// quiet returns how long the gateway has waited for the connection's client. If it is nil, the client is the host.
func (s *Slots) Join(ctx context.Context, host string, quiet func() time.Duration) (*Guest, error) {
	g := &Guest{slots: s, quiet: quiet}
	g.ctx, g.end = context.WithCancelCause(ctx)
	to := group{host, silent}
	if quiet == nil {
		to.state = queued
	}
	for !s.lobby.admit(g, to) {
		select {
		case <-s.lobby.left:
		case <-time.After(leastQuiet): // no event shows that a guest has become quiet
		case <-ctx.Done():
			g.end(nil)
			return nil, context.Cause(ctx)
		}
	}
	return g, nil
}

func (l *lobby) admit(g *Guest, to group) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.guests >= l.most {
		victim := l.victim()
		if victim == nil {
			return false
		}
		victim.end(ErrOverload)
		l.remove(victim)
		l.evicted.Add(1)
	}
	l.add(g, to)
	return true
}

// victim returns a guest of the largest group, or nil. Pools open spare connections, so a guest that has been quiet for a
// whole turn goes first. A silent guest may be a probe, so it stays unless it is quiet.
func (l *lobby) victim() *Guest {
	var largest group
	size := 0
	for name, guests := range l.groups {
		if name.state != queued {
			if spare := quietFor(guests, SlotTurn); spare != nil {
				return spare
			}
		}
		if guests.Len() > size {
			largest, size = name, guests.Len()
		}
	}
	if largest.state == silent {
		return quietFor(l.groups[largest], leastQuiet)
	}
	return l.groups[largest].Back().Value.(*Guest)
}

// quietFor returns a guest that has been quiet for so long, or nil. Each look costs a system call, so it looks at a guest only
// once within that time.
func quietFor(guests *list.List, least time.Duration) *Guest {
	for now := time.Now(); ; guests.MoveToBack(guests.Front()) {
		g := guests.Front().Value.(*Guest)
		if now.Sub(g.seen) < least {
			return nil
		}
		if g.quiet() >= least {
			return g
		}
		g.seen = now
	}
}

func (l *lobby) add(g *Guest, to group) {
	if l.groups[to] == nil {
		l.groups[to] = list.New()
	}
	l.guests++
	g.group, g.place, g.seen = to, l.groups[to].PushBack(g), time.Now()
}

// remove reports whether the guest was in the lobby.
func (l *lobby) remove(g *Guest) bool {
	if g.place == nil {
		return false
	}
	guests := l.groups[g.group]
	guests.Remove(g.place)
	if guests.Len() == 0 {
		delete(l.groups, g.group)
	}
	g.place = nil
	l.guests--
	return true
}

func (g *Guest) move(to group) {
	l := &g.slots.lobby
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remove(g) {
		l.add(g, to)
	}
}

// Context ends when the guest must leave. If it was evicted, the cause is ErrOverload.
func (g *Guest) Context() context.Context { return g.ctx }

// Refused counts the guest for a client whose request the gateway refuses in the lobby. Such a guest may never be quiet.
func (g *Guest) Refused(client string) { g.move(group{client, refused}) }

// WouldWait reports whether Await would find no slot for this client.
func (g *Guest) WouldWait(client string) bool {
	var trial admission.Ticket
	defer trial.Skip()
	return !g.slots.budget.Resize(&trial, admission.Caller{Client: client}, 1, false)
}

// Await waits for a slot, and leaves the lobby. gone is the admission.Request.Gone of the wait.
func (g *Guest) Await(client string, gone func() bool) (_ *Slot, err error) {
	defer g.Leave()
	g.move(group{client, queued})
	slot := &Slot{slots: g.slots, caller: admission.Caller{Client: client}}
	slot.ticket, err = g.slots.budget.Enter(g.ctx, admission.Request{Caller: slot.caller, Cost: 1, Gone: gone})
	if g.ctx.Err() != nil {
		slot.Release()
		err = context.Cause(g.ctx)
	}
	if err != nil {
		return nil, err
	}
	slot.taken = time.Now()
	return slot, nil
}

// Leave frees the guest's place.
func (g *Guest) Leave() {
	g.end(nil)
	l := &g.slots.lobby
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remove(g) {
		select {
		case l.left <- struct{}{}:
		default:
		}
	}
}
