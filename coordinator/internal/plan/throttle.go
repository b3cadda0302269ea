package plan

import (
	"cmp"
	"time"
)

const (
	throttleStepInterval = time.Second
	// The time until a step shows in the reports: a bit more than two heartbeats.
	throttleSettleDelay = 500 * time.Millisecond

	throttleInitialShare = 1.0 / 16
	throttleMinShare     = 0.005
	throttleSlowGrowth   = 1.1 // factor of a step up, once a share was too high
	// A cut halves the rate that the moves have reached, because a limit above that has no effect. The reports of that
	// rate have gaps, so one cut divides the share by at most this much.
	throttleMaxCut = 16

	// A missing copy is a risk, so re-replications have a higher threshold, by this factor.
	rereplicationTolerance = 2
)

// throttle keeps the clients' p99 below a threshold that an operator has set. It finds the share of the rate limit that
// moves may use as TCP finds its window: the share doubles at each step until the latency is too high. From then on, a
// step halves it if the latency is too high, and otherwise adds a tenth.
//
// It evaluates a step by requests that were answered after the step took effect, so it does not react twice to the same
// cause.
type throttle struct {
	rateShare float64       // ranges from throttleMinShare to 1
	congested bool          // the share was too high during the present moves
	lastStep  time.Time     // when the share was last evaluated
	threshold time.Duration // in force since the last update; 0: none
}

type throttleInput struct {
	now              time.Time
	threshold        time.Duration  // 0: there is none, or there are no clients
	moving           bool           // moves are in progress
	usedShare        float64        // the share that the senders have reached; 0: unknown
	recentRequests   uint64         // requests answered in the last latencyWindow
	latencySinceStep latencySummary // requests answered since throttle.stepEffectiveAt
}

// stepEffectiveAt returns the time since which the reports of latency reflect the current share.
func (t *throttle) stepEffectiveAt() time.Time { return t.lastStep.Add(throttleSettleDelay) }

// update takes a step if one is due.
func (t *throttle) update(in throttleInput) {
	switch {
	case in.threshold == 0:
		*t = throttle{rateShare: 1}
		return
	case !in.moving:
		*t = throttle{rateShare: throttleInitialShare}
		return
	case t.threshold == 0:
		*t = throttle{rateShare: throttleInitialShare, lastStep: in.now}
	}
	t.threshold = in.threshold
	stalled := in.latencySinceStep.requests == 0 && in.recentRequests > 0 // no answer is no sign of a low latency
	if stalled || in.now.Sub(t.lastStep) < throttleStepInterval {
		return
	}
	t.lastStep = in.now
	switch {
	case in.latencySinceStep.p99 > t.threshold:
		used := min(cmp.Or(in.usedShare, 1), t.rateShare)
		t.rateShare = max(used/2, t.rateShare/throttleMaxCut, throttleMinShare)
		t.congested = true
	case t.congested:
		t.rateShare = min(t.rateShare*throttleSlowGrowth, 1)
	default:
		t.rateShare = min(t.rateShare*2, 1)
	}
}
