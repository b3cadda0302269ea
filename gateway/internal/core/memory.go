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

// MemoryBudget is a budget of bytes. One request at a time may use its overdraft instead, which no other request shares.
type MemoryBudget struct {
	*Budget
	overdraftSlot  *admission.Budget // one slot; nil: no request waits for this memory
	overdraftBytes atomic.Int64      // the bytes of that slot's holder
}

func newMemory(limit int64, what string) *MemoryBudget {
	return &MemoryBudget{Budget: newBudget(limit, what), overdraftSlot: admission.NewUncappedBudget(1)}
}

// Used returns the bytes in the budget and in the overdraft.
func (m *MemoryBudget) Used() int64 { return m.Budget.Used() + m.overdraftBytes.Load() }

// ErrNoMemory ends a try that has found no memory. The request can wait for MemoryCharge.TakeNeededBytes, and run again.
var ErrNoMemory = kverr.New(kverr.Busy, "the request must wait for memory, and run again")

// MemoryCharge is the memory of one request. It is safe for concurrent use, but only one call of WaitAdd may run at a
// time.
type MemoryCharge struct {
	Memory *MemoryBudget
	Caller admission.Caller // it may change only while the charge is small

	mu              sync.Mutex
	usedBytes       int
	reservedBytes   int // bytes taken from the budget; exceeds usedBytes after a negative TryAdd
	neededBytes     int
	overdraftTicket admission.Ticket
}

// maxQueueBypassBytes is the size up to which a request does not make way for the waiting requests of other clients.
const maxQueueBypassBytes = 64 << 10

// Used returns the bytes that the request uses.
func (c *MemoryCharge) Used() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.usedBytes
}

// TryAdd adds n bytes if they fit at once. After a negative n, the request keeps the memory for later calls of TryAdd.
func (c *MemoryCharge) TryAdd(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, size := c.Memory, ChargedBytes(c.usedBytes+n)
	switch {
	case size <= c.reservedBytes:
	case c.overdraftTicket.Cost() > 0:
		m.overdraftBytes.Store(int64(size))
	case size > maxQueueBypassBytes && m.ShouldYield(c.Caller), !c.tryChargeBudget(size, size-c.reservedBytes):
		// Doubling bounds the number of tries of a request that grows in many steps.
		c.neededBytes = max(c.neededBytes, size, min(size+c.usedBytes, int(m.Limit())/2))
		return false
	}
	c.usedBytes, c.reservedBytes = c.usedBytes+n, max(c.reservedBytes, size)
	return true
}

// tryChargeBudget takes more of the budget for a request of this size. Even a single request must leave room for other clients.
func (c *MemoryCharge) tryChargeBudget(size, more int) bool {
	return !c.oversized(size) && c.Memory.TryCharge(c.Caller, more)
}

func (c *MemoryCharge) oversized(size int) bool { return int64(size) > c.Memory.Limit()/8*7 }

// TakeNeededBytes returns the size that the next try should wait for, if TryAdd has failed since the last call.
// Otherwise it is 0.
func (c *MemoryCharge) TakeNeededBytes() (size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	size, c.neededBytes = c.neededBytes, 0
	return size
}

// Add adds n bytes, even above the limit, and returns all memory that the request does not use. n may be negative.
func (c *MemoryCharge) Add(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.usedBytes += n
	m, size := c.Memory, ChargedBytes(c.usedBytes)
	switch {
	case size == c.reservedBytes:
	case c.overdraftTicket.Cost() == 0:
		m.Charge(c.Caller, size-c.reservedBytes)
	case size == 0 || c.tryChargeBudget(size, size):
		m.overdraftBytes.Store(0)
		c.overdraftTicket.Release()
	default:
		m.overdraftBytes.Store(int64(size))
	}
	c.reservedBytes = size
}

// Set is Add with the new sum.
func (c *MemoryCharge) Set(size int) { c.Add(size - c.Used()) }

// Close returns all memory. The charge can be used again.
func (c *MemoryCharge) Close() { c.Set(0) }

