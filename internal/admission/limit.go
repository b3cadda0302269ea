package admission

import (
	"slices"
	"time"
)

// baseLatency returns the latency that the fastest requests stay below. Only a queue that all requests pass raises it. A stuck
// partition or a contended key does not.
func baseLatency(samples []time.Duration) time.Duration {
	slices.Sort(samples)
	return max(samples[len(samples)/fastestOf], 1)
}

// limit finds how much work may be in progress. While requests wait, it works in rounds. Each round measures the base
// latency under one value, and moves the value towards the target. Every move is large enough to be an experiment:
//
//   - If a cut lowers the latency, the cluster is saturated: more work in progress only waits longer.
//   - If half the value leaves the latency as it was, the cluster is slow, for example because of its disks. Then it needs
//     more work in progress, so the target rises.
type limit struct {
	value  int
	floor  int // of value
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

// stuckLatency returns the latency above which a request is stuck.
func (l *limit) stuckLatency() time.Duration {
	return max(times(l.target, stuckAfter), times(l.anchor.latency, slowMargin))
}

func (l *limit) begin(now time.Duration, value int) {
	l.value = min(max(value, l.floor), maxLimit)
	l.round, l.began, l.served, l.peak, l.samples = l.round+1, now, 0, 0, nil
}

// advance ends the round if it has measured enough. The first answers to a burst are quick, so it waits for a whole value.
func (l *limit) advance(now time.Duration, queued bool) {
	elapsed, n := now-l.began, len(l.samples)
	switch {
	case !queued && elapsed >= quietRound:
		l.rest(now)
	case !queued:
	case !l.queued && n == 0:
		l.begin(now, l.value)
	case l.served == 0 && elapsed > l.stuckLatency(): // a saturated cluster answers something. The requests behind these may not be stuck
		l.anchor = trial{}
		l.begin(now, times(l.value, maxStep))
	case n > 0 && (elapsed >= minRound && l.served >= l.value || elapsed >= l.stuckLatency()):
		l.begin(now, l.next(baseLatency(l.samples)))
	}
	l.queued = queued
}

// rest keeps room for the present load, and forgets what an earlier load has shown.
func (l *limit) rest(now time.Duration) {
	value := max(min(l.value, times(l.peak, maxStep)), times(l.served, maxStep*float64(minTarget)/float64(now-l.began)))
	if value <= max(initialLimit, l.floor) || now-l.began >= times(quietRound, maxStep) {
		value, l.target = initialLimit, minTarget
	}
	l.anchor = trial{}
	l.begin(now, value)
}

// next returns the value after a round with this base latency.
func (l *limit) next(latency time.Duration) int {
	factor, anchor := float64(l.target)/float64(latency), l.anchor
	switch {
	case factor >= 1:
		if anchor.value != 0 { // the cuts have helped
			l.target, l.anchor = max(minTarget, times(l.target, 1/minStep)), trial{}
		}
		return times(l.value, min(max(factor, minStep), maxStep))
	case latency > times(anchor.latency, minStep): // there is no anchor, or the cluster has changed since
		l.anchor = trial{l.value, latency}
	case l.value == l.floor || times(l.value, maxStep) <= anchor.value && times(latency, minStep) >= anchor.latency:
		l.target, l.anchor = min(times(latency, slowMargin), maxTarget), trial{}
		return times(anchor.value, min(float64(l.target)/float64(anchor.latency), 1))
	}
	return times(l.value, 1/min(max(1/factor, minStep), maxStep))
}

func times[T int | time.Duration](n T, factor float64) T { return T(float64(n) * factor) }
