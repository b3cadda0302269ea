package plan

import (
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Parameters of the guard, which slows transfers down.
const (
	guardEvery    = time.Second            // between two steps
	guardPatience = 5 * time.Second        // the window of client latency
	guardSettle   = 500 * time.Millisecond // until a step shows in the reports: a bit more than two heartbeats
	guardRequests = 20.0                   // a second; with fewer client requests, the guard is off
	guardCalms    = 12                     // number of remembered usual p99s, guardPatience apart

	guardBegin = 1.0 / 16 // the first share
	guardFloor = 0.005    // the lowest share
	guardCreep = 1.1      // factor of a step up, once a share was too high

	// Unless an operator sets it, the limit is guardTolerance times the usual p99, and at least guardLeast. A full link or disk
	// exceeds that. Sharing the cores with transfers usually does not, and slower transfers would only prolong it.
	guardTolerance = 3
	guardLeast     = 20 * time.Millisecond

	// A missing copy is a risk, so repairs have a share of their own, which falls only above repairTolerance times the limit. That
	// share is of repairAmple bytes a second, which most links carry beside their clients. Repairs get more only when moves do.
	repairTolerance = 2
	repairAmple     = 8 << 20
	repairBegin     = 1.0 / 4  // three senders then exceed a link of 3 MiB/s only briefly
	repairFloor     = 1.0 / 16 // 512 KiB/s, which is above the lowest rate of moves
)

// share is a part of a rate. It is found as TCP finds its window: it doubles at each step until latency exceeds the limit. From
// then on, a step halves it if latency is too high, and otherwise adds a tenth.
type share struct {
	part     float64 // up to 1
	creeping bool    // it was too high during the present transfers
}

func (s *share) step(slow bool, floor float64) {
	switch {
	case slow:
		s.part, s.creeping = max(s.part/2, floor), true
	case s.creeping:
		s.part = min(s.part*guardCreep, 1)
	default:
		s.part = min(s.part*2, 1)
	}
}

// guard derives the shares of moves and of repairs from client latency.
//
// The guard is pure: look receives all its input. It judges a step by requests that were answered after the step took effect, so
// it does not react twice to the same cause.
type guard struct {
	moves     share           // of the rate, at least guardFloor
	repairs   share           // of repairAmple, at least repairFloor
	watching  bool            // at the last look, the guard was on and there were clients
	guarding  bool            // and there were transfers
	stepped   time.Time       // when the shares were last judged
	threshold time.Duration   // latency limit at the last look; 0: off or unknown
	calm      []time.Duration // the newest usual p99s, oldest first
	calmSince time.Time       // begin of the time that the next usual p99 covers
}

func newGuard() guard { return guard{moves: share{part: 1}, repairs: share{part: 1}} }

// need says what the transfers in progress are for. The highest one counts.
type need uint8

const (
	needMove   need = iota
	needRepair      // a partition lacks copies
	needWrites      // a partition takes no writes until it has another copy
)

// guardLook is the guard's input.
type guardLook struct {
	now      time.Time
	settings *kringv1.Guard
	moving   bool // transfers are in progress
	need     need
	recent   clientWait // in the last guardPatience
	fresh    clientWait // requests answered since guard.evidenceFrom
	harmed   clientWait // the same, judged by the limit of repairs
}

// evidenceFrom returns the time since which the reports of latency reflect the current share.
func (g *guard) evidenceFrom() time.Time { return g.stepped.Add(guardSettle) }

// look processes one input and takes a step if one is due.
func (g *guard) look(l guardLook) {
	g.learn(l)
	g.watching = g.watches(l)
	switch {
	case !g.watching:
		g.guarding, g.threshold, g.moves, g.repairs = false, 0, share{part: 1}, share{part: 1}
		return
	case !l.moving:
		g.guarding, g.threshold, g.moves, g.repairs = false, 0, share{part: guardBegin}, share{part: repairBegin}
		return
	case !g.guarding: // transfers or client requests have started
		g.guarding, g.stepped, g.moves, g.repairs = true, l.now, share{part: guardBegin}, share{part: repairBegin}
	}
	switch l.need {
	case needMove:
		g.repairs = share{part: repairBegin}
	case needWrites: // clients wait for this repair, so a slower one would only harm them
		g.repairs = share{part: 1}
	case needRepair:
	}
	g.threshold = g.allowed(l.settings)
	if g.threshold == 0 || l.now.Sub(g.stepped) < guardEvery || l.fresh.requests == 0 {
		return
	}
	g.stepped = l.now
	g.moves.step(l.fresh.slow(), guardFloor)
	if l.need == needRepair {
		g.repairs.step(l.harmed.slow(), repairFloor)
	}
}

// watches reports whether the guard is on and there are enough client requests.
func (g *guard) watches(l guardLook) bool {
	least := guardRequests
	if g.guarding {
		least /= 2 // avoids switching on and off repeatedly
	}
	return !l.settings.GetOff() && l.recent.perSecond >= least
}

// learn records the usual p99 while transfers cannot be the cause of latency: there are none, or they have the lowest share. If
// this leader knows no usual p99 yet, the first share must do.
func (g *guard) learn(l guardLook) {
	lowest := g.moves.part == guardFloor && (l.need == needMove || g.repairs.part == repairFloor)
	innocent := !l.moving || g.guarding && (lowest || len(g.calm) == 0)
	if !innocent || l.recent.perSecond < guardRequests/2 || g.calmSince.IsZero() {
		g.calmSince = l.now
	}
	if l.now.Sub(g.calmSince) < guardPatience {
		return
	}
	g.calm, g.calmSince = append(g.calm, l.recent.p99), l.now
	g.calm = g.calm[max(len(g.calm)-guardCalms, 0):]
}

// allowed returns the p99 above which transfers slow down; 0: unknown yet. It uses the median of the usual p99s, because a
// failure often comes just before a repair.
func (g *guard) allowed(s *kringv1.Guard) time.Duration {
	if s.GetP99Micros() > 0 {
		return time.Duration(s.GetP99Micros()) * time.Microsecond
	}
	if len(g.calm) == 0 {
		return 0
	}
	return max(guardTolerance*median(g.calm), guardLeast)
}

// median returns 0 for an empty list.
func median(of []time.Duration) time.Duration {
	if len(of) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(of))
	return sorted[len(sorted)/2]
}
