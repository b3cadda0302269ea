package admission

import (
	"context"
	"errors"
	"time"
)

// This file has the rule for refusing. A request waits in its client's queue for as long as its caller does. If several
// requests of a client time out there, the client floods, and its requests may wait only a part of that time.

// Why a request was not admitted. Nothing of it was done.
var (
	ErrOverload     = errors.New("more requests arrive than can be served")
	ErrQueueTimeout = errors.New("the request has spent its time waiting for its turn")
	ErrCallerGone   = errors.New("the caller has left")
)

// pauses sums the times in which a resource has served nothing. A queue also grows then, for example in a failover, and
// is gone soon after. So that time shows neither the pace of a queue nor a flood.
type pauses struct {
	lastServedAt, ended time.Duration
	latency             time.Duration // of the latest request that a gate has served outside of a drain
}

// working is a clock that leaves the pauses out. It jumps back when a pause becomes known.
func (p *pauses) working(now time.Duration) time.Duration {
	if now-p.lastServedAt >= max(minPause, 2*p.latency) {
		now = p.lastServedAt
	}
	return now - p.ended
}

func (p *pauses) recordServed(now time.Duration) { p.lastServedAt, p.ended = now, now-p.working(now) }

// wasStuck reports whether nothing was served while w has waited, or during most of that time. If it has waited before
// too, the server itself is the cause.
func (q *queues) wasStuck(now time.Duration, w *waiter) bool {
	worked := q.working(now) - w.workingAtArrival
	return w.PriorWait < shortWait && (q.lastServedAt <= w.arrivedAt || 2*worked < now-w.arrivedAt)
}

func (w *waiter) age(now time.Duration) time.Duration { return now - w.arrivedAt + w.PriorWait }

func (w *waiter) callerLeft(now time.Duration) bool {
	return w.age(now) >= shortWait && w.CallerGone != nil && w.CallerGone()
}

// nextOf returns the request that gets a client's next turn, or nil. While a queue grows, its oldest few stay behind as
// probes. If callers have a short timeout that they did not declare, the probes show it while all others can still get
// an answer.
func (q *queues) nextOf(now time.Duration, c *client) *waiter {
	e := c.waiters.Front()
	if e == nil {
		return nil
	}
	oldest := e.Value.(*waiter)
	mayStay := !c.Backpressured && !oldest.Resumed && now-oldest.arrivedAt < min(maxDelay, oldest.timeout()/3)
	if mayStay && now < c.growsUntil && c.waiters.Len() > minTimeouts && q.timeoutOf(now, c.Caller) == 0 {
		for range minTimeouts {
			e = e.Next()
		}
	}
	return e.Value.(*waiter)
}

func (w *waiter) timeout() time.Duration { return w.deadline - w.arrivedAt }

// expectedWait returns the time for so many turns of c at its recent pace. It is 0 until the queue has stood for so
// long.
func (q *queues) expectedWait(now time.Duration, c *client, turns int, watched time.Duration) time.Duration {
	worked := q.working(now) - c.pacedSince
	if worked < watched || c.turns < minTimeouts {
		return 0
	}
	return worked * time.Duration(turns) / time.Duration(c.turns)
}

// floodDelay returns how long the requests of a flood with this timeout may wait; 0: it is no flood.
func floodDelay(timeout time.Duration) time.Duration {
	return min(max(timeout/delayDivisor, shortWait), timeout/2, maxDelay)
}

