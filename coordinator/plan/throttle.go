package plan

import (
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Parameters of the throttle, which slows moves down.
const (
	throttleEvery    = time.Second            // between two steps
	throttlePatience = 5 * time.Second        // the window of client latency
	throttleSettle   = 500 * time.Millisecond // until a step shows in the reports: a bit more than two heartbeats
	throttleRequests = 20.0                   // a second; with fewer client requests, the throttle is off
	throttleCalms    = 12                     // number of remembered usual p99s, throttlePatience apart

	throttleBegin = 1.0 / 16 // the first share
	throttleFloor = 0.005    // the lowest share
	throttleCreep = 1.1      // factor of a step up, once a share was too high

	// Unless an operator sets it, the limit is throttleTolerance times the usual p99, and at least throttleLeast. A full link or disk
	// exceeds that. Sharing the cores with moves usually does not, and slower moves would only prolong it.
	throttleTolerance = 3
	throttleLeast     = 20 * time.Millisecond

	// A missing copy is a risk, so re-replications have a share of their own, which falls only above rereplicationTolerance
	// times the limit. That share is of rereplicationAmple bytes a second, which most links carry beside their clients.
	// Re-replications get more only when other moves do.
	rereplicationTolerance = 2
	rereplicationAmple     = 8 << 20
	rereplicationBegin     = 1.0 / 4  // three senders then exceed a link of 3 MiB/s only briefly
	rereplicationFloor     = 1.0 / 16 // 512 KiB/s, which is above the lowest rate of other moves
)

// share is a part of a rate. It is found as TCP finds its window: it doubles at each step until latency exceeds the limit. From
// then on, a step halves it if latency is too high, and otherwise adds a tenth.
type share struct {
	part     float64 // up to 1
	creeping bool    // it was too high during the present moves
}

func (s *share) step(slow bool, floor float64) {
	switch {
	case slow:
		s.part, s.creeping = max(s.part/2, floor), true
	case s.creeping:
		s.part = min(s.part*throttleCreep, 1)
	default:
		s.part = min(s.part*2, 1)
	}
}

// throttle derives the shares of re-replications and of other moves from client latency.
//
// The throttle is pure: look receives all its input. It judges a step by requests that were answered after the step took effect, so
// it does not react twice to the same cause.
type throttle struct {
	moves          share           // of the rate, at least throttleFloor
	rereplications share           // of rereplicationAmple, at least rereplicationFloor
	watching       bool            // at the last look, the throttle was on and there were clients
	throttling     bool            // and there were moves
	stepped        time.Time       // when the shares were last judged
	threshold      time.Duration   // latency limit at the last look; 0: off or unknown
	calm           []time.Duration // the newest usual p99s, oldest first
	calmSince      time.Time       // begin of the time that the next usual p99 covers
}

func newThrottle() throttle { return throttle{moves: share{part: 1}, rereplications: share{part: 1}} }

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
	recent   clientWait // in the last throttlePatience
	fresh    clientWait // requests answered since throttle.evidenceFrom
	harmed   clientWait // the same, judged by the limit of re-replications
}

// evidenceFrom returns the time since which the reports of latency reflect the current share.
func (g *throttle) evidenceFrom() time.Time { return g.stepped.Add(throttleSettle) }

// look processes one input and takes a step if one is due.
func (g *throttle) look(l throttleLook) {
	g.learn(l)
	g.watching = g.watches(l)
	switch {
	case !g.watching:
		g.throttling, g.threshold, g.moves, g.rereplications = false, 0, share{part: 1}, share{part: 1}
		return
	case !l.moving:
		g.throttling, g.threshold, g.moves, g.rereplications = false, 0, share{part: throttleBegin}, share{part: rereplicationBegin}
		return
	case !g.throttling: // moves or client requests have started
		g.throttling, g.stepped, g.moves, g.rereplications = true, l.now, share{part: throttleBegin}, share{part: rereplicationBegin}
	}
	switch l.need {
	case needMove:
		g.rereplications = share{part: rereplicationBegin}
	case needWrites: // clients wait for this re-replication, so a slower one would only harm them
		g.rereplications = share{part: 1}
	case needRereplication:
	}
	g.threshold = g.allowed(l.settings)
	if g.threshold == 0 || l.now.Sub(g.stepped) < throttleEvery || l.fresh.requests == 0 {
		return
	}
	g.stepped = l.now
	g.moves.step(l.fresh.slow(), throttleFloor)
	if l.need == needRereplication {
		g.rereplications.step(l.harmed.slow(), rereplicationFloor)
	}
}

// watches reports whether the throttle is on and there are enough client requests.
func (g *throttle) watches(l throttleLook) bool {
	least := throttleRequests
	if g.throttling {
		least /= 2 // avoids switching on and off repeatedly
	}
	return !l.settings.GetOff() && l.recent.perSecond >= least
}

// learn records the usual p99 while moves cannot be the cause of latency: there are none, or they have the lowest share. If
// this leader knows no usual p99 yet, the first share must do.
func (g *throttle) learn(l throttleLook) {
	lowest := g.moves.part == throttleFloor && (l.need == needMove || g.rereplications.part == rereplicationFloor)
	innocent := !l.moving || g.throttling && (lowest || len(g.calm) == 0)
	if !innocent || l.recent.perSecond < throttleRequests/2 || g.calmSince.IsZero() {
		g.calmSince = l.now
	}
	if l.now.Sub(g.calmSince) < throttlePatience {
		return
	}
	g.calm, g.calmSince = append(g.calm, l.recent.p99), l.now
	g.calm = g.calm[max(len(g.calm)-throttleCalms, 0):]
}

// allowed returns the p99 above which moves slow down; 0: unknown yet. It uses the median of the usual p99s, because a
// failure often comes just before a re-replication.
func (g *throttle) allowed(s *kringv1.Guard) time.Duration {
	if s.GetP99Micros() > 0 {
		return time.Duration(s.GetP99Micros()) * time.Microsecond
	}
	if len(g.calm) == 0 {
		return 0
	}
	return max(throttleTolerance*median(g.calm), throttleLeast)
}

// median returns 0 for an empty list.
func median(of []time.Duration) time.Duration {
	if len(of) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(of))
	return sorted[len(sorted)/2]
}
