package admission

import (
	"context"
	"errors"
	"time"
)

// This file has the rule for refusing. A request waits in its client's queue for as long as its caller does. If several
// requests of a client have waited in vain, the client floods, and its queue may stand for only a quarter of their wait.

// Why a request was not admitted. Nothing of it was done.
var (
	ErrOverload = errors.New("more requests arrive than can be served")
	ErrLate     = errors.New("the request has spent its time waiting for its turn")
	ErrGone     = errors.New("the caller has left")
)

// flood is what a client's recent requests have shown.
type flood struct {
	until  time.Duration // the other fields count until then
	inVain int           // requests that have waited in vain
	stand  time.Duration // how long the queue may stand; 0: the client does not flood
}

// pause returns how long a refusal takes.
func (f *flood) pause() time.Duration {
	return min(times(f.stand, pauseShare/standShare), longestPause)
}

// unseen returns how long requests wait before they reach the queues. That counts as a part of their wait.
func (q *queues) unseen(now time.Duration) time.Duration {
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
	if c != nil && wouldWait && c.stand > 0 {
		q.refused.Add(1) // this queue is not the cause, so the flood may end
	} else if c == nil || !q.refuses(now, c) {
		return 0, false
	}
	return c.pause() - q.unseen(now), true
}

// refuses reports whether a new request of c might not get its turn in time, at its queue's present pace.
func (q *queues) refuses(now time.Duration, c *client) bool {
	full := c.stand > 0 && c.waiters.Len() > max(int(c.pace*float64(c.stand-q.unseen(now))*queueMargin), leastLimit)
	if !full && (q.waiting.Load() < mostWaiting || c.waiters.Len() == 0) {
		return false
	}
	q.refuse(now, c)
	return true
}

func (q *queues) refuse(now time.Duration, c *client) {
	q.refused.Add(1)
	c.until = now + max(c.pause()+floodLasts, c.stand)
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
		if c.stand > 0 && q.unseen(now) > 0 { // the flood's queue stands in its sockets
			c.until = max(c.until, now+floodLasts)
		}
		if now >= c.until {
			c.flood = flood{}
		}
		if n := c.waiters.Len(); n > c.longest && c.stand == 0 {
			c.grows, c.longest = growthLasts, n
		}
		c.grows, c.pace, c.turns = c.grows-1, c.pace+(float64(c.turns)/float64(now-q.ticked)-c.pace)/paceTicks, 0
		q.sweep(now, c)
		floods = floods || c.stand > 0
		if c.waiters.Len() == 0 && c.inVain == 0 {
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
		switch err := q.hopeless(now, c, w, ahead == 0); {
		case err != nil:
			q.giveUp(now, c, w, err)
		case w.Steady && c.outOfReach(now, w, ahead):
			q.giveUp(now, c, w, ErrOverload)
		default:
			ahead++
		}
	}
}

// outOfReach reports whether the turn of a request behind so many others would come clearly after its deadline. It first
// watches the queue for a part of the request's time.
func (c *client) outOfReach(now time.Duration, w *waiter, ahead int) bool {
	watched := now - c.stands
	if c.passed < leastInVain || watched < times(w.deadline-w.arrived, standShare) {
		return false
	}
	done := c.passed + c.held/max(w.Cost, 1) // those in progress may be about to end
	return watched/time.Duration(done)*time.Duration(ahead) > times(w.deadline-now, leastStep)
}

// hopeless returns an error if the request may wait no longer. Request.Gone may cost a system call, so it is called only
// if ask is set.
func (q *queues) hopeless(now time.Duration, c *client, w *waiter, ask bool) error {
	switch {
	case c.stand > 0 && now-w.arrived > max(c.stand-q.unseen(now), shortWait):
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
	return w.ended() != nil || now-w.arrived >= shortWait && w.Gone != nil && w.Gone()
}

// giveUp removes a request that may wait no longer.
func (q *queues) giveUp(now time.Duration, c *client, w *waiter, err error) {
	w.admitted = now
	q.end(c, w, err)
	if errors.Is(err, ErrOverload) || errors.Is(err, ErrLate) {
		q.refuse(now, c)
	}
	if !errors.Is(err, ErrOverload) {
		q.noteInVain(now, c, w)
	}
}

// noteInVain learns from a request that ends without an answer. That counts only if the queue is the cause: the request has
// spent most of its time there, while others were served. If the client's other callers wait far longer, it does not count.
func (q *queues) noteInVain(now time.Duration, c *client, w *waiter) {
	lag := q.unseen(now)
	age := now - w.arrived + w.Waited + lag
	if c.Patient || age < shortWait || now-w.admitted > times(age, 1-queuedShare) || lag == 0 && q.served == w.served ||
		c.waiters.Len() > 0 && now-c.oldest().arrived > times(age, hastyRatio) {
		return
	}
	q.activate(c)
	c.until, c.inVain = max(c.until, now+floodLasts), c.inVain+1
	if c.inVain == leastInVain {
		c.stand = min(times(age, standShare), longestStand)
		q.floods.Store(true)
	}
	c.stand -= max(c.stand-times(age, standShare), 0) / standFalls // slowly, because an age lacks the time in the kernel's queue of new connections
}
