package admission

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// Why a request was not admitted. Nothing of it was done.
var (
	ErrOverload = errors.New("more requests arrive than can be served")
	ErrLate     = errors.New("the request has spent its time waiting for its turn")
	ErrGone     = errors.New("the caller has left")
)

const (
	tickEvery = 25 * time.Millisecond
	lookEvery = 100 * time.Millisecond // at the trend

	// leastInside is how many requests fit in the limit, whatever they cost. So one large request keeps no others out.
	leastInside = 8
	// manyCallers is how many requests may wait while their number grows, unless their callers give up.
	manyCallers = 2048
	// manyWhileLagging replaces it while the server lags, and includes the requests in progress. More callers then wait in
	// their sockets, and their patience runs out unseen. It leaves room for a closed loop of 1,024 callers.
	manyWhileLagging = 1200
	// mostWaiting bounds the queues, whatever the trend is.
	mostWaiting = 1 << 16
	// longestWait is the wait of a request without a deadline.
	longestWait = 30 * time.Second
	// leastGaveUp is how many callers must give up to show that the wait is too long.
	leastGaveUp = 4
	// shortQueue is how many requests of a client may wait also while it is shed.
	shortQueue = 32
	// shedFor is how long a client is shed after its last refusal. It is shorter than the second for which a refused caller
	// should pause. So a closed loop that was mistaken for an open one can return.
	shedFor = 750 * time.Millisecond
)

// Request describes what wants to pass a Gate.
type Request struct {
	Caller
	Cost int // see Cost
	// Deadline is when the caller stops waiting. Zero: that of the context, if it has one.
	Deadline time.Time
	// Gone reports whether the caller has left, if the context does not show that. It must not block. It may be nil.
	Gone func() bool
}

// Gate admits requests. It runs a timer only while requests wait. It is safe for concurrent use.
type Gate struct {
	start   time.Time
	sheds   atomic.Bool // a client is shed
	refused atomic.Uint64

	mu      sync.Mutex
	limit   limit
	slots   slots
	queues  queues
	trend   trend
	lag     lag
	inside  int // admitted requests that have not left
	ticking bool
	looked  time.Duration
}

// NewGate returns an open gate.
func NewGate() *Gate {
	return &Gate{start: time.Now(), limit: newLimit(), queues: queues{clients: map[Caller]*client{}}}
}

func (g *Gate) now() time.Duration { return time.Since(g.start) }

// Ticket is the place of an admitted request. The zero Ticket has none.
type Ticket struct {
	gate   *Gate
	cost   int
	step   int64
	waiter *waiter // nil: the request did not wait, so its latency says nothing about the limit
}

// Enter waits for the request's turn. After success, the caller must call Leave or Skip. The errors are those of this
// package, that of ctx, and context.DeadlineExceeded.
func (g *Gate) Enter(ctx context.Context, r Request) (Ticket, error) {
	now := g.now()
	g.mu.Lock()
	if !g.ticking {
		g.limit.rest(now)
	}
	g.slots.expire(now, g.limit.lease())
	if g.queues.waiting == 0 && g.slots.held < g.room(now) {
		t := g.admit(now, r.Cost)
		g.mu.Unlock()
		return t, nil
	}
	if g.refuses(now, r.Caller) {
		g.mu.Unlock()
		return Ticket{}, ErrOverload
	}
	w := g.enqueue(ctx, now, r)
	g.mu.Unlock()
	select {
	case <-w.done:
		return w.ticket, w.err
	case <-ctx.Done():
	}
	g.mu.Lock()
	if now := g.now(); w.place != nil {
		g.giveUp(now, w, nil)
		g.sweep(now, w.client, false) // the next callers are about to give up, so their refusals must not wait for a tick
	}
	g.mu.Unlock()
	w.ticket.Skip()
	return Ticket{}, ctx.Err()
}

// Sheds reports whether any client gets refusals instead of a long wait.
func (g *Gate) Sheds() bool { return g.sheds.Load() }

