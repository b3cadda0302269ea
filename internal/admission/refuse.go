package admission

import (
	"context"
	"errors"
	"time"
)

// This file has the rule for refusing. A request waits in its client's queue for as long as its caller does. If several
// requests of a client time out there, the client floods, and its queue delay is limited to a quarter of their wait.

// Why a request was not admitted. Nothing of it was done.
var (
	ErrOverload = errors.New("more requests arrive than can be served")
	ErrLate     = errors.New("the request has spent its time waiting for its turn")
	ErrGone     = errors.New("the caller has left")
)

// flood is what a client's recent requests have shown.
type flood struct {
	until         time.Duration // the other fields count until then
	timedOut      int           // requests
	maxQueueDelay time.Duration // 0: the client does not flood
}

// pause returns how long a refusal takes.
func (f *flood) pause() time.Duration {
	return min(times(f.maxQueueDelay, pauseShare/delayShare), maxPause)
}

// socketDelay returns how long requests wait before they reach the queues. That counts as a part of their wait.
func (q *queues) socketDelay(now time.Duration) time.Duration {
	if now >= q.lagUntil {
		return 0
	}
	return q.lag
}

// Floods reports whether Refuses may be true for any caller. It costs almost nothing.
func (q *queues) Floods() bool { return q.floods.Load() }

// Refuses reports whether a new request is refused at once, and counts that. A server asks before it spends anything on the
// request. If the request would first have to wait for something else, a flood is always refused.
//
// The server should send the refusal after the pause. Otherwise, callers that retry at once use up the server's CPU time.
func (q *queues) Refuses(caller Caller, wouldWait bool) (pause time.Duration, refused bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c, now := q.clients[caller], q.now()
	if c != nil && wouldWait && c.maxQueueDelay > 0 {
		q.refused.Add(1) // this queue is not the cause, so the flood may end
	} else if c == nil || !q.refuses(now, c) {
		return 0, false
	}
	return c.pause() - q.socketDelay(now), true
}

// refuses reports whether a new request of c might not get its turn in time, at its queue's present pace.
func (q *queues) refuses(now time.Duration, c *client) bool {
	full := c.maxQueueDelay > 0 && c.waiters.Len() > max(int(c.rate*float64(c.maxQueueDelay-q.socketDelay(now))*queueMargin), minLimit)
	if !full && (q.waiting.Load() < maxWaiting || c.waiters.Len() == 0) {
		return false
	}
	q.refuse(now, c)
	return true
}

func (q *queues) refuse(now time.Duration, c *client) {
	q.refused.Add(1)
	c.until = now + max(c.pause()+floodLasts, c.maxQueueDelay)
}

// tick does what does not follow from a request's arrival or end.
func (q *queues) tick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, floods := q.now(), false
	q.of.advance(now, true)
	for e := q.active.Front(); e != nil; {
		c := e.Value.(*client)
		e = e.Next()
		if c.maxQueueDelay > 0 && q.socketDelay(now) > 0 { // the flood's queue stands in its sockets
			c.until = max(c.until, now+floodLasts)
		}
		if now >= c.until {
			c.flood = flood{}
		}
		if n := c.waiters.Len(); n > c.longest && c.maxQueueDelay == 0 {
			c.grows, c.longest = growthLasts, n
		}
		latest := float64(c.turns) / float64(now-q.ticked)
		c.rate += (latest - c.rate) / rateTicks // an exponential moving average
		c.grows, c.turns = c.grows-1, 0
		q.sweep(now, c)
		floods = floods || c.maxQueueDelay > 0
		if c.waiters.Len() == 0 && c.timedOut == 0 {
			q.active.Remove(c.turn)
			c.turn = nil
			q.forget(c)
		}
	}
	q.floods.Store(floods)
	q.fill(now)
	q.ticked, q.ticking = now, q.active.Len() > 0
	if q.ticking {
		time.AfterFunc(tickEvery, q.tick)
	}
}

