package admission

import (
	"container/list"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// Request describes what wants to pass a Gate, or to take from a Budget.
type Request struct {
	Caller
	Cost   int
	Waited time.Duration // in earlier queues
	// Deadline is when the caller stops waiting. Zero: that of the context, if it has one.
	Deadline time.Time
	// Gone reports whether the caller has left, if the context does not show that. It must not block. It may be nil.
	Gone func() bool
	// Resumes puts the request before the others of its client, because its work has begun.
	Resumes bool
	// Began is set for a step of a larger request. The step passes the client's requests that began later. Otherwise,
	// an overloaded queue would serve the first steps of all requests, and complete none.
	Began time.Time
	// Steady says that the queue's past pace predicts its future. The request is then refused as soon as that pace
	// shows that its turn would come too late.
	Steady bool
}

// resource is the scarce thing. The lock of its queues is held during each call.
type resource interface {
	// fits reports whether a client that holds so much may take cost more.
	fits(held, cost int) bool
	// take counts a ticket, and may lower its cost. give undoes that.
	take(t Ticket) Ticket
	give(now time.Duration, t Ticket, served bool)
	// advance does what follows from the time alone.
	advance(now time.Duration, ticking bool)
}

// queues lets requests wait for a resource. The client that holds the least goes next. A timer runs only while requests
// wait, or a client floods.
type queues struct {
	of      resource
	start   time.Time
	modest  int         // a client that holds no more is never held back for another
	floods  atomic.Bool // of any client
	waiting atomic.Int64
	refused atomic.Uint64

	mu      sync.Mutex
	clients map[Caller]*client
	active  list.List // of the *client that have waiters or flood, in the order of their last turn
	served  uint64    // tickets
	ticking bool
	ticked  time.Duration

	lag, lagUntil time.Duration // until then, requests have waited so long in their sockets; see Gate.NoteLag
}

// client exists while it holds something, or is active.
type client struct {
	Caller
	flood
	held        int
	waiters     list.List     // of *waiter, the oldest first
	turn        *list.Element // in queues.active
	turns       int           // since the last tick
	rate        float64       // recent turns in a nanosecond
	longest     int           // of waiters at a tick, since there were none
	grows       int           // ticks for which the last rise of longest still counts
	queuedSince time.Duration // since when it has waiters
	passed      int           // turns since then
}

// first returns the request that gets the client's next turn. While a young queue grows, its oldest few stay behind as
// scouts. If callers have a short timeout that they did not declare, the scouts show it while all others can still get an answer.
func (c *client) first() *waiter {
	e, oldest, newest := c.waiters.Front(), c.oldest(), c.waiters.Back().Value.(*waiter)
	mayStay := !c.Patient && !oldest.Resumes
	if c.grows > 0 && mayStay && newest.arrived-oldest.arrived < min(scoutsStay, (oldest.deadline-oldest.arrived)/answerShare) {
		for range min(scouts, c.waiters.Len()-1) {
			e = e.Next()
		}
	}
	return e.Value.(*waiter)
}

func (c *client) oldest() *waiter { return c.waiters.Front().Value.(*waiter) }

// waiter is a request in a queue. The lock of the queues guards it until done is closed.
type waiter struct {
	Request
	arrived, admitted, deadline time.Duration

	served  uint64          // of the queues, when it arrived
	ctx     context.Context //nolint:containedctx // of the request
	element *list.Element   // nil: it has left the queue
	round   uint32          // of a gate's limit, if its latency is a sample; otherwise 0

	done   chan struct{}
	ticket Ticket
	err    error
}

// Ticket is what an admitted request holds. The zero Ticket holds nothing.
type Ticket struct {
	queues *queues
	client *client
	cost   int
	window int64   // of a Gate
	waiter *waiter // nil: the request did not wait
}

func (q *queues) init(of resource) {
	q.of, q.start, q.clients = of, time.Now(), map[Caller]*client{}
	q.track()
}

func (q *queues) now() time.Duration { return time.Since(q.start) }

func (q *queues) clientOf(caller Caller) *client {
	c := q.clients[caller]
	if c == nil {
		c = &client{Caller: caller}
		q.clients[caller] = c
	}
	return c
}

func (q *queues) forget(c *client) {
	if c.held == 0 && c.turn == nil {
		delete(q.clients, c.Caller)
	}
}

// Enter waits for the request's turn. After success, the caller must call Leave or Skip. The errors are those of this
// package, that of ctx, and context.DeadlineExceeded.
func (q *queues) Enter(ctx context.Context, r Request) (t Ticket, err error) {
	now := q.now()
	q.mu.Lock()
	if !q.ticking {
		q.of.advance(now, false)
	}
	c := q.clientOf(r.Caller)
	var w *waiter
	switch {
	case q.passes(c, r.Cost):
		t = q.admit(c, r.Cost, nil)
	case q.refuses(now, c):
		err = ErrOverload
		q.forget(c)
	default:
		w = q.enqueue(ctx, now, c, r)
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
		q.giveUp(q.now(), c, w, nil)
	}
	q.mu.Unlock()
	w.ticket.Skip()
	return Ticket{}, ctx.Err()
}

// passes reports whether a new request of c need not wait.
func (q *queues) passes(c *client, cost int) bool {
	return c.waiters.Len() == 0 && q.of.fits(c.held, cost) && (c.held <= q.modest || !q.poorerWaits(c))
}

// poorerWaits reports whether a client waits that holds less than c.
func (q *queues) poorerWaits(c *client) bool {
	for e := q.active.Front(); e != nil; e = e.Next() {
		if other := e.Value.(*client); other.waiters.Len() > 0 && other.held < c.held {
			return true
		}
	}
	return false
}

func (q *queues) admit(c *client, cost int, w *waiter) Ticket {
	t := q.of.take(Ticket{queues: q, client: c, cost: cost, waiter: w})
	c.held += t.cost
	return t
}

func (q *queues) enqueue(ctx context.Context, now time.Duration, c *client, r Request) *waiter {
	w := &waiter{Request: r, arrived: now, deadline: now + maxWait, served: q.served, ctx: ctx, done: make(chan struct{})}
	if d, ok := ctx.Deadline(); ok && r.Deadline.IsZero() {
		r.Deadline = d
	}
	if !r.Deadline.IsZero() {
		w.deadline = r.Deadline.Sub(q.start)
	}
	if c.waiters.Len() == 0 {
		c.queuedSince, c.passed = now, 0
	}
	w.element = c.waiters.PushBack(w)
	if r.Resumes {
		c.waiters.MoveToFront(w.element)
	}
	for e := w.element.Prev(); e != nil && q.began(e.Value.(*waiter)) > q.began(w) && !r.Began.IsZero(); e = w.element.Prev() {
		c.waiters.MoveBefore(w.element, e)
	}
	q.waiting.Add(1)
	q.activate(c)
	return w
}

func (q *queues) began(w *waiter) time.Duration {
	switch {
	case w.Resumes:
		return math.MinInt64
	case w.Began.IsZero():
		return w.arrived
	}
	return w.Began.Sub(q.start)
}

func (q *queues) activate(c *client) {
	if c.turn == nil {
		c.turn = q.active.PushBack(c)
	}
	if !q.ticking {
		q.ticking = true
		q.of.advance(q.now(), true)
		time.AfterFunc(tickEvery, q.tick)
	}
}

func (q *queues) end(c *client, w *waiter, err error) {
	c.waiters.Remove(w.element)
	q.waiting.Add(-1)
	w.element, w.err = nil, err
	if c.waiters.Len() == 0 {
		c.longest, c.grows = 0, 0
	}
	close(w.done)
}

// fill admits the waiting requests that fit.
func (q *queues) fill(now time.Duration) {
	for c := q.next(); c != nil; c = q.next() {
		w := c.first()
		if err := q.expired(now, c, w, true); err != nil {
			q.giveUp(now, c, w, err)
			continue
		}
		w.admitted, w.ticket = now, q.admit(c, w.Cost, w)
		c.turns, c.passed = c.turns+1, c.passed+1
		q.active.MoveToBack(c.turn)
		q.end(c, w, nil)
	}
}

// next returns the client whose turn it is, or nil. A request that does not fit holds back the clients that hold more than
// its own. Otherwise, small requests would starve a large one.
func (q *queues) next() (best *client) {
	if q.waiting.Load() == 0 || !q.of.fits(0, 1) {
		return nil
	}
	blocked := math.MaxInt
	for e := q.active.Front(); e != nil && (best == nil || best.held > 0); e = e.Next() {
		switch c := e.Value.(*client); {
		case c.waiters.Len() == 0:
		case !q.of.fits(c.held, c.first().Cost):
			blocked = min(blocked, c.held)
		case best == nil || c.held < best.held:
			best = c
		}
	}
	if best == nil || best.held > max(blocked, q.modest) {
		return nil
	}
	return best
}

// Leave ends a request that was worked on. It must precede the end of the context, unless the caller has given up. Further
// calls do nothing.
func (t *Ticket) Leave() { t.leave(true) }

// Skip ends a request whose duration says nothing about the load: it was refused elsewhere, or it begins to wait for an
// event. Further calls of Skip and Leave do nothing.
func (t *Ticket) Skip() { t.leave(false) }

func (t *Ticket) leave(served bool) {
	q, c := t.queues, t.client
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	if w := t.waiter; served && w != nil && w.abandoned(now) {
		q.noteTimeout(now, c, w)
		w.round = 0 // the answer would have come later
	} else if served {
		q.served++
	}
	q.of.give(now, *t, served)
	c.held -= t.cost
	*t = Ticket{}
	q.forget(c)
	q.fill(now)
}

// Stats describes a Gate or a Budget at one moment.
type Stats struct {
	Waiting int    // requests
	Refused uint64 // requests, since the start
}

// Stats returns the present figures.
func (q *queues) Stats() Stats { return Stats{int(q.waiting.Load()), q.refused.Load()} }
