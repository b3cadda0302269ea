package plan

import (
	"cmp"
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// Parameters of the throttle, which slows moves down.
const (
	throttleStepInterval = time.Second
	latencyWindow        = 5 * time.Second
	// The time until a step shows in the reports: a bit more than two heartbeats.
	throttleSettleDelay    = 500 * time.Millisecond
	throttleMinRequestRate = 20.0 // with fewer client requests a second, the throttle is off
	maxBaselineSamples     = 12   // number of remembered baseline p99s, latencyWindow apart

	throttleInitialShare = 1.0 / 16
	throttleMinShare     = 0.005
	throttleSlowGrowth   = 1.1 // factor of a step up, once a share was too high

	// Unless an operator sets it, the threshold is throttleTolerance times the baseline p99, and at least
	// throttleMinThreshold. A full link or disk exceeds that. Sharing the cores with moves usually does not, and
	// slower moves would only prolong it.
	throttleTolerance    = 3
	throttleMinThreshold = 20 * time.Millisecond

	// The latency of busy nodes comes from the clients' own load, and often only the moves can end that. So their share stays at
	// throttleBusyMinShare or above, until a p99 of throttleCriticalP99 shows that requests may soon fail. A
	// threshold that an operator has set holds on busy nodes too.
	throttleBusyMinShare = 0.4
	throttleCriticalP99  = 500 * time.Millisecond
	// Above throttleCriticalP99, the threshold is only so many times the baseline p99.
	throttleCriticalTolerance = 1.5
	// A cut halves the rate that the moves have reached, because a limit above that has no effect. The reports of that
	// rate have gaps, so one cut divides the share by at most this much.
	throttleMaxCut = 16

	// The baseline p99 is at most maxBaselineFactor times the present one, if that rests on so many requests.
	maxBaselineFactor, minBaselineRequests = 2, 50

	// A missing copy is a risk, so re-replications have a higher threshold, by this factor, and a higher first share.
	// Their cuts only halve the share.
	rereplicationTolerance, rereplicationInitialShare = 2, 1.0 / 4
)

// throttle finds the share of the rate limit that moves may use, as TCP finds its window. The share doubles at each step until client
// latency exceeds the threshold. From then on, a step halves it if latency is too high, and otherwise adds a tenth. Several
// cuts in a row may have had another cause, such as a failover. The share then doubles until only the first cut is left.
//
// The throttle is pure: update receives all its input. It evaluates a step by requests that were answered after the
// step took effect, so it does not react twice to the same cause.
type throttle struct {
	rateShare      float64 // ranges from throttleMinShare to 1
	congested      bool    // the share was too high during the present moves
	lastStepWasCut bool
	atMinShare     bool            // the share has reached throttleMinShare, and has not doubled since
	recoveryShare  float64         // the share after the first of the last cuts in a row; 0: a return to it has failed
	hasClients     bool            // the throttle was on and there were clients at the last update
	throttling     bool            // hasClients holds, and there were moves
	lastStep       time.Time       // when the share was last evaluated
	threshold      time.Duration   // latency limit at the last update; 0: off or unknown
	baselineP99s   []time.Duration // the newest ones, oldest first
	baselineLoad   float64         // the load of clients during the newest of them
	baselineStart  time.Time       // start of the time that the next baseline p99 covers
}

// urgency says what the moves in progress are for. The highest one counts.
type urgency uint8

const (
	urgencyNormal        urgency = iota
	urgencyRereplication         // a partition lacks copies
	urgencyWritesBlocked         // a partition takes no writes until it has another copy
)

type throttleInput struct {
	now      time.Time
	settings *kringv1.Guard
	moving   bool // moves are in progress
	urgency  urgency
	// All calls for clients, in small requests a second; not all of them have a latency.
	load             float64
	cpuBusy          bool           // a node that works for moves is short of CPU time, and no link limits them
	bursty           bool           // the load comes in bursts, with idle seconds in between
	usedShare        float64        // the share that the senders have reached; 0: unknown
	recentLatency    latencySummary // covers the last latencyWindow
	latencySinceStep latencySummary // requests answered since throttle.stepEffectiveAt
}

// clientLoad returns the load of clients. The number of latencies is a lower bound.
func (i *throttleInput) clientLoad() float64 { return max(i.load, i.recentLatency.perSecond) }

// stepEffectiveAt returns the time since which the reports of latency reflect the current share.
func (t *throttle) stepEffectiveAt() time.Time { return t.lastStep.Add(throttleSettleDelay) }

// update processes one input and takes a step if one is due.
func (t *throttle) update(l throttleInput) {
	t.updateBaseline(l)
	least := throttleMinRequestRate
	if t.throttling {
		least /= 2 // avoids switching on and off repeatedly
	}
	t.hasClients = !l.settings.GetOff() && !l.bursty && l.clientLoad() >= least
	if !t.hasClients || !t.throttling || !l.moving {
		t.throttling, t.lastStep, t.threshold, t.rateShare, t.congested = t.hasClients && l.moving, l.now, 0, throttleInitialShare, false
		if !t.hasClients {
			t.rateShare = 1
		}
		return
	}
	if l.urgency > urgencyNormal && !t.congested {
		t.rateShare = max(t.rateShare, rereplicationInitialShare)
	}
	t.threshold = t.latencyThreshold(l)
	if t.threshold == 0 || l.now.Sub(t.lastStep) < throttleStepInterval || l.latencySinceStep.requests == 0 && l.recentLatency.requests > 0 {
		return
	}
	t.lastStep = l.now
	floored := l.cpuBusy && l.latencySinceStep.p99 < throttleCriticalP99 && l.settings.GetP99Micros() == 0
	slow := l.latencySinceStep.exceedsThreshold()
	t.recordRateCut(slow)
	switch {
	case floored && (slow || t.rateShare < throttleBusyMinShare):
		t.rateShare, t.congested = min(max(t.rateShare/2, throttleBusyMinShare), t.rateShare*2), t.congested || slow
	case slow:
		used := t.rateShare
		if l.urgency == urgencyNormal {
			used = min(cmp.Or(l.usedShare, 1), used)
		}
		t.rateShare, t.congested = max(used/2, t.rateShare/throttleMaxCut, throttleMinShare), true
	case t.congested:
		t.rateShare = min(max(t.rateShare*throttleSlowGrowth, min(t.rateShare*2, t.recoveryShare)), 1)
	default:
		t.rateShare = min(t.rateShare*2, 1)
	}
}

// recordRateCut sets the share to resume. If the way back to it raises the latency again, the moves were the cause.
func (t *throttle) recordRateCut(cuts bool) {
	switch {
	case !cuts, t.lastStepWasCut && t.congested:
	case t.congested && t.rateShare <= t.recoveryShare:
		t.recoveryShare = 0
	default:
		t.recoveryShare = t.rateShare / 2
	}
	t.lastStepWasCut = cuts
}

// updateBaseline records the baseline p99 while moves cannot be the cause of latency: there are none, or they have the
// lowest share. If this leader knows no baseline p99 yet, the first share must do. A p99 within the lowest threshold
// then counts at once, because moves can only have raised it.
//
// Latency that stays high at the lowest share comes from the clients' own load, and only the moves can end it. So it replaces all
// earlier figures, and the share starts again. Each pause of that load raises the share a little, so it counts as the lowest
// until it has doubled.
func (t *throttle) updateBaseline(l throttleInput) {
	t.capBaseline(l)
	if since := l.latencySinceStep; len(t.baselineP99s) == 0 && since.requests >= minBaselineRequests &&
		since.p99 <= throttleMinThreshold {
		t.baselineP99s, t.baselineLoad = []time.Duration{since.p99}, l.clientLoad()
	}
	t.atMinShare = t.throttling && (t.rateShare == throttleMinShare || t.atMinShare && t.rateShare < 2*throttleMinShare)
	innocent := !l.moving || t.atMinShare || t.throttling && len(t.baselineP99s) == 0
	if !innocent || l.clientLoad() < throttleMinRequestRate/2 || t.baselineStart.IsZero() {
		t.baselineStart = l.now
	}
	if l.now.Sub(t.baselineStart) < latencyWindow {
		return
	}
	if t.atMinShare && l.settings.GetP99Micros() == 0 {
		t.baselineP99s, t.congested = nil, false
	}
	t.baselineP99s, t.baselineStart, t.baselineLoad = append(t.baselineP99s, l.recentLatency.p99), l.now, l.clientLoad()
	t.baselineP99s = t.baselineP99s[max(len(t.baselineP99s)-maxBaselineSamples, 0):]
}

// capBaseline drops baseline p99s that are far too high, such as those of a bulk load before a join. Moves can only
// raise latency, so a low one is evidence even while they run. If the load has fallen too, the share starts again, and
// the throttle measures at the first share.
func (t *throttle) capBaseline(l throttleInput) {
	if l.recentLatency.requests < minBaselineRequests || t.baselineP99() <= max(maxBaselineFactor*l.recentLatency.p99, throttleMinThreshold/throttleTolerance) {
		return
	}
	if l.clientLoad() < t.baselineLoad/maxBaselineFactor && l.settings.GetP99Micros() == 0 {
		t.baselineP99s, t.baselineStart, t.throttling = nil, l.now, false
	}
	for i := range t.baselineP99s {
		t.baselineP99s[i] = min(t.baselineP99s[i], maxBaselineFactor*l.recentLatency.p99)
	}
}

// baselineP99 returns the p99 without moves; 0: unknown yet. It is the median of the recorded ones, because a
// failure often comes just before a re-replication. If the last three are higher, the load has risen, and the lowest of them counts.
func (t *throttle) baselineP99() time.Duration {
	n := len(t.baselineP99s)
	if n == 0 {
		return 0
	}
	return max(slices.Sorted(slices.Values(t.baselineP99s))[n/2], slices.Min(t.baselineP99s[max(n-3, 0):]))
}

// latencyThreshold returns the p99 above which moves slow down; 0: unknown yet.
func (t *throttle) latencyThreshold(l throttleInput) time.Duration {
	threshold := time.Duration(l.settings.GetP99Micros()) * time.Microsecond
	if threshold == 0 && len(t.baselineP99s) > 0 {
		most := max(throttleCriticalP99, time.Duration(throttleCriticalTolerance*float64(t.baselineP99())))
		threshold = min(max(throttleTolerance*t.baselineP99(), throttleMinThreshold), most)
	}
	if l.urgency > urgencyNormal {
		threshold *= rereplicationTolerance
	}
	return threshold
}
