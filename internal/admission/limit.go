package admission

import (
	"slices"
	"time"
)

// baseLatency returns the latency that the fastest requests stay below. Only a queue that all requests pass raises it. A stuck
// partition or a contended key does not.
func baseLatency(samples []time.Duration) time.Duration {
	slices.Sort(samples)
	return max(samples[len(samples)/baseQuantileDivisor], 1)
}

// adaptiveLimit finds how much work may be in progress. While requests wait, it works in rounds. Each round measures the base
// latency under one value, and moves the value towards the target. Every move is large enough to be an experiment:
//
//   - If a cut lowers the latency, the cluster is saturated: more work in progress only waits longer.
//   - If half the value leaves the latency as it was, the cluster is slow, for example because of its disks. Then it needs
//     more work in progress, so the target rises.
type adaptiveLimit struct {
	value         int
	floor         int // the lowest value
	targetLatency time.Duration
	wasQueued     bool // requests were waiting at the last advance

	round        uint32 // requests that were admitted in other rounds are no samples
	roundStart   time.Duration
	samples      []time.Duration
	servedCost   int // cost of the requests that have ended in this round
	peakInFlight int // the highest cost in progress in this round

	beforeCuts roundResult // the round before the present series of cuts; zero: none
}

type roundResult struct {
	value   int
	latency time.Duration
}

// stuckLatency returns the latency above which a request is stuck.
func (l *adaptiveLimit) stuckLatency() time.Duration {
	return max(scale(l.targetLatency, stuckLatencyFactor), scale(l.beforeCuts.latency, slowMargin))
}

func (l *adaptiveLimit) startRound(now time.Duration, value int) {
	l.value = min(max(value, l.floor), maxLimit)
	l.round, l.roundStart, l.servedCost, l.peakInFlight, l.samples = l.round+1, now, 0, 0, nil
}

// advance ends the round if it has measured enough. The first answers to a burst are quick, so it waits for a whole value.
func (l *adaptiveLimit) advance(now time.Duration, queued bool) {
	elapsed, n := now-l.roundStart, len(l.samples)
	switch {
	case !queued && elapsed >= measurementTTL:
		l.resetWhenIdle(now)
	case !queued:
	case !l.wasQueued && n == 0:
		l.startRound(now, l.value)
	case l.servedCost == 0 && elapsed > l.stuckLatency(): // a saturated cluster answers something. The requests behind these may not be stuck
		l.beforeCuts = roundResult{}
		l.startRound(now, scale(l.value, maxStep))
	case n > 0 && (elapsed >= minRoundDuration && l.servedCost >= l.value || elapsed >= l.stuckLatency()):
		l.startRound(now, l.nextValue(baseLatency(l.samples)))
	}
	l.wasQueued = queued
}

// resetWhenIdle keeps room for the present load, and forgets what an earlier load has shown.
func (l *adaptiveLimit) resetWhenIdle(now time.Duration) {
	value := max(min(l.value, scale(l.peakInFlight, maxStep)), scale(l.servedCost, maxStep*float64(minTargetLatency)/float64(now-l.roundStart)))
	if value <= max(initialLimit, l.floor) || now-l.roundStart >= scale(measurementTTL, maxStep) {
		value, l.targetLatency = initialLimit, minTargetLatency
	}
	l.beforeCuts = roundResult{}
	l.startRound(now, value)
}

// nextValue returns the value after a round with this base latency.
func (l *adaptiveLimit) nextValue(latency time.Duration) int {
	factor, anchor := float64(l.targetLatency)/float64(latency), l.beforeCuts
	switch {
	case factor >= 1:
		if anchor.value != 0 { // the cuts have helped
			l.targetLatency, l.beforeCuts = max(minTargetLatency, scale(l.targetLatency, 1/minStep)), roundResult{}
		}
		return scale(l.value, min(max(factor, minStep), maxStep))
	case latency > scale(anchor.latency, minStep): // there is no anchor, or the cluster has changed since
		l.beforeCuts = roundResult{l.value, latency}
	case l.value == l.floor || scale(l.value, maxStep) <= anchor.value && scale(latency, minStep) >= anchor.latency:
		l.targetLatency, l.beforeCuts = min(scale(latency, slowMargin), maxTargetLatency), roundResult{}
		return scale(anchor.value, min(float64(l.targetLatency)/float64(anchor.latency), 1))
	}
	return scale(l.value, 1/min(max(1/factor, minStep), maxStep))
}

func scale[T int | time.Duration](n T, factor float64) T { return T(float64(n) * factor) }
