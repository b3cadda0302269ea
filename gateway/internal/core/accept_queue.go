package core

import (
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/admission"
)

// acceptQueue has the connections without a slot.
type acceptQueue struct {
	capacity   int
	spaceFreed chan struct{} // a pending connection has left
	evictions  atomic.Uint64

	mu     sync.Mutex
	size   int
	groups map[pendingGroup]*list.List // each list holds *PendingConn, ordered by lastIdleCheck
}

// pendingGroup has the pending connections of one client.
type pendingGroup struct {
	client string
	state  pendingState
}

type pendingState uint8

const (
	pendingUnidentified pendingState = iota // it has not said who it is, so its client is its host
	pendingRefused                          // its client floods, and it may send another request
	pendingQueued                           // it waits for a slot
)

// PendingConn is a connection in the accept queue.
type PendingConn struct {
	slots    *Slots
	idleTime func() time.Duration
	ctx      context.Context
	cancel   context.CancelCauseFunc

	// The lock of the accept queue guards these.
	group         pendingGroup
	element       *list.Element // nil: it has left
	lastIdleCheck time.Time     // when it joined its group, or was last found not to be idle
}

// Enqueue puts a connection into the accept queue. If the queue is full, Enqueue evicts a connection, or waits until
// it may. After success, the caller must call AwaitSlot or Dequeue.
//
// idleTime returns how long the gateway has waited for the connection's client. If it is nil, the client is the host.
func (s *Slots) Enqueue(ctx context.Context, host string, idleTime func() time.Duration) (*PendingConn, error) {
	g := &PendingConn{slots: s, idleTime: idleTime}
	g.ctx, g.cancel = context.WithCancelCause(ctx)
	to := pendingGroup{host, pendingUnidentified}
	if idleTime == nil {
		to.state = pendingQueued
	}
	for !s.acceptQueue.tryAdd(g, to) {
		select {
		case <-s.acceptQueue.spaceFreed:
		case <-time.After(minIdleBeforeEviction): // no event shows that a connection has become idle
		case <-ctx.Done():
			g.cancel(nil)
			return nil, context.Cause(ctx)
		}
	}
	return g, nil
}

func (l *acceptQueue) tryAdd(g *PendingConn, to pendingGroup) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.size >= l.capacity {
		victim := l.pickVictim()
		if victim == nil {
			return false
		}
		victim.cancel(ErrOverload)
		l.remove(victim)
		l.evictions.Add(1)
	}
	l.add(g, to)
	return true
}

// pickVictim returns a connection of the largest group, or nil. Pools open spare connections, so one that has been
// idle for a whole turn goes first. An unidentified connection may be a probe, so it stays unless it is idle.
func (l *acceptQueue) pickVictim() *PendingConn {
	var largest pendingGroup
	size := 0
	for name, conns := range l.groups {
		if name.state != pendingQueued {
			if spare := findIdleConn(conns, SlotTurn); spare != nil {
				return spare
			}
		}
		if conns.Len() > size {
			largest, size = name, conns.Len()
		}
	}
	if largest.state == pendingUnidentified {
		return findIdleConn(l.groups[largest], minIdleBeforeEviction)
	}
	return l.groups[largest].Back().Value.(*PendingConn)
}

// findIdleConn returns a connection that has been idle for so long, or nil. Each check costs a system call, so it
// checks a connection only once within that time.
func findIdleConn(conns *list.List, minIdle time.Duration) *PendingConn {
	for now := time.Now(); ; conns.MoveToBack(conns.Front()) {
		g := conns.Front().Value.(*PendingConn)
		if now.Sub(g.lastIdleCheck) < minIdle {
			return nil
		}
		if g.idleTime() >= minIdle {
			return g
		}
		g.lastIdleCheck = now
	}
}

func (l *acceptQueue) add(g *PendingConn, to pendingGroup) {
	if l.groups[to] == nil {
		l.groups[to] = list.New()
	}
	l.size++
	g.group, g.element, g.lastIdleCheck = to, l.groups[to].PushBack(g), time.Now()
}

// remove reports whether the connection was in the accept queue.
func (l *acceptQueue) remove(g *PendingConn) bool {
	if g.element == nil {
		return false
	}
	conns := l.groups[g.group]
	conns.Remove(g.element)
	if conns.Len() == 0 {
		delete(l.groups, g.group)
	}
	g.element = nil
	l.size--
	return true
}

func (g *PendingConn) moveToGroup(to pendingGroup) {
	l := &g.slots.acceptQueue
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remove(g) {
		l.add(g, to)
	}
}

// Context ends when the pending connection must leave. If it was evicted, the cause is ErrOverload.
func (g *PendingConn) Context() context.Context { return g.ctx }

// MarkRefused counts the connection for a client whose request the gateway refuses in the accept queue. Such a
// connection may never be idle.
func (g *PendingConn) MarkRefused(client string) { g.moveToGroup(pendingGroup{client, pendingRefused}) }

// WouldWait reports whether AwaitSlot would find no slot for this client.
func (g *PendingConn) WouldWait(client string) bool {
	var trial admission.Ticket
	defer trial.ReleaseUnmeasured()
	return !g.slots.budget.Resize(&trial, admission.Caller{Client: client}, 1, false)
}

// AwaitSlot waits for a slot, and leaves the accept queue. gone is the admission.Request.CallerGone of the wait.
func (g *PendingConn) AwaitSlot(client string, gone func() bool) (_ *Slot, err error) {
	defer g.Dequeue()
	g.moveToGroup(pendingGroup{client, pendingQueued})
	slot := &Slot{slots: g.slots, caller: admission.Caller{Client: client}}
	slot.ticket, err = g.slots.budget.Enter(g.ctx, admission.Request{Caller: slot.caller, Cost: 1, CallerGone: gone})
	if g.ctx.Err() != nil {
		slot.Release()
		err = context.Cause(g.ctx)
	}
	if err != nil {
		return nil, err
	}
	slot.acquiredAt = time.Now()
	return slot, nil
}

// Dequeue removes the connection from the accept queue.
func (g *PendingConn) Dequeue() {
	g.cancel(nil)
	l := &g.slots.acceptQueue
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remove(g) {
		select {
		case l.spaceFreed <- struct{}{}:
		default:
		}
	}
}
