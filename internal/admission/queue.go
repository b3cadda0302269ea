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
	Cost      int
	PriorWait time.Duration // the time spent in earlier queues
	// Deadline is when the caller stops waiting. Zero: that of the context, if it has one.
	Deadline time.Time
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
	// advance does what follows from the time alone.
	advance(now time.Duration, ticking bool)
}

// queues lets requests wait for a resource. The client that holds the least goes next. A timer runs only while requests
// wait, or a client floods.
type queues struct {
	resource         resource
	start            time.Time
	smallHolderLimit int // a client that holds no more is never held back for another
	anyFlooding      atomic.Bool
	waiting          atomic.Int64
	refusedCount     atomic.Uint64

	mu          sync.Mutex
	clients     map[Caller]*client
	active      list.List // holds each *client that has waiters or floods, in the order of their last turn
	servedCount uint64    // counts tickets
	pauses      pauses
	ticking     bool
	lastTick    time.Duration

	lag, lagUntil time.Duration // the wait of requests in their sockets, and when it expires; see Gate.ObserveLag
}

// client exists while it holds something, or is active.
type client struct {
	Caller
	flood
	heldCost          int
	waiters           list.List     // holds *waiter, the oldest first
	activeElement     *list.Element // its element in queues.active
	admittedSinceTick int
	admitRate         float64       // recent turns in a nanosecond
	peakWaiters       int           // the most waiters at a tick since the queue was empty
	growthTicksLeft   int           // ticks for which the last rise of peakWaiters still counts
	queuedSince       time.Duration // when its queue stopped being empty
	turns             turns         // the turns that have ended since then
}

// nextWaiter returns the request that gets the client's next turn. While a young queue grows, its oldest few stay behind as
// probes. If callers have a short timeout that they did not declare, the probes show it while all others can still get
// an answer.
func (c *client) nextWaiter() *waiter {
	e, oldest, newest := c.waiters.Front(), c.oldestWaiter(), c.waiters.Back().Value.(*waiter)
	mayStay := !c.Backpressured && !oldest.Resumed
	if c.growthTicksLeft > 0 && mayStay && newest.arrivedAt-oldest.arrivedAt < min(maxProbeWait, (oldest.deadline-oldest.arrivedAt)/serviceReserveDivisor) {
		for range min(probeWaiters, c.waiters.Len()-1) {
			e = e.Next()
		}
	}
	return e.Value.(*waiter)
}

func (c *client) oldestWaiter() *waiter { return c.waiters.Front().Value.(*waiter) }

// waiter is a request in a queue. The lock of the queues guards it until done is closed.
type waiter struct {
	Request
	arrivedAt, admittedAt, deadline time.Duration

	pausedAtArrival time.Duration   // queues.pauses.total when it arrived
	servedAtArrival uint64          // queues.servedCount when it arrived
	ctx             context.Context //nolint:containedctx // the queue watches the request's context
	element         *list.Element   // nil: it has left the queue
	round           uint32          // the round of a gate's limit, if its latency is a sample; otherwise 0

	done   chan struct{}
	ticket Ticket
	err    error
}

// Ticket is what an admitted request holds. The zero Ticket holds nothing.
type Ticket struct {
	queues *queues
	client *client
	cost   int
	window int64   // the Gate's window at the admission
	waiter *waiter // nil: the request did not wait
}

