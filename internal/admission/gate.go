package admission

import "time"

// Gate limits the work in progress, so that admitted requests are served quickly. It is safe for concurrent use.
//
// A request counts only during the window in which it was admitted, and the next one. If it takes longer, it waits for
// something of its own, such as a failover or a lock, and must not keep other requests out.
type Gate struct {
	queues
	limit          adaptiveLimit
	window         int64 // the number of the present window
	windowStart    time.Duration
	inFlight       int           // the cost in progress, of this window and the one before
	windowInFlight int           // the part of inFlight from this window
	lastLagSample  time.Duration // set by ObserveLag
}

// NewGate returns an open gate.
func NewGate() *Gate { return newGate(minLimit) }

// NewNodeGate returns an open gate for the reads or the writes that go to one node. The two together always admit what the node
// does not take for a backlog. A busy node works in batches, so it would serve fewer requests no faster.
func NewNodeGate() *Gate { return newGate(int(minBacklog / 2)) }

func newGate(floor int) *Gate {
	g := &Gate{limit: adaptiveLimit{value: max(initialLimit, floor), floor: floor, targetLatency: minTargetLatency, round: 1}}
	g.init(g)
	return g
}

// Limit returns the cost that may be in progress.
func (g *Gate) Limit() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.limit.value
}

// ObserveLag takes a sample of how long a request has waited before the server read it. A server without enough CPU time has
// its queue there, where no client gets its share. So the gate then admits less, until the requests wait at the gate.
func (g *Gate) ObserveLag(waited time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lag, g.lagUntil, g.lastLagSample = min(g.lastLagSample, waited), 0, waited // a single request may have waited behind another one of its connection
	if g.lag >= minLag {
		g.lagUntil = g.now() + lagDuration
	}
}

func (g *Gate) fits(held, _ int) bool {
	// A client without any request in progress does not wait for the long requests of a few others.
	if others := len(g.clients) - 1; held == 0 && 0 < others && others < minInFlight {
		return true
	}
	if g.lagUntil != 0 && g.now() < g.lagUntil {
		return g.inFlight < max(g.limit.value/lagLimitDivisor, minLimit)
	}
	return g.inFlight < g.limit.value
}

func (g *Gate) allocate(t Ticket) Ticket {
	t.cost, t.window = min(t.cost, g.limit.value/minInFlight), g.window
	g.inFlight, g.windowInFlight = g.inFlight+t.cost, g.windowInFlight+t.cost
	g.limit.peakInFlight = max(g.limit.peakInFlight, g.inFlight)
	if t.waiter != nil && g.inFlight >= g.limit.value { // others do not show what the limit does
		t.waiter.round = g.limit.round
	}
	return t
}

func (g *Gate) deallocate(now time.Duration, t Ticket, served bool) {
	if t.window >= g.window-1 {
		g.inFlight -= t.cost
	}
	if t.window == g.window {
		g.windowInFlight -= t.cost
	}
	if !served {
		return
	}
	g.limit.servedCost += t.cost
	if w := t.waiter; w != nil && w.round == g.limit.round {
		g.limit.samples = append(g.limit.samples, now-w.admittedAt)
	}
}

func (g *Gate) advance(now time.Duration, queued bool) {
	g.limit.advance(now, queued)
	if now-g.windowStart >= g.limit.stuckLatency() {
		g.window, g.windowStart = g.window+1, now
		g.inFlight, g.windowInFlight = g.windowInFlight, 0
	}
}
