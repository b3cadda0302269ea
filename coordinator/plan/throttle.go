package plan

import (
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Parameters of the throttle, which slows moves down.
const (
	throttleEvery    = time.Second            // between two steps
	latencyWindow    = 5 * time.Second        // the window of client latency
	throttleSettle   = 500 * time.Millisecond // until a step shows in the reports: a bit more than two heartbeats
	throttleRequests = 20.0                   // a second; with fewer client requests, the throttle is off
	throttleCalms    = 12                     // number of remembered usual p99s, latencyWindow apart

	throttleBegin = 1.0 / 16 // the first share
	throttleFloor = 0.005    // the lowest share
	throttleCreep = 1.1      // factor of a step up, once a share was too high

	// Unless an operator sets it, the threshold is throttleTolerance times the usual p99, and at least throttleLeast. A full link or disk
	// exceeds that. Sharing the cores with moves usually does not, and slower moves would only prolong it.
	throttleTolerance = 3
	throttleLeast     = 20 * time.Millisecond

	// The latency of busy nodes comes from the clients' own load, and often only the moves can end that. So their share stays at
	// throttleBusyFloor or above, until a p99 of throttleDanger shows that requests may soon fail. A
	// threshold that an operator has set holds on busy nodes too.
	throttleBusyFloor = 0.4
	throttleDanger    = 500 * time.Millisecond

	// The usual p99 is at most forgetFactor times the present one, if that rests on so many requests.
	forgetFactor, forgetRequests = 2, 50

	// A missing copy is a risk, so re-replications have a higher threshold, by this factor, and a higher first share.
	rereplicationTolerance, rereplicationBegin = 2, 1.0 / 4
)

// throttle finds the share of the rate limit that moves may use, as TCP finds its window. The share doubles at each step until client
// latency exceeds the threshold. From then on, a step halves it if latency is too high, and otherwise adds a tenth. Several
// cuts in a row may have had another cause, such as a failover. The share then doubles until only the first cut is left.
//
// The throttle is pure: look receives all its input. It judges a step by requests that were answered after the step took effect, so
// it does not react twice to the same cause.
type throttle struct {
	share      float64         // from throttleFloor to 1
	creeping   bool            // it was too high during the present moves
	cutting    bool            // the last step was a cut
	lowest     bool            // the share has reached throttleFloor, and has not doubled since
	resume     float64         // the share after the first of the last cuts in a row; 0: a return to it has failed
	watching   bool            // at the last look, the throttle was on and there were clients
	throttling bool            // and there were moves
	light      bool            // at the last look, the nodes were not busy, and client latency was low
	stepped    time.Time       // when the share was last judged
	threshold  time.Duration   // latency limit at the last look; 0: off or unknown
	calm       []time.Duration // the newest usual p99s, oldest first
	calmLoad   float64         // the load of clients during the newest of them
	calmSince  time.Time       // begin of the time that the next usual p99 covers
}

// need says what the moves in progress are for. The highest one counts.
type need uint8

const (
	needMove          need = iota
	needRereplication      // a partition lacks copies
	needWrites             // a partition takes no writes until it has another copy
)

// throttleLook is the throttle's input.
type throttleLook struct {
	now      time.Time
	settings *kringv1.Guard
	moving   bool // moves are in progress
	need     need
	load     float64    // of all calls for clients, in small requests a second; not all of them have a latency
	busy     bool       // a node that works for moves is short of CPU time, and no link limits them
	rare     bool       // the load comes in bursts, with idle seconds in between
	recent   clientWait // in the last latencyWindow
	fresh    clientWait // requests answered since throttle.evidenceFrom
}

// clients returns the load of clients. Nodes of older releases report none, so the number of latencies counts too.
func (l *throttleLook) clients() float64 { return max(l.load, l.recent.perSecond) }

// evidenceFrom returns the time since which the reports of latency reflect the current share.
func (g *throttle) evidenceFrom() time.Time { return g.stepped.Add(throttleSettle) }

// look processes one input and takes a step if one is due.
func (g *throttle) look(l throttleLook) {
	g.learn(l)
	least := throttleRequests
	if g.throttling {
		least /= 2 // avoids switching on and off repeatedly
	}
	g.watching = !l.settings.GetOff() && !l.rare && l.clients() >= least
	g.light = !l.busy && !g.creeping && l.recent.p99 <= max(g.threshold, throttleLeast)
	if !g.watching || !g.throttling || !l.moving {
		g.throttling, g.stepped, g.threshold, g.share, g.creeping = g.watching && l.moving, l.now, 0, throttleBegin, false
		if !g.watching {
			g.share = 1
		}
		return
	}
	if l.need > needMove && !g.creeping {
		g.share = max(g.share, rereplicationBegin)
	}
	g.threshold = g.allowed(l)
	if g.threshold == 0 || l.now.Sub(g.stepped) < throttleEvery || l.fresh.requests == 0 && l.recent.requests > 0 {
		return
	}
	g.stepped = l.now
	floored := l.busy && l.fresh.p99 < throttleDanger && l.settings.GetP99Micros() == 0
	slow := l.fresh.slow()
	g.noteCut(slow)
	switch {
	case floored && (slow || g.share < throttleBusyFloor):
		g.share, g.creeping = min(max(g.share/2, throttleBusyFloor), g.share*2), g.creeping || slow
	case slow:
		g.share, g.creeping = max(g.share/2, throttleFloor), true
	case g.creeping:
		g.share = min(max(g.share*throttleCreep, min(g.share*2, g.resume)), 1)
	default:
		g.share = min(g.share*2, 1)
	}
}

// noteCut sets the share to resume. If the way back to it raises the latency again, the moves were the cause.
func (g *throttle) noteCut(cuts bool) {
	switch {
	case !cuts, g.cutting && g.creeping:
	case g.creeping && g.share <= g.resume:
		g.resume = 0
	default:
		g.resume = g.share / 2
	}
	g.cutting = cuts
}

// learn records the usual p99 while moves cannot be the cause of latency: there are none, or they have the lowest share. If
// this leader knows no usual p99 yet, the first share must do.
//
// Latency that stays high at the lowest share comes from the clients' own load, and only the moves can end it. So it replaces all
// earlier figures, and the share starts again. Each pause of that load raises the share a little, so it counts as the lowest
// until it has doubled.
func (g *throttle) learn(l throttleLook) {
	g.forget(l)
	g.lowest = g.throttling && (g.share == throttleFloor || g.lowest && g.share < 2*throttleFloor)
	innocent := !l.moving || g.lowest || g.throttling && len(g.calm) == 0
	if !innocent || l.clients() < throttleRequests/2 || g.calmSince.IsZero() {
		g.calmSince = l.now
	}
	if l.now.Sub(g.calmSince) < latencyWindow {
		return
	}
	if g.lowest && l.settings.GetP99Micros() == 0 {
		g.calm, g.creeping = nil, false
	}
	g.calm, g.calmSince, g.calmLoad = append(g.calm, l.recent.p99), l.now, l.clients()
	g.calm = g.calm[max(len(g.calm)-throttleCalms, 0):]
}

// forget drops usual p99s that are far too high, such as those of a bulk load before a join. Moves can only raise latency, so a low one is
// evidence even while they run. If the load has fallen too, the share starts again, and the throttle learns at the first share.
func (g *throttle) forget(l throttleLook) {
	if l.recent.requests < forgetRequests || g.usual() <= max(forgetFactor*l.recent.p99, throttleLeast/throttleTolerance) {
		return
	}
	if l.clients() < g.calmLoad/forgetFactor && l.settings.GetP99Micros() == 0 {
		g.calm, g.calmSince, g.throttling = nil, l.now, false
	}
	for i := range g.calm {
		g.calm[i] = min(g.calm[i], forgetFactor*l.recent.p99)
	}
}

// usual returns the p99 without moves; 0: unknown yet. It is the median of the recorded ones, because a
// failure often comes just before a re-replication. If the last three are higher, the load has risen, and the lowest of them counts.
func (g *throttle) usual() time.Duration {
	n := len(g.calm)
	if n == 0 {
		return 0
	}
	return max(slices.Sorted(slices.Values(g.calm))[n/2], slices.Min(g.calm[max(n-3, 0):]))
}

// allowed returns the p99 above which moves slow down; 0: unknown yet.
func (g *throttle) allowed(l throttleLook) time.Duration {
	threshold := time.Duration(l.settings.GetP99Micros()) * time.Microsecond
	if threshold == 0 && len(g.calm) > 0 {
		threshold = max(throttleTolerance*g.usual(), throttleLeast)
	}
	if l.need > needMove {
		threshold *= rereplicationTolerance
	}
	return threshold
}
