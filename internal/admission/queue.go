package admission

import (
	"container/list"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Request describes what wants to pass a gate, or to take from a Budget.
type Request struct {
	Caller
	Cost      int
	PriorWait time.Duration // the time spent in its socket and in earlier queues
	// Deadline is when the caller stops waiting. Zero: that of the context, if it has one.
	Deadline time.Time
	// MaxStall ends the wait before the deadline if nothing is served for so long. 0: no limit.
	MaxStall time.Duration
	// CallerGone reports whether the caller has left, if the context does not show that. It must not block. It may be nil.
	CallerGone func() bool
	// Resumed puts the request before the others of its client, because its work has begun.
	Resumed bool
	// StartedAt is set for a step of a larger request. The step passes the client's requests that began later. Otherwise,
	// an overloaded queue would serve the first steps of all requests, and complete none.
	StartedAt time.Time
	// PredictableRate says that the queue's past pace predicts its future. The request is then refused as soon as that pace
	// shows that its turn would come too late.
	PredictableRate bool
}

// resource is the scarce thing. The lock of its queues is held during each call.
type resource interface {
	// fits reports whether a client that holds so much may take cost more.
	fits(held, cost int) bool
	// allocate counts a ticket, and may lower its cost. deallocate undoes that.
	allocate(t Ticket) Ticket
	deallocate(now time.Duration, t Ticket, served bool)
}

// queues lets requests wait for a resource. The client that holds the least goes next.
//
// Invariants, while mu is free: a client is in clients if it holds something or is in active. A client with waiters is
// in active. The timer runs while active is not empty.
type queues struct {
	*floods
	resource         resource
	smallHolderLimit int // a client that holds no more is never held back for another
	waiting          atomic.Int64
	counts           *counts

	mu      sync.Mutex
	clients map[Caller]*client
	active  list.List // holds *client, in the order of their last turn
	pauses
	ticking bool
}

// counts has the figures of one or several queues.
type counts struct{ waiting, refused atomic.Int64 }

type client struct {
	Caller
	heldCost      int
	waiters       list.List     // holds *waiter, the oldest first
	activeElement *list.Element // its element in queues.active
	backlog
}

// backlog describes a client's queue since it was last empty.
type backlog struct {
	peakWaiters int           // at a tick
	growsUntil  time.Duration // the last rise of peakWaiters counts until then
	pacedSince  time.Duration // a reading of pauses.working
	turns       int           // since then
}

// waiter is a request in a queue. The lock of the queues guards it until done is closed.
type waiter struct {
	Request
	arrivedAt, deadline time.Duration

	workingAtArrival time.Duration   // a reading of pauses.working
	ctx              context.Context //nolint:containedctx // the queue watches the request's context
	element          *list.Element   // nil: it has left the queue

	done   chan struct{}
	ticket Ticket
	err    error
}

// Ticket is what an admitted request holds. The zero Ticket holds nothing.
type Ticket struct {
	queues     *queues
	client     *client
	cost       int
	admittedAt time.Duration
	waiter     *waiter // nil: the request did not wait
	flight     *flight // set by a gate
}

func (q *queues) init(of resource, known *floods, c *counts) {
	q.resource, q.floods, q.counts, q.clients = of, known, c, map[Caller]*client{}
}

func (q *queues) clientOf(caller Caller) *client {
	c := q.clients[caller]
	if c == nil {
		c = &client{Caller: caller}
		q.clients[caller] = c
	}
	return c
}

func (q *queues) dropIfIdle(c *client) {
	if c.heldCost == 0 && c.activeElement == nil {
		delete(q.clients, c.Caller)
	}
}

// Acquire waits for the request's turn. After success, the caller must call Release or ReleaseUnmeasured. The errors
// are those of this package, that of ctx, and context.DeadlineExceeded.
func (q *queues) Acquire(ctx context.Context, r Request) (t Ticket, err error) {
	now := q.now()
	q.mu.Lock()
	c := q.clientOf(r.Caller)
	var w *waiter
	switch {
	case r.PriorWait < shortWait && q.canSkipQueue(c, r.Cost): // after a longer wait, the caller may have left
		t = q.admit(now, c, r.Cost, nil)
	case q.shouldRefuse(now, c, r.PriorWait):
		err = ErrOverload
		q.dropIfIdle(c)
	default:
		w = q.enqueue(ctx, now, c, r)
		q.admitWaiters(now)
	}
	q.mu.Unlock()
	if w == nil {
		return t, err
	}
	select {
	case <-w.done:
		return w.ticket, w.err
	case <-ctx.Done():
	}
	q.mu.Lock()
	if w.element != nil {
		q.abortWait(q.now(), c, w, nil)
	}
	q.mu.Unlock()
	w.ticket.ReleaseUnmeasured()
	return Ticket{}, ctx.Err()
}

// canSkipQueue reports whether a new request of c need not wait.
func (q *queues) canSkipQueue(c *client, cost int) bool {
	return c.waiters.Len() == 0 && q.resource.fits(c.heldCost, cost) && (c.heldCost <= q.smallHolderLimit || !q.smallerHolderWaits(c))
}

// smallerHolderWaits reports whether a client waits that holds less than c.
func (q *queues) smallerHolderWaits(c *client) bool {
	for e := q.active.Front(); e != nil; e = e.Next() {
		if other := e.Value.(*client); other.waiters.Len() > 0 && other.heldCost < c.heldCost {
			return true
		}
	}
	return false
}

func (q *queues) admit(now time.Duration, c *client, cost int, w *waiter) Ticket {
	t := q.resource.allocate(Ticket{queues: q, client: c, cost: cost, admittedAt: now, waiter: w})
	c.heldCost += t.cost
	return t
}

func (q *queues) enqueue(ctx context.Context, now time.Duration, c *client, r Request) *waiter {
	w := &waiter{Request: r, arrivedAt: now, deadline: now + maxWait, ctx: ctx, done: make(chan struct{})}
	w.workingAtArrival = q.working(now)
	if d, ok := ctx.Deadline(); ok && r.Deadline.IsZero() {
		r.Deadline = d
	}
	if !r.Deadline.IsZero() {
		w.deadline = r.Deadline.Sub(q.start)
	}
	if c.waiters.Len() == 0 {
		c.backlog = backlog{pacedSince: w.workingAtArrival}
	}
	w.element = c.waiters.PushBack(w)
	if r.Resumed {
		c.waiters.MoveToFront(w.element)
	}
	for e := w.element.Prev(); e != nil && q.orderTime(e.Value.(*waiter)) > q.orderTime(w) && !r.StartedAt.IsZero(); e = w.element.Prev() {
		c.waiters.MoveBefore(w.element, e)
	}
	q.waiting.Add(1)
	q.counts.waiting.Add(1)
	if c.activeElement == nil {
		c.activeElement = q.active.PushBack(c)
	}
	if !q.ticking {
		q.ticking = true
		time.AfterFunc(tickInterval, q.tick)
	}
	return w
}

func (q *queues) orderTime(w *waiter) time.Duration {
	switch {
	case w.Resumed:
		return math.MinInt64
	case w.StartedAt.IsZero():
		return w.arrivedAt
	}
	return w.StartedAt.Sub(q.start)
}

func (q *queues) finishWait(c *client, w *waiter, err error) {
	c.waiters.Remove(w.element)
	q.waiting.Add(-1)
	q.counts.waiting.Add(-1)
	w.element, w.err = nil, err
	close(w.done)
}

// admitWaiters admits the waiting requests that fit.
func (q *queues) admitWaiters(now time.Duration) {
	for c, w := q.next(now); c != nil; c, w = q.next(now) {
		if err := q.checkExpired(now, w, q.timeoutOf(now, c.Caller), true); err != nil {
			q.abortWait(now, c, w, err)
			continue
		}
		w.ticket = q.admit(now, c, w.Cost, w)
		c.turns++
		q.active.MoveToBack(c.activeElement)
		q.finishWait(c, w, nil)
	}
}

// next returns the request whose turn it is, or nil. A request that does not fit holds back the clients that hold more
// than its own. Otherwise, small requests would starve a large one.
func (q *queues) next(now time.Duration) (best *client, first *waiter) {
	if q.waiting.Load() == 0 || !q.resource.fits(0, 1) {
		return nil, nil
	}
	blocked := math.MaxInt
	for e := q.active.Front(); e != nil && (best == nil || best.heldCost > 0); e = e.Next() {
		c := e.Value.(*client)
		switch w := q.nextOf(now, c); {
		case w == nil:
		case !q.resource.fits(c.heldCost, w.Cost):
			blocked = min(blocked, c.heldCost)
		case best == nil || c.heldCost < best.heldCost:
			best, first = c, w
		}
	}
	if best == nil || best.heldCost > max(blocked, q.smallHolderLimit) {
		return nil, nil
	}
	return best, first
}

// Release ends a request that was worked on. It must precede the end of the context, unless the caller has given up. Further
// calls do nothing.
func (t *Ticket) Release() { t.release(true) }

// ReleaseUnmeasured ends a request that was not served: it was refused elsewhere, or it begins to wait for an event.
// Further calls of either method do nothing.
func (t *Ticket) ReleaseUnmeasured() { t.release(false) }

func (t *Ticket) release(served bool) {
	q, c := t.queues, t.client
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	if w := t.waiter; w != nil && ((served || t.flight != nil) && w.ctx.Err() != nil || served && w.callerLeft(now)) {
		if 2*(now-t.admittedAt) < w.age(now) { // behind a queue that grows slowly, callers leave just after their turn
			q.recordTimeout(now, c, w)
		}
	} else if served {
		q.recordServed(now)
	}
	q.resource.deallocate(now, *t, served)
	c.heldCost -= t.cost
	*t = Ticket{}
	q.dropIfIdle(c)
	q.admitWaiters(now)
}

// Stats describes queues at one moment.
type Stats struct {
	Waiting int    // requests
	Refused uint64 // requests, since the start
}

func (c *counts) stats() Stats { return Stats{int(c.waiting.Load()), uint64(c.refused.Load())} }

// Stats returns the present figures.
func (q *queues) Stats() Stats { return q.counts.stats() }