// ShouldRefuse reports whether a new request is refused at once, and counts that. A server asks before it spends
// anything on the request. If it would first have to wait for something else, a flood is always refused.
//
// The server should send the refusal after the pause. Otherwise, callers that retry at once use up its CPU time.
func (q *queues) ShouldRefuse(r *Request, wouldWait bool) (pause time.Duration, refused bool) {
	now := q.now()
	timeout := q.timeoutOf(now, r.Caller)
	if timeout == 0 {
		return 0, false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	c := q.clientOf(r.Caller)
	defer q.dropIfIdle(c)
	if wouldWait {
		q.counts.refused.Add(1) // this queue is not the cause, so the flood may end
	} else if !q.shouldRefuse(now, c, r.PriorWait) {
		return 0, false
	}
	return min(timeout/2, maxReserve) - r.PriorWait, true
}

// shouldRefuse reports whether a new request of c would get its turn too late.
func (q *queues) shouldRefuse(now time.Duration, c *client, priorWait time.Duration) bool {
	delay, wait := floodDelay(q.timeoutOf(now, c.Caller)), priorWait
	if c.waiters.Len() > minTimeouts {
		wait += q.expectedWait(now, c, c.waiters.Len(), tickInterval)
	}
	if (delay == 0 || wait <= delay) && (q.waiting.Load() < maxWaiting || c.waiters.Len() == 0) {
		return false
	}
	q.counts.refused.Add(1)
	q.record(now, c.Caller, 0)
	return true
}

// tick does what does not follow from a request's arrival or end.
func (q *queues) tick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := q.now()
	for e := q.active.Front(); e != nil; {
		c := e.Value.(*client)
		e = e.Next()
		q.expireWaiters(now, c)
		if n := c.waiters.Len(); n > c.peakWaiters {
			c.peakWaiters, c.growsUntil = n, now+minPause/2
		}
		if worked := q.working(now) - c.pacedSince; worked > maxDelay && c.turns > mixedWindow {
			c.pacedSince, c.turns = c.pacedSince+worked/2, c.turns/2 // the recent turns count most
		}
		if c.waiters.Len() == 0 {
			q.active.Remove(c.activeElement)
			c.activeElement = nil
			q.dropIfIdle(c)
		}
	}
	q.admitWaiters(now)
	q.ticking = q.active.Len() > 0
	if q.ticking {
		time.AfterFunc(tickInterval, q.tick)
	}
}

// expireWaiters ends the waits of a client that may not continue.
func (q *queues) expireWaiters(now time.Duration, c *client) {
	timeout := q.timeoutOf(now, c.Caller)
	for e, ahead := c.waiters.Front(), 0; e != nil; {
		w := e.Value.(*waiter)
		e = e.Next()
		switch err := q.checkExpired(now, w, timeout, ahead == 0); {
		case err != nil:
			q.abortWait(now, c, w, err)
			timeout = q.timeoutOf(now, c.Caller)
		case w.PredictableRate && q.expectedWait(now, c, ahead, w.timeout()/delayDivisor) > (w.deadline-now)*5/4:
			q.abortWait(now, c, w, ErrOverload)
		default:
			ahead++
		}
	}
}

// checkExpired returns an error if the request may wait no longer. timeout is that of its client's flood.
// Request.CallerGone may cost a system call, so it is called only if ask is set.
func (q *queues) checkExpired(now time.Duration, w *waiter, timeout time.Duration, ask bool) error {
	switch waited := now - w.arrivedAt; {
	// A refusal after a wait costs several times as much as one at the arrival, so this limit is higher.
	case timeout > 0 && waited > shortWait && w.age(now) > floodDelay(timeout)*3/2:
		return ErrOverload
	case waited >= w.timeout()-max(min(maxReserve, w.timeout()/3), min(q.latency*3/2, w.timeout()*2/3)) &&
		!q.wasStuck(now, w):
		return ErrQueueTimeout
	case now >= w.deadline, w.MaxStall > 0 && min(waited, now-q.lastServedAt) >= w.MaxStall:
		return context.DeadlineExceeded // the resource was stuck, and not overloaded
	case ask && w.callerLeft(now):
		return ErrCallerGone
	}
	return nil
}

// abortWait removes a request that may wait no longer.
func (q *queues) abortWait(now time.Duration, c *client, w *waiter, err error) {
	q.finishWait(c, w, err)
	if errors.Is(err, ErrOverload) || errors.Is(err, ErrQueueTimeout) {
		q.counts.refused.Add(1)
		q.record(now, c.Caller, 0)
	}
	if !errors.Is(err, ErrOverload) {
		q.recordTimeout(now, c, w)
	}
}

// recordTimeout records a request that ends without an answer. That counts only if others were served meanwhile, and if
// the client's other callers do not wait far longer.
func (q *queues) recordTimeout(now time.Duration, c *client, w *waiter) {
	age, oldest := w.age(now), c.waiters.Front()
	impatient := oldest != nil && now-oldest.Value.(*waiter).arrivedAt > 2*age
	withdrawn := !errors.Is(context.Cause(w.ctx), w.ctx.Err()) // the server itself has canceled it, with a cause
	if !c.Backpressured && age >= shortWait && !q.wasStuck(now, w) && !impatient && !withdrawn {
		q.record(now, c.Caller, age)
	}
}