func (q *queues) init(of resource) {
	q.resource, q.start, q.clients = of, time.Now(), map[Caller]*client{}
	q.trackLeaks()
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
	if !q.ticking {
		q.resource.advance(now, false)
	}
	c := q.clientOf(r.Caller)
	var w *waiter
	switch {
	case q.canSkipQueue(c, r.Cost):
		t = q.admit(c, r.Cost, nil)
	case q.shouldRefuse(now, c):
		err = ErrOverload
		q.dropIfIdle(c)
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

func (q *queues) admit(c *client, cost int, w *waiter) Ticket {
	t := q.resource.allocate(Ticket{queues: q, client: c, cost: cost, waiter: w})
	c.heldCost += t.cost
	return t
}

func (q *queues) enqueue(ctx context.Context, now time.Duration, c *client, r Request) *waiter {
	w := &waiter{Request: r, arrivedAt: now, deadline: now + maxWait, servedAtArrival: q.servedCount, ctx: ctx, done: make(chan struct{})}
	w.pausedAtArrival = q.pauses.total(now)
	if d, ok := ctx.Deadline(); ok && r.Deadline.IsZero() {
		r.Deadline = d
	}
	if !r.Deadline.IsZero() {
		w.deadline = r.Deadline.Sub(q.start)
	}
	if c.waiters.Len() == 0 {
		c.queuedSince, c.turns = now, turns{}
	}
	w.element = c.waiters.PushBack(w)
	if r.Resumed {
		c.waiters.MoveToFront(w.element)
	}
	for e := w.element.Prev(); e != nil && q.orderTime(e.Value.(*waiter)) > q.orderTime(w) && !r.StartedAt.IsZero(); e = w.element.Prev() {
		c.waiters.MoveBefore(w.element, e)
	}
	q.waiting.Add(1)
	q.activate(c)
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

func (q *queues) activate(c *client) {
	if c.activeElement == nil {
		c.activeElement = q.active.PushBack(c)
	}
	if !q.ticking {
		q.ticking = true
		q.resource.advance(q.now(), true)
		time.AfterFunc(tickInterval, q.tick)
	}
}

func (q *queues) finishWait(c *client, w *waiter, err error) {
	c.waiters.Remove(w.element)
	q.waiting.Add(-1)
	w.element, w.err = nil, err
	if c.waiters.Len() == 0 {
		c.peakWaiters, c.growthTicksLeft = 0, 0
	}
	close(w.done)
}

// admitWaiters admits the waiting requests that fit.
func (q *queues) admitWaiters(now time.Duration) {
	for c := q.nextClient(); c != nil; c = q.nextClient() {
		w := c.nextWaiter()
		if err := q.checkExpired(now, c, w, true); err != nil {
			q.abortWait(now, c, w, err)
			continue
		}
		w.admittedAt, w.ticket = now, q.admit(c, w.Cost, w)
		c.admittedSinceTick++
		q.active.MoveToBack(c.activeElement)
		q.finishWait(c, w, nil)
	}
}

// nextClient returns the client whose turn it is, or nil. A request that does not fit holds back the clients that hold more than
// its own. Otherwise, small requests would starve a large one.
func (q *queues) nextClient() (best *client) {
	if q.waiting.Load() == 0 || !q.resource.fits(0, 1) {
		return nil
	}
	blocked := math.MaxInt
	for e := q.active.Front(); e != nil && (best == nil || best.heldCost > 0); e = e.Next() {
		switch c := e.Value.(*client); {
		case c.waiters.Len() == 0:
		case !q.resource.fits(c.heldCost, c.nextWaiter().Cost):
			blocked = min(blocked, c.heldCost)
		case best == nil || c.heldCost < best.heldCost:
			best = c
		}
	}
	if best == nil || best.heldCost > max(blocked, q.smallHolderLimit) {
		return nil
	}
	return best
}

// Release ends a request that was worked on. It must precede the end of the context, unless the caller has given up. Further
// calls do nothing.
func (t *Ticket) Release() { t.release(true) }

// ReleaseUnmeasured ends a request whose duration says nothing about the load: it was refused elsewhere, or it begins to wait for an
// event. Further calls of either method do nothing.
func (t *Ticket) ReleaseUnmeasured() { t.release(false) }

func (t *Ticket) release(served bool) {
	q, c := t.queues, t.client
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	if w := t.waiter; served && w != nil && w.abandoned(now) {
		q.recordTimeout(now, c, w)
		w.round = 0 // the answer would have come later
	} else if served {
		q.recordServed(now)
		c.recordTurn(now, t)
	}
	q.resource.deallocate(now, *t, served)
	c.heldCost -= t.cost
	*t = Ticket{}
	q.dropIfIdle(c)
	q.admitWaiters(now)
}

// Stats describes a Gate or a Budget at one moment.
type Stats struct {
	Waiting int    // requests
	Refused uint64 // requests, since the start
}

// Stats returns the present figures.
func (q *queues) Stats() Stats { return Stats{int(q.waiting.Load()), q.refusedCount.Load()} }
