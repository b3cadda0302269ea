package replica

import "github.com/kringdb/kring/node/internal/entry"

// attemptTracker remembers the requests that were retried at this node.
type attemptTracker struct {
	maxTracked int // Config.MaxAttempts
	highest    map[entry.RequestID]highestAttempt
	order      fifo[attemptSeen] // the keys of highest, each once, roughly oldest first
}

// highestAttempt is the highest attempt of a request that this node has seen.
type highestAttempt struct {
	attempt uint32
	at      Time
}

type attemptSeen struct {
	id entry.RequestID
	at Time
}

// attemptRetention is how long a retry is remembered, whether it was logged or not. Requests live for 60 s at most. An
// attempt from before a change of the epoch is refused because of its epoch.
const attemptRetention = 90 * Time(1e9)

// recordAttempt refuses an attempt if this node has seen it or a later one. The client waits only for the latest attempt.
func (a *attemptTracker) recordAttempt(now Time, id entry.RequestID, attempt uint32) (Answer, bool) {
	if attempt == 1 && len(a.highest) == 0 {
		return Answer{}, false
	}
	seen, again := a.highest[id]
	switch {
	case again && attempt <= seen.attempt:
		return supersededAnswer(nil), true
	case attempt == 1:
		return Answer{}, false
	case again: // it keeps its place in order
		a.highest[id] = highestAttempt{attempt, now}
		return Answer{}, false
	}
	a.forgetOld(now)
	if a.order.len() >= a.maxTracked {
		return Answer{Verdict: Busy, Reason: "too many requests are being repeated"}, true
	}
	a.highest[id] = highestAttempt{attempt, now}
	a.order.push(attemptSeen{id, now})
	return Answer{}, false
}

func (a *attemptTracker) forgetOld(now Time) {
	for {
		oldest, ok := a.order.peek()
		if !ok || now-oldest.at < attemptRetention {
			return
		}
		a.order.pop()
		if newest := a.highest[oldest.id].at; newest != oldest.at {
			a.order.push(attemptSeen{oldest.id, newest}) // retried since
			continue
		}
		delete(a.highest, oldest.id)
	}
}
