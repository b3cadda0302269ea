package core

import (
	"context"
	"sync/atomic"

	"github.com/kringdb/kring/internal/admission"
)

// Holding is what one request holds of a Budget, if that grows and shrinks with its bytes. It is safe for concurrent use.
type Holding struct {
	Budget *Budget
	Caller admission.Caller
	bytes  atomic.Int64
}

// Await waits until n more fit. What the request holds already must be released without the help of the caller.
// Otherwise, two requests could wait for each other.
func (h *Holding) Await(ctx context.Context, n int) error {
	// The ticket never ends: Add returns its cost.
	ticket, err := h.Budget.Enter(ctx, admission.Request{Caller: h.Caller, Cost: n})
	h.bytes.Add(int64(ticket.Cost()))
	return err
}

// Try counts n more if they fit at once.
func (h *Holding) Try(n int) bool {
	fits := h.Budget.TryCharge(h.Caller, n)
	if fits {
		h.bytes.Add(int64(n))
	}
	return fits
}

// Add counts n more, also above the limit. n may be negative.
func (h *Holding) Add(n int) {
	h.bytes.Add(int64(n))
	h.Budget.Charge(h.Caller, n)
}

// Close releases everything.
func (h *Holding) Close() { h.Budget.Charge(h.Caller, -int(h.bytes.Swap(0))) }
