package admission

import "time"

// lag is how long requests wait before the server reads them. A server without enough CPU time has its queue there, where
// no gate sees it, no client gets its share and no refusal is early. So a gate that lags admits less. The server then has the
// time to read the requests, and they wait at the gate.
type lag struct {
	previous time.Duration // the last sample
	until    time.Duration // the server counts as lagging

	longest     time.Duration // of the samples since the server began to lag
	recentUntil time.Duration // a short sample does not end this
}

// at returns how long a request that has arrived recently may have waited in its socket.
func (l *lag) at(now time.Duration) time.Duration {
	if now >= l.recentUntil {
		return 0
	}
	return l.longest
}

const (
	longLag     = 40 * time.Millisecond
	lagLasts    = 200 * time.Millisecond
	lagIsRecent = time.Second
)

// NoteLag takes a sample of how long a request has waited before the server read it.
func (g *Gate) NoteLag(waited time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case waited < longLag:
		g.lag.until = 0
	case g.lag.previous >= longLag: // a single request may have waited behind another one of its connection
		now := g.now()
		g.lag.longest = max(g.lag.at(now), waited)
		g.lag.until, g.lag.recentUntil = now+lagLasts, now+lagIsRecent
		g.limit.saturated = g.limit.saturated || g.ticking
	}
	g.lag.previous = waited
}

// room returns the cost that may be in progress now.
func (g *Gate) room(now time.Duration) int {
	if now < g.lag.until {
		return max(g.limit.value/8, leastLimit)
	}
	return g.limit.value
}
