package admission

import (
	"context"
	"errors"
	"time"
)

// This file decides which waiting requests get no turn.

// tick does what does not follow from a request's arrival or end.
func (g *Gate) tick() {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := g.now()
	g.limit.adjust(now)
	looks := now-g.looked >= lookEvery
	if looks {
		g.looked = now
		g.trend.look(g.inside + g.queues.waiting)
	}
	if g.trend.growing() && g.crowded(now) {
		g.shedLongest(now)
	}
	sheds := false
	for caller, c := range g.queues.clients {
		g.sweep(now, c, looks)
		sheds = sheds || now < c.shedUntil
		if !g.trend.grew() {
			c.gaveUp = 0
		}
		if c.waiters.Len() == 0 && now >= c.shedUntil {
			delete(g.queues.clients, caller)
		}
	}
	if g.sheds.Swap(sheds) && !sheds {
		g.trend = trend{} // the peak of the past overload would hide the next one
	}
	g.fill(now)
	g.ticking = len(g.queues.clients) > 0
	if g.ticking {
		time.AfterFunc(tickEvery, g.tick)
	}
}

// crowded reports whether so many requests wait that they must not grow any further.
func (g *Gate) crowded(now time.Duration) bool {
	if now < g.lag.recentUntil {
		return g.queues.waiting > 0 && g.inside+g.queues.waiting > manyWhileLagging
	}
	return g.limit.saturated && g.queues.waiting > manyCallers
}

// shedLongest sheds the clients whose queues are at least as long as the average, and have been waiting for a while.
func (g *Gate) shedLongest(now time.Duration) {
	average := g.queues.waiting / g.queues.turns.Len()
	for _, c := range g.queues.clients {
		if !c.Patient && c.waiters.Len() >= average && now-c.oldest().arrived+g.lag.at(now) > 4*g.limit.target {
			g.shed(now, c)
			g.trend = trend{}
		}
	}
}

// sweep ends the waits of a client that are in vain. Unless all is set, it stops at the first request that may stay.
func (g *Gate) sweep(now time.Duration, c *client, all bool) {
	first := true
	for e := c.waiters.Front(); e != nil; {
		w := e.Value.(*waiter)
		e = e.Next()
		if now < c.shedUntil && now-w.arrived > 2*g.limit.target {
			g.refused.Add(1)
			g.shed(now, c)
			g.end(w, ErrOverload)
		} else if err := g.hopeless(now, w, first); err != nil {
			g.giveUp(now, w, err)
		} else if !all {
			return
		} else {
			first = false
		}
	}
}

// hopeless returns an error if no answer would reach the caller in time. Request.Gone may cost a system call, so it is
// called only if ask is set.
func (g *Gate) hopeless(now time.Duration, w *waiter, ask bool) error {
	needs := time.Duration(0)
	if g.limit.saturated {
		needs = min(4*g.limit.target, (w.deadline-w.arrived)/2)
	}
	switch {
	case now >= w.deadline && !g.limit.saturated: // the cluster is stuck, and not overloaded
		return context.DeadlineExceeded
	case now+needs >= w.deadline:
		return ErrLate
	case ask && w.Gone != nil && now-w.arrived > g.limit.target && w.Gone():
		return ErrGone
	}
	return nil
}

// giveUp removes a request whose caller cannot wait for its turn.
func (g *Gate) giveUp(now time.Duration, w *waiter, err error) {
	g.end(w, err)
	if errors.Is(err, ErrLate) {
		g.refused.Add(1)
	}
	g.noteGaveUp(now, w.client)
}

// noteGaveUp sheds a client whose callers repeatedly give up while their number grows. A quick refusal serves them better
// than a timeout.
func (g *Gate) noteGaveUp(now time.Duration, c *client) {
	if now < c.shedUntil {
		return
	}
	g.trend.gaveUp++
	c.gaveUp++
	if c.gaveUp >= leastGaveUp && g.trend.grew() && !c.Patient {
		g.shed(now, c)
	}
}
