package admission

import (
	"math"
	"time"
)

const (
	leastLimit   = 32
	initialLimit = 128
	mostLimit    = 1 << 16

	// The target for the standing latency. It rises above leastTarget only while the cluster is slow also without a queue.
	leastTarget = 80 * time.Millisecond
	mostTarget  = 2 * time.Second

	leastRound   = 100 * time.Millisecond
	leastSamples = 8
	// quietRound is how often the limit is set while no request waits.
	quietRound = time.Second
)

// limit finds how much work may be in progress. While requests wait, it works in rounds. Each round measures the standing
// latency under one value, and moves the value towards the target. Every move is large enough to be an experiment:
//
//   - If the latency follows the value, the cluster is saturated: more work in progress only waits longer.
//   - If half the value leaves the latency as it was, the cluster is slow, for example because of its disks. Then it needs
//     more work in progress, so the target rises.
type limit struct {
	value  int
	target time.Duration

	round   uint32 // requests that were admitted in other rounds are no samples
	began   time.Duration
	samples latencies
	served  int // cost of the requests that have ended in this round
	peak    int // of the cost in progress in this round

	last   trial // the previous round; zero: none since requests began to wait
	anchor trial // the round before the present series of cuts; zero: none
}

// trial is the result of a round.
type trial struct {
	value   int
	latency time.Duration
}

func newLimit() limit { return limit{value: initialLimit, target: leastTarget, round: 1} }

// lease returns how long a request counts as work in progress.
func (l *limit) lease() time.Duration { return min(max(6*l.target, 3*l.last.latency), 6*mostTarget) }

func (l *limit) begin(now time.Duration, value int) {
	l.value = min(max(value, leastLimit), mostLimit)
	l.round, l.began, l.served, l.peak = l.round+1, now, 0, 0
	if l.samples.count > 0 {
		l.samples = latencies{}
	}
}

// rest sets the value while no request waits. It leaves room for what the cluster has just shown that it can do, and
// forgets what an earlier load has shown.
func (l *limit) rest(now time.Duration) {
	elapsed := now - l.began
	if elapsed < quietRound {
		return
	}
	value := max(initialLimit, int(float64(l.served)*float64(2*leastTarget)/float64(elapsed)))
	if elapsed < 2*quietRound && value < l.peak*3/2 {
		value = max(value, min(l.value, l.peak*3/2))
	} else {
		l.target = leastTarget
	}
	l.last, l.anchor = trial{}, trial{}
	l.begin(now, value)
}

// adjust ends the round if it has measured enough.
func (l *limit) adjust(now time.Duration) {
	elapsed := now - l.began
	if l.served == 0 && elapsed > l.lease() {
		// A saturated cluster answers something. These requests are stuck, and those behind them may not be.
		l.last, l.anchor = trial{}, trial{}
		l.begin(now, 2*l.value)
		return
	}
	if elapsed < leastRound || l.samples.count == 0 || l.samples.count < leastSamples && elapsed < l.lease() {
		return
	}
	this := trial{l.value, l.samples.standing()}
	if elapsed >= this.latency*3/2 {
		l.begin(now, l.next(this))
	}
}

// next returns the value after a round.
func (l *limit) next(this trial) int {
	if l.last.followedBy(this) && this.value < l.last.value {
		l.target = max(leastTarget, l.target*2/3)
	}
	l.last = this
	factor := float64(l.target) / float64(this.latency)
	if factor >= 1 {
		l.anchor = trial{}
		return int(float64(this.value) * min(max(factor, 1.25), 2))
	}
	if l.anchor.value == 0 || this.latency > l.anchor.latency*3/2 { // the cluster has changed since the anchor
		l.anchor = this
	}
	if this.value == leastLimit || this.value <= l.anchor.value/2 && this.latency >= l.anchor.latency*4/5 {
		value := l.anchor.value
		if l.anchor.followedBy(this) {
			value = this.value
		}
		l.target, l.last, l.anchor = min(2*this.latency, mostTarget), trial{}, trial{}
		return value
	}
	return int(float64(this.value) * min(max(factor, 0.3), 0.7))
}

// followedBy reports whether the latency has moved with the value, at least half as much.
func (t trial) followedBy(next trial) bool {
	if t.value == 0 || t.value == next.value {
		return false
	}
	return math.Log(float64(next.latency)/float64(t.latency))/math.Log(float64(next.value)/float64(t.value)) >= 0.5
}
