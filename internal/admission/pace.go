package admission

import (
	"slices"
	"time"
)

// A queue also grows while the cluster pauses, for example in a failover. It is gone soon after, so the time of a
// pause must not count as work, neither in the queue's pace nor as a sign of a flood.

// minPause without any answer is an outage. The quickest failover takes longer.
const minPause = 500 * time.Millisecond

// pauses sums the times in which a resource has served nothing for at least minPause.
type pauses struct {
	lastServedAt time.Duration
	ended        time.Duration
}

// total includes the present pause.
func (p *pauses) total(now time.Duration) time.Duration {
	if gap := now - p.lastServedAt; gap >= minPause {
		return p.ended + gap
	}
	return p.ended
}

func (q *queues) recordServed(now time.Duration) {
	q.servedCount++
	q.pauses = pauses{lastServedAt: now, ended: q.pauses.total(now)}
}

// wasStuck reports whether nothing was served while w has waited, or during most of that time.
func (q *queues) wasStuck(now time.Duration, w *waiter) bool {
	paused := q.pauses.total(now) - w.pausedAtArrival
	return q.servedCount == w.servedAtArrival || paused > scale(now-w.arrivedAt, queuedShare)
}

// maxTurnSamples is several times the slots of any queue with a PredictableRate.
const maxTurnSamples = 64

// turns has the durations of a client's latest turns, if its requests have a PredictableRate.
type turns struct {
	durations []time.Duration
	slots     int // the most turns that it has had at the same time
}

// recordTurn is called before the ticket is deallocated.
func (c *client) recordTurn(now time.Duration, t *Ticket) {
	if c.waiters.Len() == 0 || !c.oldestWaiter().PredictableRate {
		return
	}
	began := c.queuedSince
	if t.waiter != nil {
		began = max(began, t.waiter.admittedAt)
	}
	recent := c.turns.durations[max(len(c.turns.durations)+1-maxTurnSamples, 0):]
	c.turns = turns{append(recent, now-began), max(c.turns.slots, c.heldCost/max(t.cost, 1))}
}

// pace returns the time from one turn to the next; 0: it is not known yet. A pause prolongs one turn in each slot, so
// the pace follows from the quickest quarter of the turns, once those cannot be among them.
func (t *turns) pace() time.Duration {
	n := len(t.durations)
	if n < minTimeouts || n-t.slots <= n/4 {
		return 0
	}
	return slices.Sorted(slices.Values(t.durations))[n/4] / time.Duration(max(t.slots, 1))
}
