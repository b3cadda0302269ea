package admission

import (
	"container/list"
	"time"
)

// waiter is a request in a queue. The gate's lock guards it until done is closed.
type waiter struct {
	Request
	arrived  time.Duration
	deadline time.Duration
	left     <-chan struct{} // of its context
	client   *client
	place    *list.Element // nil: it has left the queue

	round    uint32 // of the limit, if its latency is a sample; otherwise 0
	admitted time.Duration

	done   chan struct{}
	ticket Ticket
	err    error
}

// client has the waiting requests of one Caller. It exists while it has some, or is shed.
type client struct {
	Caller
	waiters list.List // of *waiter, the oldest first
	cost    int       // of waiters
	turn    *list.Element
	credit  int // the cost that it may still use in its turn

	gaveUp    int           // its requests that have left without a turn, since the callers began to grow
	shedUntil time.Duration // until then, it gets refusals instead of a long wait
}

func (c *client) oldest() *waiter { return c.waiters.Front().Value.(*waiter) }

// queues lets clients take turns, with equal costs (deficit round robin).
type queues struct {
	clients map[Caller]*client
	turns   list.List // of the *client that have waiters
	waiting int
}

// turnCost is the cost that a client may use in one turn.
const turnCost = 16

func (q *queues) push(w *waiter) {
	c := q.clients[w.Caller]
	if c == nil {
		c = &client{Caller: w.Caller}
		q.clients[w.Caller] = c
	}
	if c.turn == nil {
		c.turn, c.credit = q.turns.PushBack(c), turnCost
	}
	w.client, w.place = c, c.waiters.PushBack(w)
	c.cost += w.Cost
	q.waiting++
}

func (q *queues) remove(w *waiter) {
	c := w.client
	c.waiters.Remove(w.place)
	w.place = nil
	c.cost -= w.Cost
	q.waiting--
	if c.waiters.Len() == 0 {
		q.turns.Remove(c.turn)
		c.turn = nil
	}
}

// next returns the request whose turn it is, and leaves it in its queue. There must be one.
func (q *queues) next(newest bool) *waiter {
	c := q.turns.Front().Value.(*client)
	for c.credit <= 0 {
		c.credit += turnCost
		q.turns.MoveToBack(c.turn)
		c = q.turns.Front().Value.(*client)
	}
	w := c.oldest()
	if newest && !c.Patient && c.waiters.Len() > shortQueue {
		w = c.waiters.Back().Value.(*waiter)
	}
	c.credit -= w.Cost
	return w
}
