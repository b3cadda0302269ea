package core

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
)

// This file has the rules by which requests of all kinds use memory. docs/internals/overload.md explains them.

// Memory is a budget of bytes. One request at a time may use its overdraft instead, which no other request shares.
type Memory struct {
	*Budget
	overdraft *admission.Budget // one slot; nil: no request waits for this memory
	overdrawn atomic.Int64      // the bytes of that slot's holder
}

func newMemory(limit int64, what string) *Memory {
	return &Memory{Budget: newBudget(limit, what), overdraft: admission.NewTurns(1)}
}

// Used returns the bytes in the budget and in the overdraft.
func (m *Memory) Used() int64 { return m.Budget.Used() + m.overdrawn.Load() }

// ErrNoRoom ends a try that has found no memory. The request can wait for Charge.Lacking, and run again.
var ErrNoRoom = kverr.New(kverr.Busy, "the request must wait for memory, and run again")

// Charge is the memory of one request. It is safe for concurrent use, but only one call of Wait may run at a time.
type Charge struct {
	Memory *Memory
	Caller admission.Caller // it may change only while the Charge is small

	mu        sync.Mutex
	used      int
	held      int // of Memory; more than used after Try has got a negative number
	lacking   int
	overdraft admission.Ticket
}

// passingBytes is the size up to which a request does not make way for the waiting requests of other clients.
const passingBytes = 64 << 10

// Used returns the bytes that the request uses.
func (c *Charge) Used() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used
}

// Try adds n bytes if they fit at once. After a negative n, the request keeps the memory for later calls of Try.
func (c *Charge) Try(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, size := c.Memory, Counted(c.used+n)
	switch {
	case size <= c.held:
	case c.overdraft.Cost() > 0:
		m.overdrawn.Store(int64(size))
	case size > passingBytes && m.Yields(c.Caller), !c.share(size, size-c.held):
		// Doubling bounds the number of tries of a request that grows in many steps.
		c.lacking = max(c.lacking, size, min(size+c.used, int(m.Limit())/2))
		return false
	}
	c.used, c.held = c.used+n, max(c.held, size)
	return true
}

// share takes more of the budget for a request of this size. Even a single request must leave room for other clients.
func (c *Charge) share(size, more int) bool {
	return !c.oversized(size) && c.Memory.TryCharge(c.Caller, more)
}

func (c *Charge) oversized(size int) bool { return int64(size) > c.Memory.Limit()/8*7 }

// Lacking returns the size that the next try should wait for, if Try has failed since the last call. Otherwise it is 0.
func (c *Charge) Lacking() (size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size, c.lacking = c.lacking, 0
	return size
}

// Add adds n bytes, even above the limit, and returns all memory that the request does not use. n may be negative.
func (c *Charge) Add(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.used += n
	m, size := c.Memory, Counted(c.used)
	switch {
	case size == c.held:
	case c.overdraft.Cost() == 0:
		m.Charge(c.Caller, size-c.held)
	case size == 0 || c.share(size, size):
		m.overdrawn.Store(0)
		c.overdraft.Leave()
	default:
		m.overdrawn.Store(int64(size))
	}
	c.held = size
}

// Set is Add with the new sum.
func (c *Charge) Set(size int) { c.Add(size - c.Used()) }

// Close returns all memory. The Charge can be used again.
func (c *Charge) Close() { c.Set(0) }

// Wait adds r.Cost bytes when they fit.
func (c *Charge) Wait(ctx context.Context, r admission.Request) error {
	m, n := c.Memory, r.Cost
	if c.Try(n) {
		return nil
	}
	if m.overdraft == nil {
		return ErrNoRoom
	}
	c.Add(0)
	used := c.Used()
	r.Caller, r.Cost = c.Caller, used+n-Counted(used)
	var shared, own admission.Ticket
	var err error
	// Requests that hold memory could wait for each other forever, and a very large one for an idle gateway.
	if Counted(used) > 0 || int64(n) > m.Limit()/2 {
		shared, own, err = m.enterEither(ctx, r, c.oversized(used+n))
	} else {
		shared, err = m.Enter(ctx, r)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lacking = 0
	if err != nil {
		return err
	}
	c.used, c.held = c.used+n, c.held+shared.Cost() // that ticket never ends: Add returns its cost
	if own.Cost() > 0 {
		m.Charge(c.Caller, -c.held)
		c.overdraft, c.held = own, c.used
		m.overdrawn.Store(int64(c.held))
	}
	return nil
}

var errServed = errors.New("the other queue has served the request")

// enterEither waits for the budget and for the overdraft, until it has at least one of them.
func (m *Memory) enterEither(
	ctx context.Context, r admission.Request, onlyOverdraft bool,
) (shared, own admission.Ticket, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var sharing sync.WaitGroup
	if !onlyOverdraft {
		second := r
		second.Gone = nil // it need not be safe for concurrent use
		sharing.Go(func() {
			if ticket, err := m.Enter(ctx, second); err == nil { // after an error, the overdraft remains
				shared = ticket
				cancel(errServed)
			}
		})
	}
	r.Cost = 1
	own, err = m.overdraft.Enter(ctx, r)
	cancel(errServed)
	sharing.Wait()
	if shared.Cost() > 0 {
		err = nil
	}
	return shared, own, explainRefusal(err, m.Full)
}

// Reader reads values with a context that has a meter. It returns the bytes that its result holds.
type Reader[T any] func(context.Context) (result T, size int, err error)

// TryRead charges the values of a read as they arrive, and then the size of its result. It can return ErrNoRoom.
func TryRead[T any](ctx context.Context, c *Charge, read Reader[T]) (dropped T, err error) {
	var meter struct {
		arrived atomic.Int64
		refused atomic.Bool
	}
	result, size, err := read(admission.WithMeter(ctx, func(bytes int) bool {
		if meter.refused.Load() || !c.Try(bytes) {
			meter.refused.Store(true)
			return false
		}
		meter.arrived.Add(int64(bytes))
		return true
	}))
	c.Try(-int(meter.arrived.Load()))
	if meter.refused.Load() || err == nil && !c.Try(size) {
		return dropped, ErrNoRoom
	}
	return result, err
}

// Read repeats TryRead until the values fit. Between the tries it holds none of them, and calls wait, which is c.Wait.
func Read[T any](ctx context.Context, c *Charge, wait func(bytes int) error, read Reader[T]) (T, error) {
	defer c.Add(0)
	for {
		result, err := TryRead(ctx, c, read)
		if !errors.Is(err, ErrNoRoom) {
			return result, err
		}
		bytes := max(c.Lacking()-c.Used(), 0)
		if err := wait(bytes); err != nil {
			return result, err
		}
		c.Try(-bytes)
	}
}
