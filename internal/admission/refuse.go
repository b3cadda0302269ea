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
	ErrOverload     = errors.New("more requests arrive than can be served")
	ErrQueueTimeout = errors.New("the request has spent its time waiting for its turn")
	ErrCallerGone   = errors.New("the caller has left")
)

// flood is what a client's recent requests have shown.
type flood struct {
	floodUntil    time.Duration // the other fields count until then
	timeouts      int
	maxQueueDelay time.Duration // 0: the client does not flood
}

func (f *flood) refusalDelay() time.Duration {
	return min(scale(f.maxQueueDelay, refusalDelayShare/delayShare), maxRefusalDelay)
}

// socketDelay returns how long requests wait before they reach the queues. That counts as a part of their wait.
func (q *queues) socketDelay(now time.Duration) time.Duration {
	if now >= q.lagUntil {
		return 0
	}
	return q.lag
}

// AnyFlooding reports whether ShouldRefuse may be true for any caller. It costs almost nothing.
func (q *queues) AnyFlooding() bool { return q.anyFlooding.Load() }

// ShouldRefuse reports whether a new request is refused at once, and counts that. A server asks before it spends anything on the
// request. If the request would first have to wait for something else, a flood is always refused.
//
// The server should send the refusal after the pause. Otherwise, callers that retry at once use up the server's CPU time.
func (q *queues) ShouldRefuse(caller Caller, wouldWait bool) (pause time.Duration, refused bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c, now := q.clients[caller], q.now()
	if c != nil && wouldWait && c.maxQueueDelay > 0 {
		q.refusedCount.Add(1) // this queue is not the cause, so the flood may end
	} else if c == nil || !q.shouldRefuse(now, c) {
		return 0, false
	}
	return c.refusalDelay() - q.socketDelay(now), true
}

// shouldRefuse reports whether a new request of c might not get its turn in time, at its queue's present pace.
func (q *queues) shouldRefuse(now time.Duration, c *client) bool {
	full := c.maxQueueDelay > 0 && c.waiters.Len() > max(int(c.admitRate*float64(c.maxQueueDelay-q.socketDelay(now))*queueMargin), minLimit)
	if !full && (q.waiting.Load() < maxWaiting || c.waiters.Len() == 0) {
		return false
	}
	q.recordRefusal(now, c)
	return true
}

func (q *queues) recordRefusal(now time.Duration, c *client) {
	q.refusedCount.Add(1)
	c.floodUntil = now + max(c.refusalDelay()+floodDuration, c.maxQueueDelay)
}

// tick does what does not follow from a request's arrival or end.
func (q *queues) tick() {
	q.mu.Lock()
	defer q.mu.Unlock()
	now, floods := q.now(), false
	q.resource.advance(now, true)
	for e := q.active.Front(); e != nil; {
		c := e.Value.(*client)
		e = e.Next()
		if c.maxQueueDelay > 0 && q.socketDelay(now) > 0 { // the flood's queue stands in its sockets
			c.floodUntil = max(c.floodUntil, now+floodDuration)
		}
		if now >= c.floodUntil {
			c.flood = flood{}
		}
		if n := c.waiters.Len(); n > c.peakWaiters && c.maxQueueDelay == 0 {
			c.growthTicksLeft, c.peakWaiters = growthTicks, n
		}
		latest := float64(c.admittedSinceTick) / float64(now-q.lastTick)
		c.admitRate += (latest - c.admitRate) / rateTicks // an exponential moving average
		c.growthTicksLeft, c.admittedSinceTick = c.growthTicksLeft-1, 0
		q.expireWaiters(now, c)
		floods = floods || c.maxQueueDelay > 0
		if c.waiters.Len() == 0 && c.timeouts == 0 {
			q.active.Remove(c.activeElement)
			c.activeElement = nil
			q.dropIfIdle(c)
		}
	}
	q.anyFlooding.Store(floods)
	q.admitWaiters(now)
	q.lastTick, q.ticking = now, q.active.Len() > 0
	if q.ticking {
		time.AfterFunc(tickInterval, q.tick)
	}
}

