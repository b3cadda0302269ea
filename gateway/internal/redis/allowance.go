package redis

import (
	"context"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
)

// allowance counts memory against a client's share of one of the gateway's budgets. The first bytes are free, so that small
// commands work while large ones have used up the budget.
type allowance struct {
	budget   *core.Budget
	caller   admission.Caller
	used     int
	reserved int // the ticket holds at least this
	ticket   admission.Ticket
}

const freeBytes = 4 << 10

// resize changes the used bytes by n, and reports whether there was room.
func (a *allowance) resize(n int, force bool) bool {
	if !a.budget.Resize(&a.ticket, a.caller, max(a.used+n-freeBytes, a.reserved), force) {
		return false
	}
	a.used += n
	return true
}

// take never waits.
func (a *allowance) take(n int) error {
	if !a.resize(n, false) {
		return a.budget.Full
	}
	return nil
}

func (a *allowance) force(n int)   { a.resize(n, true) }
func (a *allowance) release(n int) { a.resize(-n, true) }

// reserve waits for so many bytes, and holds them until unreserve. The allowance must hold nothing yet.
func (a *allowance) reserve(ctx context.Context, bytes int, gone func() bool) (err error) {
	a.ticket, err = a.budget.Enter(ctx, admission.Request{Caller: a.caller, Cost: bytes, Gone: gone})
	a.reserved = a.ticket.Cost()
	return err
}

func (a *allowance) unreserve() {
	a.reserved = 0
	a.release(0)
}

// pass empties the allowance, and returns the bytes that the caller must release from the budget.
func (a *allowance) pass() int {
	counted := max(a.used-freeBytes, 0)
	a.budget.Force(int64(counted))
	a.used = 0
	a.unreserve()
	return counted
}
