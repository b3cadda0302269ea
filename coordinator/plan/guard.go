package plan

import (
	"math"
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Parameters of the guard, which slows transfers down.
const (
	guardEvery     = time.Second // between two steps
	guardPatience  = 5 * time.Second
	guardDown      = 0.5  // factor for the share in use when client latency is too high
	guardSeek      = 2.0  // highest factor of a step up, and the first one until a share is too high
	guardCreep     = 1.15 // factor of the first step up near a share that was too high
	guardFast      = 2.0  // exponent by which that factor grows; guardSlow after two similar shares were too high
	guardSlow      = 1.2
	guardSure      = 2.0   // standard deviations by which the number of late requests may exceed the expected number
	guardNear      = 0.7   // part of the share that was too high to which the guard returns quickly
	guardFloor     = 0.005 // the lowest share
	guardBegin     = 0.02  // the first share if the p99 from before the transfers is known
	guardTolerance = 1.3   // factor for the p99 from before the transfers
	guardLeast     = 5 * time.Millisecond
	guardRequests  = 20.0 // a second; with fewer client requests, the guard is off
	// guardEvidence is the number of requests needed for a p99. If there are fewer after a step, the guard waits for
	// more, up to guardPatience.
	guardEvidence = 100
	guardSettle   = 500 * time.Millisecond // until a step shows in gateway reports: a bit more than two heartbeats
	guardCalms    = 12                     // number of remembered p99s from before the transfers, guardPatience apart
	guardRenew    = time.Minute            // of high latency at the lowest share: transfers are not the cause
	// guardBelieves is the highest factor by which the baseline rises in one step: a cluster in trouble is no baseline.
	guardBelieves = 3
)

// guard is the controller that derives a share of the transfer rate from client latency. It is pure: look receives all
// its input. It judges each step by requests that were answered after the step took effect, so it does not react twice
// to the same cause. A step down starts from the rate in use, which may be far below the share.
//
// If there are clients, transfers start slowly, near the lowest share. While nothing moves, the guard records the usual
// p99. It uses the median of several, since a failure often comes just before a repair.
type guard struct {
	share     float64         // of the rate: guardFloor to 1
	high      float64         // the last share that was too high; 0: none
	returning bool            // to high
	factor    float64         // of the next step up, unless returning
	growth    float64         // exponent by which factor grows with each step
	stepped   time.Time       // when share was last judged; zero: never
	calm      []time.Duration // the newest p99s without transfers, oldest first
	calmed    time.Time       // time of the newest value in calm
	baseline  time.Duration   // p99 without transfers, taken when they started or at the lowest share; 0: unknown
	guarding  bool            // at the last look
	slow      time.Time       // since when share has been guardFloor during transfers; zero: it is higher
	threshold time.Duration   // latency limit at the last look; 0: off or unknown
}

// clientWait summarizes the latency of client requests in a period.
type clientWait struct {
	requests  uint64
	perSecond float64
	errors    float64 // a second
	p50, p99  time.Duration
	// late counts the requests that took longer than a threshold, and others counts all requests. Both omit the time
	// slot with the most late requests: a single disk stall delays all requests at that moment, with or without
	// transfers.
	late, others uint64
}

// slow reports whether more requests were late than a p99 at the threshold explains.
func (w clientWait) slow() bool {
	expected := float64(w.others) / 100
	return float64(w.late) > expected+guardSure*math.Sqrt(expected)
}

// guardLook is the guard's input.
type guardLook struct {
	now      time.Time
	settings *kringv1.Guard
	moving   bool       // transfers are in progress
	used     float64    // the largest share of its rate that any node has used recently; 0: unknown
	recent   clientWait // in the last guardPatience
	fresh    clientWait // requests answered since guard.evidenceFrom
}

// evidenceFrom returns the time since which the gateways' reports reflect the current share.
func (g *guard) evidenceFrom() time.Time { return g.stepped.Add(guardSettle) }

// look processes one input and takes a step if one is due.
func (g *guard) look(l guardLook) {
	watched := g.watches(l)
	if !watched || !l.moving {
		g.guarding, g.threshold, g.slow, g.share = false, 0, time.Time{}, 1
		if watched {
			g.share = guardFloor // the next transfers start here
		}
		if !l.moving {
			g.learn(l)
		}
		return
	}
	if !g.guarding { // transfers or client requests have started
		g.guarding, g.baseline, g.stepped, g.share = true, median(g.calm), l.now, guardFloor
		if g.baseline != 0 {
			g.share = guardBegin
		}
		g.high, g.returning, g.factor, g.growth = 0, false, guardSeek, guardFast
	}
	g.noteFloor(l.now)
	g.renew(l)
	g.threshold = g.allowed(l.settings)
	if g.threshold == 0 {
		g.share = guardFloor
		return
	}
	g.step(l)
	g.noteFloor(l.now)
}

// watches reports whether the guard is on and there are enough client requests.
func (g *guard) watches(l guardLook) bool {
	least := guardRequests
	if g.guarding {
		least /= 2 // avoids switching on and off repeatedly
	}
	return !l.settings.GetOff() && l.recent.perSecond >= least
}

// step raises or lowers the share if there are enough requests to judge the current one.
func (g *guard) step(l guardLook) {
	since := l.now.Sub(g.stepped)
	if since < guardEvery || l.fresh.requests < guardEvidence && since < guardPatience || l.fresh.requests == 0 {
		return
	}
	g.stepped = l.now
	if !l.fresh.slow() {
		g.up()
		return
	}
	high := g.share
	if l.used > 0 {
		high = min(high, l.used)
	}
	g.factor, g.growth = guardCreep, guardFast
	if high > g.high/2 && high < g.high*2 { // so it was no false alarm
		g.growth = guardSlow
	}
	g.high, g.returning = high, true
	g.share = max(high*guardDown, guardFloor)
}

// up raises the share. It first returns close to the last share that was too high, so that a false alarm costs little.
// Then it takes small steps, each longer than the one before. After two similar shares in a row were too high, the
// steps grow slowly.
func (g *guard) up() {
	g.returning = g.returning && g.share < g.high*guardNear
	if g.returning {
		g.share = math.Sqrt(g.share * g.high)
		return
	}
	g.share = min(g.share*g.factor, 1)
	g.factor = min(math.Pow(g.factor, g.growth), guardSeek)
}

// learn records the p99 while nothing moves.
func (g *guard) learn(l guardLook) {
	if l.recent.requests < guardEvidence || l.now.Sub(g.calmed) < guardPatience {
		return
	}
	g.calm, g.calmed = append(g.calm, l.recent.p99), l.now
	if len(g.calm) > guardCalms {
		g.calm = slices.Delete(g.calm, 0, 1)
	}
}

// noteFloor records since when the share has been at its lowest.
func (g *guard) noteFloor(now time.Time) {
	switch {
	case g.share > guardFloor:
		g.slow = time.Time{}
	case g.slow.IsZero():
		g.slow = now
	}
}

// renew measures the baseline at the lowest share, in two cases. Either it is unknown, because this leader was elected
// after the transfers had started. Or latency has been too high for so long that transfers cannot be the cause.
func (g *guard) renew(l guardLook) {
	if g.slow.IsZero() || l.recent.requests < guardEvidence {
		return
	}
	atFloor := l.now.Sub(g.slow)
	unknown := g.baseline == 0 && atFloor >= guardPatience+guardSettle
	outdated := atFloor >= guardRenew && l.recent.p99 > g.allowed(nil)
	if unknown || outdated {
		usual := l.recent.p99
		if outdated && !unknown {
			usual = min(usual, guardBelieves*g.baseline)
		}
		g.baseline, g.slow = usual, l.now
	}
}

// allowed returns the p99 above which transfers slow down; 0: unknown yet.
func (g *guard) allowed(s *kringv1.Guard) time.Duration {
	if s.GetP99Micros() > 0 {
		return time.Duration(s.GetP99Micros()) * time.Microsecond
	}
	if g.baseline == 0 {
		return 0
	}
	return max(time.Duration(float64(g.baseline)*guardTolerance), guardLeast)
}

// median returns 0 for an empty list.
func median(of []time.Duration) time.Duration {
	if len(of) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(of))
	return sorted[len(sorted)/2]
}
