package admission

import (
	"context"
	"hash/maphash"
	"maps"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/ring"
)

// Kind separates requests of which one kind can be held up while the others are not.
type Kind uint8

// The kinds of lanes.
const (
	Read Kind = iota
	Write
	Listing
)

// Lane names the requests that wait for the same nodes. With only a Kind, it has those that need any nodes.
type Lane struct {
	Kind   Kind
	node   ring.NodeID
	inSync uint64 // a hash of the nodes for which a small write waits; 0: the requests differ in their work
}

var laneSeed = maphash.MakeSeed()

// LaneOf returns the lane of a request that node serves for p. Large values have their own, because they may also wait
// for the network.
func LaneOf(kind Kind, node ring.NodeID, p *ring.Partition, cost int) Lane {
	l := Lane{Kind: kind, node: node}
	for i := 0; kind == Write && cost <= maxSmallCost && i < len(p.InSync); i++ {
		l.inSync += maphash.String(laneSeed, string(p.InSync[i].Node))
	}
	return l
}

// Gates has a gate for each lane of one sender. It is safe for concurrent use.
type Gates struct {
	*floods
	counts [Listing + 1]counts
	drain  drain

	mu     sync.RWMutex
	byLane map[Lane]*gate
}

// drain is a time in which all full lanes cut their windows. They do so together, because the nodes share their work as
// replicas. A lane that is slower than its node's other lanes begins one itself, unless the nodes have just done so.
type drain struct{ from, until, next atomic.Int64 }

func (d *drain) begin(now, latency, next time.Duration) {
	if int64(now) >= d.until.Load() {
		d.from.Store(int64(now))
	}
	d.until.Store(max(d.until.Load(), int64(now+3*latency)))
	d.next.Store(int64(now + next))
}

// NewGates returns open gates.
func NewGates() *Gates { return &Gates{floods: newFloods(), byLane: map[Lane]*gate{}} }