// Refuses reports whether Enter would refuse a request of this caller at once. That counts as a refusal. A server asks
// before it spends anything on a request.
func (g *Gate) Refuses(c Caller) bool {
	if !g.Sheds() {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.refuses(g.now(), c)
}

func (g *Gate) refuses(now time.Duration, caller Caller) bool {
	if g.queues.waiting >= mostWaiting {
		g.refused.Add(1)
		return true
	}
	c := g.queues.clients[caller]
	if c == nil || now >= c.shedUntil || c.waiters.Len() < shortQueue || c.cost < g.room(now)/2 {
		return false
	}
	g.refused.Add(1)
	g.shed(now, c)
	return true
}

func (g *Gate) shed(now time.Duration, c *client) {
	c.shedUntil = now + shedFor
	g.sheds.Store(true)
}

func (g *Gate) admit(now time.Duration, cost int) Ticket {
	cost = min(cost, g.limit.value/leastInside)
	g.inside++
	t := Ticket{gate: g, cost: cost, step: g.slots.take(now, cost)}
	g.limit.peak = max(g.limit.peak, g.slots.held)
	return t
}

func (g *Gate) enqueue(ctx context.Context, now time.Duration, r Request) *waiter {
	w := &waiter{Request: r, arrived: now, deadline: now + longestWait, left: ctx.Done(), done: make(chan struct{})}
	if d, ok := ctx.Deadline(); ok && r.Deadline.IsZero() {
		r.Deadline = d
	}
	if !r.Deadline.IsZero() {
		w.deadline = r.Deadline.Sub(g.start)
	}
	g.queues.push(w)
	if !g.ticking {
		g.ticking, g.looked, g.trend = true, now, trend{}
		if g.limit.samples.count == 0 {
			g.limit.begin(now, g.limit.value)
		}
		time.AfterFunc(tickEvery, g.tick)
	}
	return w
}

// Leave ends a request that the cluster has worked on. It must precede the end of the context, unless the caller has
// given up. Further calls do nothing.
func (t *Ticket) Leave() { t.leave(true) }

// Skip ends a request whose duration says nothing about the cluster: it was refused there, or it begins to wait for an
// event. Further calls of Skip and Leave do nothing.
func (t *Ticket) Skip() { t.leave(false) }

func (t *Ticket) leave(served bool) {
	g := t.gate
	if g == nil {
		return
	}
	t.gate = nil
	g.mu.Lock()
	defer g.mu.Unlock()
	g.inside--
	g.slots.release(t.step, t.cost)
	if served {
		g.limit.served += t.cost
	}
	if !g.ticking {
		return
	}
	now := g.now()
	if served {
		g.observe(now, t.waiter)
	}
	g.fill(now)
}

// observe learns from a request that the cluster has worked on. w is nil if it did not wait.
func (g *Gate) observe(now time.Duration, w *waiter) {
	if w == nil {
		g.trend.served++
		return
	}
	took := now - w.admitted
	select {
	case <-w.left:
		g.noteGaveUp(now, w.client)
		took = max(took, g.limit.target) // the answer would have come later
	default:
		g.trend.served++
	}
	if w.round == g.limit.round {
		g.limit.samples.add(took)
	}
}

// fill admits waiting requests up to the limit. While the callers grow, the newest come first: the callers of the oldest
// are the most likely to give up.
func (g *Gate) fill(now time.Duration) {
	g.slots.expire(now, g.limit.lease())
	for g.queues.waiting > 0 && g.slots.held < g.room(now) {
		w := g.queues.next(g.trend.growing())
		if err := g.hopeless(now, w, true); err != nil {
			g.giveUp(now, w, err)
			continue
		}
		w.ticket = g.admit(now, w.Cost)
		w.ticket.waiter, w.admitted = w, now
		if g.slots.held >= g.limit.value*9/10 { // others do not show what the limit does
			w.round = g.limit.round
		}
		g.end(w, nil)
	}
}

func (g *Gate) end(w *waiter, err error) {
	g.queues.remove(w)
	w.err = err
	close(w.done)
}

// Stats describes a Gate at one moment.
type Stats struct {
	Limit   int    // the cost that may be in progress
	Waiting int    // requests
	Refused uint64 // requests, since the start
}

// Stats returns the present figures.
func (g *Gate) Stats() Stats {
	g.mu.Lock()
	defer g.mu.Unlock()
	return Stats{Limit: g.limit.value, Waiting: g.queues.waiting, Refused: g.refused.Load()}
}
