package admission

import (
	"sync/atomic"
	"time"
)

// Budget shares a fixed amount. A request above the whole limit fits if nothing else is counted. A Budget is safe for
// concurrent use.
type Budget struct {
	queues
	limit        int64
	used         atomic.Int64
	maxPerClient func(free int64) int64 // returns how much one client may hold
}

// NewBudget returns a budget of which one client gets seven eighths.
func NewBudget(limit int64) *Budget {
	return newBudget(limit, func(free int64) int64 { return maxHeldToFreeRatio * free })
}

// NewSlotBudget returns a budget for many things of one size, such as watches. The next client needs only a few, so one
// client gets 31 of 32.
func NewSlotBudget(limit int64) *Budget {
	return newBudget(limit, func(free int64) int64 { return 31 * (free + 1) })
}

// NewUncappedBudget returns a budget for what every holder returns soon, such as a processor. One client may use all of it.
func NewUncappedBudget(limit int64) *Budget {
	return newBudget(limit, func(int64) int64 { return limit })
}

func newBudget(limit int64, maxPerClient func(free int64) int64) *Budget {
	b := &Budget{limit: limit, maxPerClient: maxPerClient}
	b.smallHolderLimit = int(limit / smallHolderDivisor)
	b.init(b, newFloods(), new(counts))
	b.trackLeaks()
	return b
}

// Limit returns the amount that the clients share.
func (b *Budget) Limit() int64 { return b.limit }

// Used returns how much is counted now.
func (b *Budget) Used() int64 { return b.used.Load() }

// Add counts n more for no client, also above the limit. It returns the new sum. n may be negative.
func (b *Budget) Add(n int64) int64 {
	sum := b.used.Add(n)
	if n < 0 && b.waiting.Load() > 0 {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.admitWaiters(b.now())
	}
	return sum
}

// Charge is Add for the share of a client.
func (b *Budget) Charge(caller Caller, n int) {
	if n == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.clientOf(caller)
	c.heldCost += n
	b.used.Add(int64(n))
	if n < 0 {
		now := b.now()
		b.recordServed(now)
		b.dropIfIdle(c)
		b.admitWaiters(now)
	}
}

// TryCharge is Charge if n fits the client's share. It is for work in progress, so it passes the requests that wait.
func (b *Budget) TryCharge(caller Caller, n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.clientOf(caller)
	defer b.dropIfIdle(c)
	if !b.fits(c.heldCost, n) {
		return false
	}
	c.heldCost += n
	b.used.Add(int64(n))
	return true
}

// Available returns about how much more the caller may take of a budget from NewBudget.
func (b *Budget) Available(caller Caller) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	room := b.maxPerClient(b.limit - b.used.Load())
	if c := b.clients[caller]; c != nil {
		room -= int64(c.heldCost)
	}
	return int(max(room, 0) / (maxHeldToFreeRatio + 1))
}

// ShouldYield reports whether the caller holds so much that it must let a waiting client go first.
func (b *Budget) ShouldYield(caller Caller) bool {
	return b.hasSmallerWaiterAbove(caller, b.smallHolderLimit)
}

// fits is the dynamic threshold of Choudhury and Hahne (1998).
func (b *Budget) fits(held, cost int) bool {
	used := b.used.Load()
	free := b.limit - used - int64(cost)
	return used == 0 || free >= 0 && (held == 0 || int64(held+cost) <= b.maxPerClient(free))
}

func (b *Budget) allocate(t Ticket) Ticket {
	b.used.Add(int64(t.cost))
	return t
}

func (b *Budget) deallocate(_ time.Duration, t Ticket, _ bool) { b.used.Add(-int64(t.cost)) }

// Cost returns what the ticket holds.
func (t *Ticket) Cost() int { return t.cost }

// Resize sets what a ticket of b holds, without waiting. It reports whether there was room. An empty ticket takes only what
// Acquire would give the caller at once. Any other may take all that is free: if holders waited for more, they could
// deadlock. With force, Resize always succeeds.
func (b *Budget) Resize(t *Ticket, caller Caller, cost int, force bool) bool {
	if cost == t.cost {
		return true
	}
	if cost == 0 {
		t.Release()
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	more := cost - t.cost
	if t.cost == 0 {
		c := b.clientOf(caller)
		if !force && !b.canSkipQueue(c, cost) {
			b.dropIfIdle(c)
			return false
		}
		*t = Ticket{queues: &b.queues, client: c}
	} else if !force && more > 0 && !b.fits(0, more) {
		return false
	}
	b.used.Add(int64(more))
	t.cost, t.client.heldCost = cost, t.client.heldCost+more
	b.admitWaiters(b.now())
	return true
}

// Share returns what a caller holds as a multiple of an equal share, and the cost of its newest request that waits; 0: none.
func (b *Budget) Share(caller Caller) (share float64, queued int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.clients[caller]
	if c == nil {
		return 0, 0
	}
	if newest := c.waiters.Back(); newest != nil {
		queued = newest.Value.(*waiter).Cost
	}
	return float64(c.heldCost*len(b.clients)) / float64(b.limit), queued
}

// HasSmallerWaiter reports whether a client waits that holds less than the caller.
func (b *Budget) HasSmallerWaiter(caller Caller) bool { return b.hasSmallerWaiterAbove(caller, 0) }

func (b *Budget) hasSmallerWaiterAbove(caller Caller, above int) bool {
	if b.waiting.Load() == 0 {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	c := b.clients[caller]
	return c != nil && c.heldCost > above && b.smallerHolderWaits(c)
}