func (s *Gates) gate(l Lane) *gate {
	s.mu.RLock()
	g := s.byLane[l]
	s.mu.RUnlock()
	if g != nil {
		return g
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byLane[l] == nil {
		maps.DeleteFunc(s.byLane, func(_ Lane, g *gate) bool { // lanes end when replicas move
			g.mu.Lock()
			defer g.mu.Unlock()
			return len(g.clients) == 0 && g.now()-g.activeAt > maxWait
		})
		g = &gate{drain: &s.drain, fresh: true, grant: new(Grant)}
		g.floor, g.limit = mixedWindow, minInFlight
		if l.inSync != 0 {
			g.floor = 1
		}
		g.init(g, s.floods, &s.counts[l.Kind])
		g.trackLeaks()
		s.byLane[l] = g
	}
	return s.byLane[l]
}

// Enter waits for the request's turn. The errors are those of Budget.Acquire.
func (s *Gates) Enter(ctx context.Context, l Lane, r Request) (*Turn, error) {
	ticket, err := s.gate(l).Acquire(ctx, r)
	if err != nil {
		return nil, err
	}
	return &Turn{ticket: ticket, flight: ticket.flight}, nil
}

// ShouldRefuse is Budget.ShouldRefuse for a lane.
func (s *Gates) ShouldRefuse(l Lane, r *Request, wouldWait bool) (pause time.Duration, refused bool) {
	return s.gate(l).ShouldRefuse(r, wouldWait)
}

// Stats returns the figures of all lanes of a kind.
func (s *Gates) Stats(kind Kind) Stats { return s.counts[kind].stats() }

// Limit returns the cost that may be in progress in all lanes of a kind.
func (s *Gates) Limit(kind Kind) (sum int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for l, g := range s.byLane {
		if l.Kind == kind {
			g.mu.Lock()
			sum += g.window()
			g.mu.Unlock()
		}
	}
	return sum
}

// gate keeps in flight what its lane answers within the horizon that the node has granted.
//
// Invariant: time alone never makes room, except for one probe in each minPause without an answer. So a lane that slows
// down gets fewer requests, and never more.
type gate struct {
	queues
	grant        *Grant
	drain        *drain
	floor, limit int
	least        time.Duration // the latency in the last drain, unless it has fallen since
	fresh        bool          // no request has ended since the lane was idle

	inFlight   int // the cost of the requests of this generation
	generation int // rises when a probe has overtaken all requests in flight
	delivered  int // the cost of all answered requests

	admittedAt, activeAt time.Duration // when a request last began, and when one last ended or began alone
	measuredAt           time.Duration // when setLimit was called
	drainedAt            time.Duration // when a drain last set least
	deliveredBefore      int           // delivered at measuredAt
}

// flight is the state of a gate when it admitted a request.
type flight struct {
	delivered, generation int
	inDrain, isProbe      bool
	grant                 atomic.Pointer[Grant] // came with the answer; nil: none did
}

func (g *gate) horizon() time.Duration { return max(g.grant.Horizon, minHorizon, 2*g.least) }

func (g *gate) drains() bool {
	return g.latency > minHorizon/2 && int64(g.now()) < g.drain.until.Load()
}

// stalls reports whether the lane has answered nothing within the horizon. One request may be late for its own reasons.
func (g *gate) stalls() bool { return g.inFlight > 1 && g.now()-g.activeAt > g.horizon() }

func (g *gate) window() int {
	switch {
	case g.grant.Roomy:
		return max(g.limit, initialWindow)
	case g.stalls():
		return g.floor
	case g.fresh:
		return max(g.limit, initialWindow)
	case g.drains():
		return max(g.limit/drainDivisor, g.floor)
	}
	return max(g.limit, g.floor)
}

func (g *gate) wantsProbe() bool { return g.now()-max(g.activeAt, g.admittedAt) >= minPause }

func (g *gate) fits(held, _ int) bool {
	// A client without any request in progress does not wait for the long requests of a few others.
	others := len(g.clients) - 1
	return g.inFlight < g.window() || held == 0 && 0 < others && others < minInFlight || g.wantsProbe()
}

func (g *gate) allocate(t Ticket) Ticket {
	if g.inFlight == 0 {
		g.fresh, g.activeAt = g.fresh || t.admittedAt-g.activeAt > g.horizon(), t.admittedAt
	}
	t.cost = min(t.cost, max(g.window()/minInFlight, 1))
	t.flight = &flight{
		delivered: g.delivered, generation: g.generation,
		inDrain: g.drains(), isProbe: t.admittedAt-g.activeAt >= minPause,
	}
	g.inFlight, g.admittedAt = g.inFlight+t.cost, t.admittedAt
	return t
}

func (g *gate) deallocate(now time.Duration, t Ticket, served bool) {
	f, took := t.flight, now-t.admittedAt
	if grant := f.grant.Load(); grant != nil {
		g.grant = grant
		if grant.Drain {
			g.drain.begin(now, took, 2*drainPeriod)
		}
	}
	g.activeAt, g.fresh = now, false
	if f.generation != g.generation {
		return
	}
	g.inFlight -= t.cost
	if served && f.isProbe && f.delivered == g.delivered && took < g.horizon()/2 {
		g.generation, g.inFlight = g.generation+1, 0 // the others wait for something of their own
	}
	if served {
		g.delivered += t.cost
	}
	switch from := time.Duration(g.drain.from.Load()); {
	case !f.inDrain || took < minHorizon/8: // a stall that has ended needs no drain
		g.measure(now, took, g.delivered-f.delivered, served)
	case !served || t.admittedAt-from < g.latency: // the queues have had no time to drain
	case g.drainedAt > from: // a later request may share its batch with those after the drain
		g.least = min(g.least, took)
	default:
		if took > g.horizon() {
			g.drain.next.Store(g.drain.until.Load()) // other lanes may be as slow
		}
		g.least, g.drainedAt = took, now
	}
}

// measure sets the limit from a request, during which so much was answered.
func (g *gate) measure(now, took time.Duration, answered int, served bool) {
	// The window at most doubles with each round trip, because a few quick answers say little about the rate. The root
	// lets small windows gain on large ones, so that the senders of one node get similar shares.
	horizon := g.horizon()
	measured := scale(answered+int(2*math.Sqrt(float64(answered))), horizon, max(took, horizon/2))
	switch passed := now - g.measuredAt; {
	case took > horizon:
		g.setLimit(now, measured)
		if served && g.waiting.Load() > 0 && int64(now) >= g.drain.next.Load() {
			g.drain.begin(now, took, drainPeriod)
		}
	case served && passed > horizon: // a window that is not used proves nothing
		g.setLimit(now, max(g.limit/2, scale(g.delivered-g.deliveredBefore, horizon, passed)))
	}
	if served {
		g.limit, g.latency = max(g.limit, measured), took
		g.least -= max(g.least-took, 0) / 8
	}
}

func (g *gate) setLimit(now time.Duration, limit int) {
	g.limit, g.measuredAt, g.deliveredBefore = limit, now, g.delivered
}

func scale(n int, by, over time.Duration) int { return int(time.Duration(n) * by / over) }

// Turn is a request's place in a window. It is safe for concurrent use. A nil Turn does nothing.
type Turn struct {
	ticket Ticket
	flight *flight
	ended  atomic.Bool
}

// Granted passes on what a node has sent with an answer.
func (t *Turn) Granted(g *Grant) {
	if t != nil && g != nil {
		t.flight.grant.Store(g)
	}
}

// End frees the place of a request that was served. Only the first call of End or Leave counts.
func (t *Turn) End() { t.end(true) }

// Leave frees the place of a request that got no answer, or that begins to wait for something of its own, such as a
// lock or a failover.
func (t *Turn) Leave() { t.end(false) }

func (t *Turn) end(served bool) {
	if t != nil && !t.ended.Swap(true) {
		t.ticket.release(served)
	}
}
