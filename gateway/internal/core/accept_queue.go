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

func (q *acceptQueue) tryAdd(g *PendingConn, to pendingGroup) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.size >= q.capacity {
		victim := q.pickVictim()
		if victim == nil {
			return false
		}
		victim.cancel(ErrOverload)
		q.remove(victim)
		q.evictions.Add(1)
	}
	q.add(g, to)
	return true
}

// pickVictim returns a connection of the largest group, or nil. Pools open spare connections, so one that has been
// idle for a whole turn goes first. An unidentified connection may be a probe, so it stays unless it is idle.
func (q *acceptQueue) pickVictim() *PendingConn {
	var largest pendingGroup
	size := 0
	for name, conns := range q.groups {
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
		return findIdleConn(q.groups[largest], minIdleBeforeEviction)
	}
	return q.groups[largest].Back().Value.(*PendingConn)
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

func (q *acceptQueue) add(g *PendingConn, to pendingGroup) {
	if q.groups[to] == nil {
		q.groups[to] = list.New()
	}
	q.size++
	g.group, g.element, g.lastIdleCheck = to, q.groups[to].PushBack(g), time.Now()
}

// remove reports whether the connection was in the accept queue.
func (q *acceptQueue) remove(g *PendingConn) bool {
	if g.element == nil {
		return false
	}
	conns := q.groups[g.group]
	conns.Remove(g.element)
	if conns.Len() == 0 {
		delete(q.groups, g.group)
	}
	g.element = nil
	q.size--
	return true
}

func (c *PendingConn) moveToGroup(to pendingGroup) {
	l := &c.slots.acceptQueue
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remove(c) {
		l.add(c, to)
	}
}

// Context ends when the pending connection must leave. If it was evicted, the cause is ErrOverload.
func (c *PendingConn) Context() context.Context { return c.ctx }

// MarkRefused counts the connection for a client whose request the gateway refuses in the accept queue. Such a
// connection may never be idle.
func (c *PendingConn) MarkRefused(client string) { c.moveToGroup(pendingGroup{client, pendingRefused}) }

// WouldWait reports whether AwaitSlot would find no slot for this client.
func (c *PendingConn) WouldWait(client string) bool {
	var trial admission.Ticket
	defer trial.ReleaseUnmeasured()
	return !c.slots.budget.Resize(&trial, admission.Caller{Client: client}, 1, false)
}

// AwaitSlot waits for a slot, and leaves the accept queue. gone is the admission.Request.CallerGone of the wait.
func (c *PendingConn) AwaitSlot(client string, gone func() bool) (_ *Slot, err error) {
	defer c.Dequeue()
	c.moveToGroup(pendingGroup{client, pendingQueued})
	slot := &Slot{slots: c.slots, caller: admission.Caller{Client: client}}
	slot.ticket, err = c.slots.budget.Enter(c.ctx, admission.Request{Caller: slot.caller, Cost: 1, CallerGone: gone})
	if c.ctx.Err() != nil {
		slot.Release()
		err = context.Cause(c.ctx)
	}
	if err != nil {
		return nil, err
	}
	slot.acquiredAt = time.Now()
	return slot, nil
}

// Dequeue removes the connection from the accept queue.
func (c *PendingConn) Dequeue() {
	c.cancel(nil)
	l := &c.slots.acceptQueue
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.remove(c) {
		select {
		case l.spaceFreed <- struct{}{}:
		default:
		}
	}
}