// sweep ends the waits of a client that may not continue.
func (q *queues) sweep(now time.Duration, c *client) {
	for e, ahead := c.waiters.Front(), 0; e != nil; {
		w := e.Value.(*waiter)
		e = e.Next()
		switch err := q.expired(now, c, w, ahead == 0); {
		case err != nil:
			q.giveUp(now, c, w, err)
		case w.Steady && c.missesDeadline(now, w, ahead):
			q.giveUp(now, c, w, ErrOverload)
		default:
			ahead++
		}
	}
}

// missesDeadline reports whether the turn of a request behind so many others would come clearly after its deadline. It first
// watches the queue for a part of the request's time.
func (c *client) missesDeadline(now time.Duration, w *waiter, ahead int) bool {
	watched := now - c.queuedSince
	if c.passed < minTimeouts || watched < times(w.deadline-w.arrived, delayShare) {
		return false
	}
	done := c.passed + c.held/max(w.Cost, 1) // those in progress may be about to end
	return watched/time.Duration(done)*time.Duration(ahead) > times(w.deadline-now, minStep)
}

// expired returns an error if the request may wait no longer. Request.Gone may cost a system call, so it is called only
// if ask is set.
func (q *queues) expired(now time.Duration, c *client, w *waiter, ask bool) error {
	switch {
	case c.maxQueueDelay > 0 && now-w.arrived > max(c.maxQueueDelay-q.socketDelay(now), shortWait):
		return ErrOverload
	case q.served != w.served && now+min(answerTime, (w.deadline-w.arrived)/answerShare) >= w.deadline:
		return ErrLate
	case now >= w.deadline: // nothing was served meanwhile, so the cluster is stuck and not overloaded
		return context.DeadlineExceeded
	case ask && now-w.arrived >= shortWait && w.Gone != nil && w.Gone():
		return ErrGone
	}
	return nil
}

// abandoned reports whether the caller of an admitted request has left.
func (w *waiter) abandoned(now time.Duration) bool {
	return w.ctx.Err() != nil || now-w.arrived >= shortWait && w.Gone != nil && w.Gone()
}

// withdrawn reports whether the server itself has ended the request, by cancelling its context with a cause.
func (w *waiter) withdrawn() bool { return !errors.Is(context.Cause(w.ctx), w.ctx.Err()) }

// giveUp removes a request that may wait no longer.
func (q *queues) giveUp(now time.Duration, c *client, w *waiter, err error) {
	w.admitted = now
	q.end(c, w, err)
	if errors.Is(err, ErrOverload) || errors.Is(err, ErrLate) {
		q.refuse(now, c)
	}
	if !errors.Is(err, ErrOverload) {
		q.noteTimeout(now, c, w)
	}
}

// noteTimeout learns from a request that ends without an answer. That counts only if the queue is the cause: the request has
// spent most of its time there, while others were served. If the client's other callers wait far longer, it does not count.
func (q *queues) noteTimeout(now time.Duration, c *client, w *waiter) {
	lag := q.socketDelay(now)
	age := now - w.arrived + w.Waited + lag
	mostlyQueued := age >= shortWait && now-w.admitted <= times(age, 1-queuedShare)
	outage := lag == 0 && q.served == w.served
	impatient := c.waiters.Len() > 0 && now-c.oldest().arrived > times(age, hastyRatio)
	if c.Patient || !mostlyQueued || outage || impatient || w.withdrawn() {
		return
	}
	q.activate(c)
	c.until, c.timedOut = max(c.until, now+floodLasts), c.timedOut+1
	if c.timedOut == minTimeouts {
		c.maxQueueDelay = min(times(age, delayShare), maxFloodDelay)
		q.floods.Store(true)
	}
	c.maxQueueDelay -= max(c.maxQueueDelay-times(age, delayShare), 0) / delayDecay // slowly, because an age lacks the time in the kernel's queue of new connections
}
