package admission

import "time"

// leastInside is how many requests fit in a gate, whatever they cost. So one large request keeps no others out.
const leastInside = 8

// Gate limits the work in progress, so that admitted requests are served quickly. It is safe for concurrent use.
type Gate struct {
	queues
	limit  limit
	slots  slots
	sample time.Duration // the last one of NoteLag
	queued bool          // requests have waited at the last look
}

// NewGate returns an open gate.
func NewGate() *Gate {
	g := &Gate{limit: newLimit()}
	g.init(g)
	return g
}

// Limit returns the cost that may be in progress.
func (g *Gate) Limit() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.limit.value
}

// NoteLag takes a sample of how long a request has waited before the server read it. A server without enough CPU time has
// its queue there, where no client gets its share. So the gate then admits an eighth, until the requests wait at the gate.
func (g *Gate) NoteLag(waited time.Duration) {
	const long, lasts = 40 * time.Millisecond, 200 * time.Millisecond
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lag, g.lagUntil = min(g.sample, waited), 0 // a single request may have waited behind another one of its connection
	if g.lag >= long {
		g.lagged = g.now()
		g.lagUntil = g.lagged + lasts
	}
	g.sample = waited
}

func (g *Gate) fits(_, _ int) bool {
	if g.lagUntil != 0 && g.now() < g.lagUntil {
		return g.slots.held < max(g.limit.value/8, leastLimit)
	}
	return g.slots.held < g.limit.value
}

func (g *Gate) take(now time.Duration, t Ticket) Ticket {
	g.slots.expire(now, g.limit.lease())
	t.cost = min(t.cost, g.limit.value/leastInside)
	t.step = g.slots.take(now, t.cost)
	g.limit.peak = max(g.limit.peak, g.slots.held)
	if t.waiter != nil && g.slots.held >= g.limit.value*9/10 { // others do not show what the limit does
		t.waiter.round = g.limit.round
	}
	return t
}

func (g *Gate) give(now time.Duration, t Ticket, served bool) {
	g.slots.release(t.step, t.cost)
	if !served {
		return
	}
	g.limit.served += t.cost
	if w := t.waiter; w != nil && w.round == g.limit.round {
		g.limit.samples.add(now - w.admitted)
	}
}

func (g *Gate) advance(now time.Duration, queued bool) {
	switch {
	case !queued:
		g.limit.rest(now)
	case !g.queued && g.limit.samples.count == 0:
		g.limit.begin(now, g.limit.value)
	default:
		g.limit.adjust(now)
	}
	g.queued = queued
	g.slots.expire(now, g.limit.lease())
}
