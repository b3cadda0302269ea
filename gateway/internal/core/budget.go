package core

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
)

// Budget bounds the requests or the bytes that all frontends hold together. A client's request waits for its share
// with Enter, or holds a ticket that Resize changes. Add is for what belongs to no single client.
type Budget struct {
	*admission.Budget
	// ErrFull is the refusal of what cannot wait. Its code is kverr.Busy.
	ErrFull error
}

// NewBudget returns a Budget whose refusals name what it counts.
func NewBudget(shares *admission.Budget, what string) *Budget {
	return &Budget{shares, kverr.Retry(kverr.Busy, time.Second, "this gateway has reached its limit of "+what)}
}

func newBudget(limit int64, what string) *Budget { return NewBudget(admission.NewBudget(limit), what) }

// Enter waits until the request's cost fits its client's share. After success, the caller must end the ticket.
func (b *Budget) Enter(ctx context.Context, r admission.Request) (admission.Ticket, error) {
	ticket, err := b.Budget.Acquire(ctx, r)
	return ticket, explainRefusal(err, b.ErrFull)
}

// TryReserve counts n more for a client that cannot wait, or returns ErrFull. After success, the caller must call
// release once.
func (b *Budget) TryReserve(caller admission.Caller, n int) (release func(), err error) {
	if n > 0 && !b.TryCharge(caller, n) {
		return nil, b.ErrFull
	}
	return func() { b.Charge(caller, -n) }, nil
}

// TryHold is TryCharge for what a client may keep for long. It refuses more than the limit even if the budget is empty.
func (b *Budget) TryHold(caller admission.Caller, n int) bool {
	return int64(n) <= b.Limit() && b.TryCharge(caller, n)
}

// WatcherBytes is what a watcher of REST costs in Core.WatchMemory, with its goroutines and its socket.
const WatcherBytes = 22 << 10

// KeyWatchBytes returns what a watch for Redis clients costs in Core.WatchMemory. That is about twice its memory,
// so that such watches leave room for the requests of their clients. Several layers have a copy of the key.
func KeyWatchBytes(key string) int { return 48<<10 + 4*len(key) }

// SmallValueBytes is the size up to which a body, or a value that is being sent, is not counted. With the default MaxInFlight,
// such values take at most 32 MiB together. Most of them fit into the buffers of a connection, so a slow client does not
// hold them.
const SmallValueBytes = 4 << 10

// ChargedBytes returns the bytes that an answer of this size counts for.
func ChargedBytes(size int) int {
	if size <= SmallValueBytes {
		return 0
	}
	return size
}
