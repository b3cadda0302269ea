package admission

import (
	"slices"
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

// standing returns the latency that the fastest tenth stays below. Only a queue that all requests pass raises it. A stuck
// partition or a contended key does not.
func standing(samples []time.Duration) time.Duration {
	slices.Sort(samples)
	return max(samples[len(samples)/10], 1)
}

// limit finds how much work may be in progress. While requests wait, it works in rounds. Each round measures the standing
// latency under one value, and moves the value towards the target. Every move is large enough to be an experiment:
//
//   - If a cut lowers the latency, the cluster is saturated: more work in progress only waits longer.
//   - If half the value leaves the latency as it was, the cluster is slow, for example because of its disks. Then it needs
//     more work in progress, so the target rises.
type limit struct {
	value  int
	target time.Duration
	queued bool // requests have waited at the last look

	round   uint32 // requests that were admitted in other rounds are no samples
	began   time.Duration
	samples []time.Duration
	served  int // cost of the requests that have ended in this round
	peak    int // of the cost in progress in this round

	anchor trial // the round before the present series of cuts; zero: none
}

// trial is the result of a round.
type trial struct {
	value   int
	latency time.Duration
}

// patience returns the latency above which a request is stuck.
func (l *limit) patience() time.Duration {
	return min(max(6*l.target, 3*l.anchor.latency), 6*mostTarget)
}

func (l *limit) begin(now time.Duration, value int) {
	l.value = min(max(value, leastLimit), mostLimit)
	l.round, l.began, l.served, l.peak, l.samples = l.round+1, now, 0, 0, nil
}

// advance ends the round if it has measured enough. The first answers to a burst are quick, so it waits for a whole value.
func (l *limit) advance(now time.Duration, queued bool) {
	elapsed, n := now-l.began, len(l.samples)
	switch {
	case !queued && elapsed >= quietRound:
		l.rest(now, elapsed)
	case !queued:
	case !l.queued && n == 0:
		l.begin(now, l.value)
	case l.served == 0 && elapsed > l.patience(): // a saturated cluster answers something. The requests behind these may not be stuck
		l.anchor = trial{}
		l.begin(now, 2*l.value)
	case n >= leastSamples && elapsed >= leastRound && l.served >= l.value || n > 0 && elapsed >= l.patience():
		if latency := standing(l.samples); elapsed >= latency*3/2 {
			l.begin(now, l.next(latency))
		}
	}
	l.queued = queued
}

// rest leaves room for what the cluster has just shown that it can do, and forgets what an earlier load has shown.
func (l *limit) rest(now, elapsed time.Duration) {
	value := max(initialLimit, int(float64(l.served)*float64(2*leastTarget)/float64(elapsed)))
	if elapsed < 2*quietRound && value < l.peak*3/2 {
		value = max(value, min(l.value, l.peak*3/2))
	} else {
		l.target = leastTarget
	}
	l.anchor = trial{}
	l.begin(now, value)
}

// next returns the value after a round with this standing latency.
func (l *limit) next(latency time.Duration) int {
	factor, anchor := float64(l.target)/float64(latency), l.anchor
	switch {
	case factor >= 1:
		if anchor.value != 0 { // the cuts have helped
			l.target, l.anchor = max(leastTarget, l.target*2/3), trial{}
		}
		return int(float64(l.value) * min(max(factor, 1.25), 2))
	case latency > anchor.latency*3/2: // there is no anchor, or the cluster has changed since
		l.anchor = trial{l.value, latency}
	case l.value == leastLimit || l.value <= anchor.value/2 && latency >= anchor.latency*4/5:
		l.target, l.anchor = min(2*latency, mostTarget), trial{}
		return int(float64(anchor.value) * min(float64(l.target)/float64(anchor.latency), 1))
	}
	return int(float64(l.value) * min(max(factor, 0.3), 0.7))
}