// expireWaiters ends the waits of a client that may not continue.
func (q *queues) expireWaiters(now time.Duration, c *client) {
	pace := c.turns.pace()
	for e, ahead := c.waiters.Front(), 0; e != nil; {
		w := e.Value.(*waiter)
		e = e.Next()
		switch err := q.checkExpired(now, c, w, ahead == 0); {
		case err != nil:
			q.abortWait(now, c, w, err)
		case w.PredictableRate && c.missesDeadline(now, w, pace, ahead):
			q.abortWait(now, c, w, ErrOverload)
		default:
			ahead++
		}
	}
}

// missesDeadline reports whether the turn of a request behind so many others would come clearly after its deadline. It first
// watches the queue for a part of the request's time.
func (c *client) missesDeadline(now time.Duration, w *waiter, pace time.Duration, ahead int) bool {
	if now-c.queuedSince < scale(w.deadline-w.arrivedAt, delayShare) {
		return false
	}
	return pace*time.Duration(ahead) > scale(w.deadline-now, minStep)
}

// checkExpired returns an error if the request may wait no longer. Request.CallerGone may cost a system call, so it is called only
// if ask is set.
func (q *queues) checkExpired(now time.Duration, c *client, w *waiter, ask bool) error {
	switch {
	case c.maxQueueDelay > 0 && now-w.arrivedAt > max(c.maxQueueDelay-q.socketDelay(now), shortWait):
		return ErrOverload
	case now+min(maxServiceReserve, (w.deadline-w.arrivedAt)/serviceReserveDivisor) >= w.deadline &&
		!q.wasStuck(now, w):
		return ErrQueueTimeout
	case now >= w.deadline: // the cluster was stuck, and not overloaded
		return context.DeadlineExceeded
	case ask && now-w.arrivedAt >= shortWait && w.CallerGone != nil && w.CallerGone():
		return ErrCallerGone
	}
	return nil
}

// abandoned reports whether the caller of an admitted request has left.
func (w *waiter) abandoned(now time.Duration) bool {
	return w.ctx.Err() != nil || now-w.arrivedAt >= shortWait && w.CallerGone != nil && w.CallerGone()
}

// canceledByServer reports whether the server itself has ended the request, by cancelling its context with a cause.
func (w *waiter) canceledByServer() bool { return !errors.Is(context.Cause(w.ctx), w.ctx.Err()) }

// abortWait removes a request that may wait no longer.
func (q *queues) abortWait(now time.Duration, c *client, w *waiter, err error) {
	w.admittedAt = now
	q.finishWait(c, w, err)
	if errors.Is(err, ErrOverload) || errors.Is(err, ErrQueueTimeout) {
		q.recordRefusal(now, c)
	}
	if !errors.Is(err, ErrOverload) {
		q.recordTimeout(now, c, w)
	}
}

// recordTimeout records a request that ends without an answer. That counts only if the queue is the cause: the request
// has spent most of its time there, while others were served. If the client's other callers wait far longer, it does
// not count.
func (q *queues) recordTimeout(now time.Duration, c *client, w *waiter) {
	lag := q.socketDelay(now)
	age := now - w.arrivedAt + w.PriorWait + lag
	mostlyQueued := age >= shortWait && now-w.admittedAt <= scale(age, 1-queuedShare)
	outage := lag == 0 && q.wasStuck(now, w)
	impatient := c.waiters.Len() > 0 && now-c.oldestWaiter().arrivedAt > scale(age, shortTimeoutRatio)
	if c.Backpressured || !mostlyQueued || outage || impatient || w.canceledByServer() {
		return
	}
	q.activate(c)
	c.floodUntil, c.timeouts = max(c.floodUntil, now+floodDuration), c.timeouts+1
	if c.timeouts == minTimeouts {
		c.maxQueueDelay = min(scale(age, delayShare), maxFloodDelay)
		q.anyFlooding.Store(true)
	}
	c.maxQueueDelay -= max(c.maxQueueDelay-scale(age, delayShare), 0) / delayDecay // slowly, because an age lacks the time in the kernel's queue of new connections
}
