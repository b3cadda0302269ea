package replica

import "github.com/kringdb/kring/node/entry"

// attempts remembers the requests that were retried at this node.
type attempts struct {
	most    int // Config.MaxAttempts
	highest map[entry.RequestID]attemptMark
	order   fifo[attemptSeen] // the keys of highest, each once, roughly oldest first
}

// attemptMark is the highest attempt of a request that this node has seen.
type attemptMark struct {
	attempt uint32
	at      Time
}

type attemptSeen struct {
	id entry.RequestID
	at Time
}

// attemptsKept is how long a retry is remembered, whether it was logged or not. Requests live for 60 s at most. An
// attempt from before a change of the epoch is refused because of its epoch.
const attemptsKept = 90 * Time(1e9)

// note refuses an attempt if this node has seen it or a later one. The client waits only for the latest attempt.
func (a *attempts) note(now Time, id entry.RequestID, attempt uint32) (Answer, bool) {
	if attempt == 1 && len(a.highest) == 0 {
		return Answer{}, false
	}
	seen, again := a.highest[id]
	switch {
	case again && attempt <= seen.attempt:
		return superseded(nil), true
	case attempt == 1:
		return Answer{}, false
	case again: // it keeps its place in order
		a.highest[id] = attemptMark{attempt, now}
		return Answer{}, false
	}
	a.forgetOld(now)
	if a.order.len() >= a.most {
		return Answer{Verdict: Busy, Reason: "too many requests are being repeated"}, true
	}
	a.highest[id] = attemptMark{attempt, now}
	a.order.push(attemptSeen{id, now})
	return Answer{}, false
}

func (a *attempts) forgetOld(now Time) {
	for {
		oldest, ok := a.order.peek()
		if !ok || now-oldest.at < attemptsKept {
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
