package admission

import (
	"sync"
	"sync/atomic"
	"time"
)

// Grant says how much a node takes. It travels with each frame of answers.
type Grant struct {
	// Horizon: a sender may have in flight what the node answers it within this time. 0: minHorizon.
	Horizon time.Duration
	// Drain asks for a part of that, until the node has measured its latency without a queue.
	Drain bool
	// Roomy allows at least initialWindow, because the node's disk serves many reads at once, or the node grants
	// nothing.
	Roomy bool
}

// Intake decides the Grant of a node. Times are readings of one monotonic clock. The zero value is ready, and safe for
// concurrent use.
//
// A latency near the horizon has one of two causes. A saturated node has a queue, and must take no more. A node with a
// slow disk or distant peers needs more in flight. A drain tells them apart: the horizon becomes twice the latency
// that remains. Nothing else raises it.
type Intake struct {
	last atomic.Pointer[round] // nil: none has ended

	mu                         sync.Mutex
	roundStart, nextDrain      time.Duration
	samples, sumAhead, sumTook int64
}

// round is the result of the writes that have arrived under one grant.
type round struct {
	Grant
	latency time.Duration
	ahead   int64 // the mean number of requests in progress
}

func (in *Intake) lastRound() round {
	if r := in.last.Load(); r != nil {
		return *r
	}
	return round{}
}

// Grant returns what the node takes now from a sender whose round trip takes so long.
func (in *Intake) Grant(distance time.Duration) Grant {
	g := in.lastRound().Grant
	if distance > 0 {
		g.Horizon = max(g.Horizon, minHorizon) + distance
	}
	return g
}

// Observe records a write that has succeeded. ahead is how many requests were in progress when it arrived.
func (in *Intake) Observe(now, took time.Duration, ahead int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if now-took < in.roundStart {
		return
	}
	in.samples, in.sumAhead, in.sumTook = in.samples+1, in.sumAhead+ahead, in.sumTook+int64(took)
	before, mean := in.lastRound(), time.Duration(in.sumTook/in.samples)
	// A drain takes a third round trip to reach the senders.
	if passed := now - in.roundStart; passed < max(minHorizon, 2*took) || before.Drain && passed < 3*took {
		return
	}
	horizon := max(before.Horizon, minHorizon)
	r := &round{latency: min(mean, took), ahead: in.sumAhead / in.samples} // a stall that has ended does not count
	switch r.Horizon = before.Horizon; {
	case before.Drain && r.latency > before.latency*2/3 && r.latency > horizon*2/3: // it may still be rising
		r.Horizon = min(2*r.latency, maxDelay)
	case before.Drain:
		r.Horizon, in.nextDrain = min(2*r.latency, horizon), now+drainPeriod
	case r.latency > horizon*3/4:
		r.Drain = now >= in.nextDrain
	case mean < horizon/4:
		r.Horizon /= 2
	}
	if r.Horizon <= minHorizon {
		r.Horizon = 0
	}
	in.last.Store(r)
	in.roundStart, in.samples, in.sumAhead, in.sumTook = now, 0, 0, 0
}

// ExpectedLatency returns how long a write behind so many requests would take; 0: no queue is known. The windows of
// very many senders can add up to one.
func (in *Intake) ExpectedLatency(ahead int64) time.Duration {
	if ahead < int64(initialWindow) {
		return 0
	}
	r := in.lastRound()
	return r.latency * time.Duration(ahead) / time.Duration(max(r.ahead, ahead))
}