// WaitAdd adds r.Cost bytes when they fit.
func (c *MemoryCharge) WaitAdd(ctx context.Context, r admission.Request) error {
	m, n := c.Memory, r.Cost
	if c.TryAdd(n) {
		return nil
	}
	if m.overdraftSlot == nil {
		return ErrNoMemory
	}
	c.Add(0)
	used := c.Used()
	r.Caller, r.Cost = c.Caller, used+n-ChargedBytes(used)
	var shared, own admission.Ticket
	var err error
	// Requests that hold memory could wait for each other forever, and a very large one for an idle gateway.
	if ChargedBytes(used) > 0 || int64(n) > m.Limit()/2 {
		shared, own, err = m.awaitBudgetOrOverdraft(ctx, r, c.oversized(used+n))
	} else {
		shared, err = m.Enter(ctx, r)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.neededBytes = 0
	if err != nil {
		return err
	}
	c.usedBytes, c.reservedBytes = c.usedBytes+n, c.reservedBytes+shared.Cost() // that ticket never ends: Add returns its cost
	if own.Cost() > 0 {
		m.Charge(c.Caller, -c.reservedBytes)
		c.overdraftTicket, c.reservedBytes = own, c.usedBytes
		m.overdraftBytes.Store(int64(c.reservedBytes))
	}
	return nil
}

var errServedByOtherQueue = errors.New("the other queue has served the request")

// awaitBudgetOrOverdraft waits for the budget and for the overdraft, until it has at least one of them.
func (m *MemoryBudget) awaitBudgetOrOverdraft(
	ctx context.Context, r admission.Request, onlyOverdraft bool,
) (shared, own admission.Ticket, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	var sharing sync.WaitGroup
	if !onlyOverdraft {
		second := r
		second.CallerGone = nil // it need not be safe for concurrent use
		sharing.Go(func() {
			if ticket, err := m.Enter(ctx, second); err == nil { // after an error, the overdraft remains
				shared = ticket
				cancel(errServedByOtherQueue)
			}
		})
	}
	r.Cost = 1
	own, err = m.overdraftSlot.Acquire(ctx, r)
	cancel(errServedByOtherQueue)
	sharing.Wait()
	if shared.Cost() > 0 {
		err = nil
	}
	return shared, own, explainRefusal(err, m.ErrFull)
}

// MeteredReader reads values with a context that has a meter. It returns the bytes that its result holds.
type MeteredReader[T any] func(context.Context) (result T, size int, err error)

// TryReadMetered charges the values of a read as they arrive, and then the size of its result. It can return ErrNoMemory.
func TryReadMetered[T any](ctx context.Context, c *MemoryCharge, read MeteredReader[T]) (dropped T, err error) {
	var meter struct {
		arrived atomic.Int64
		refused atomic.Bool
	}
	result, size, err := read(admission.WithMeter(ctx, func(bytes int) bool {
		if meter.refused.Load() || !c.TryAdd(bytes) {
			meter.refused.Store(true)
			return false
		}
		meter.arrived.Add(int64(bytes))
		return true
	}))
	c.TryAdd(-int(meter.arrived.Load()))
	if meter.refused.Load() || err == nil && !c.TryAdd(size) {
		return dropped, ErrNoMemory
	}
	return result, err
}

// ReadMetered repeats TryReadMetered until the values fit. Between the tries it holds none of them, and calls wait,
// which is c.WaitAdd.
func ReadMetered[T any](ctx context.Context, c *MemoryCharge, wait func(bytes int) error, read MeteredReader[T]) (T, error) {
	defer c.Add(0)
	for {
		result, err := TryReadMetered(ctx, c, read)
		if !errors.Is(err, ErrNoMemory) {
			return result, err
		}
		bytes := max(c.TakeNeededBytes()-c.Used(), 0)
		if err := wait(bytes); err != nil {
			return result, err
		}
		c.TryAdd(-bytes)
	}
}
