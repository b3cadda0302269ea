package admission

import "time"

// Gate limits the work in progress, so that admitted requests are served quickly. It is safe for concurrent use.
//
// A request counts only during the lease in which it was admitted, and the next one. If it takes longer, it waits for
// something of its own, such as a failover or a lock, and must not keep other requests out.
type Gate struct {
	queues
	limit  limit
	lease  int64         // its number
	leased time.Duration // when it began
	inside int           // the cost in progress, of this lease and the one before
	recent int           // the part of this lease
	sample time.Duration // the last one of NoteLag
}

// NewGate returns an open gate.
func NewGate() *Gate { return newGate(leastLimit) }

// NewNodeGate returns an open gate for the reads or the writes that go to one node. The two together always admit what the node
// does not take for a backlog. A busy node works in batches, so it would serve fewer requests no faster.
func NewNodeGate() *Gate { return newGate(int(leastBacklog / 2)) }

func newGate(least int) *Gate {
	g := &Gate{limit: limit{value: max(initialLimit, least), least: least, target: leastTarget, round: 1}}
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
// its queue there, where no client gets its share. So the gate then admits less, until the requests wait at the gate.
func (g *Gate) NoteLag(waited time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lag, g.lagUntil, g.sample = min(g.sample, waited), 0, waited // a single request may have waited behind another one of its connection
	if g.lag >= leastLag {
		g.lagUntil = g.now() + lagLasts
	}
}

func (g *Gate) fits(held, _ int) bool {
	// A client without any request in progress does not wait for the long requests of a few others.
	if others := len(g.clients) - 1; held == 0 && 0 < others && others < leastInside {
		return true
	}
	if g.lagUntil != 0 && g.now() < g.lagUntil {
		return g.inside < max(g.limit.value/lagCut, leastLimit)
	}
	return g.inside < g.limit.value
}

func (g *Gate) take(t Ticket) Ticket {
	t.cost, t.lease = min(t.cost, g.limit.value/leastInside), g.lease
	g.inside, g.recent = g.inside+t.cost, g.recent+t.cost
	g.limit.peak = max(g.limit.peak, g.inside)
	if t.waiter != nil && g.inside >= g.limit.value { // others do not show what the limit does
		t.waiter.round = g.limit.round
	}
	return t
}

func (g *Gate) give(now time.Duration, t Ticket, served bool) {
	if t.lease >= g.lease-1 {
		g.inside -= t.cost
	}
	if t.lease == g.lease {
		g.recent -= t.cost
	}
	if !served {
		return
	}
	g.limit.served += t.cost
	if w := t.waiter; w != nil && w.round == g.limit.round {
		g.limit.samples = append(g.limit.samples, now-w.admitted)
	}
}

func (g *Gate) advance(now time.Duration, queued bool) {
	g.limit.advance(now, queued)
	if now-g.leased >= g.limit.patience() {
		g.lease, g.leased = g.lease+1, now
		g.inside, g.recent = g.recent, 0
	}
}
