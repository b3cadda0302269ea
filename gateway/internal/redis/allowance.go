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
	retries  bool // its command can run again after a wait, so it takes no more than the share
	used     int
	reserved int // the ticket holds at least this
	ticket   admission.Ticket
}

const freeBytes = 4 << 10

// resize changes the used bytes by n, and reports whether there was room.
func (a *allowance) resize(n int, force bool) bool {
	var fits bool
	if cost := max(a.used+n-freeBytes, a.reserved); a.retries && !force {
		fits = a.budget.Grow(&a.ticket, a.caller, cost)
	} else {
		fits = a.budget.Resize(&a.ticket, a.caller, cost, force)
	}
	if fits {
		a.used += n
	}
	return fits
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

// nextTry returns the bytes to reserve after n more did not fit. Doubling bounds the number of tries.
func (a *allowance) nextTry(n int) int {
	need := a.used + n
	return max(need, min(2*need, int(a.budget.Limit())*3/4))
}

func (a *allowance) close() {
	a.used = 0
	a.unreserve()
}

// answerMemory returns an empty allowance for answers.
func (s *Server) answerMemory(caller admission.Caller) allowance {
	return allowance{budget: s.Answers, caller: caller, retries: true}
}
