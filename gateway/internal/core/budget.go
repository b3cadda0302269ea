package core

import (
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Budget bounds the requests or the bytes that all doors hold together. A client's request waits for its share with Enter,
// or holds a ticket that Resize changes. Take is for what belongs to no single client, and never waits.
type Budget struct {
	*admission.Budget
	// Full is the refusal of what cannot wait. Its code is kverr.Busy.
	Full error
}

// newBudget returns a Budget whose refusals name what it counts.
func newBudget(limit int64, what string) *Budget {
	return &Budget{admission.NewBudget(limit), kverr.Retry(kverr.Busy, time.Second, "this gateway has reached its limit of "+what)}
}

// Enter waits until the request's cost fits its client's share. After success, the caller must end the ticket.
func (b *Budget) Enter(ctx context.Context, r admission.Request) (admission.Ticket, error) {
	ticket, err := b.Budget.Enter(ctx, r)
	return ticket, explainRefusal(err, b.Full)
}

// Take counts n more. If that exceeds the limit, Take counts nothing and returns Full. An amount above the whole limit fits
// if nothing else is counted.
func (b *Budget) Take(n int64) error {
	if now := b.Add(n); now > b.Limit() && now > n {
		b.Add(-n)
		return b.Full
	}
	return nil
}

// Force counts n more, also above the limit. It is for memory that the caller holds already and cannot drop.
func (b *Budget) Force(n int64) { b.Add(n) }

// Release gives back n of what Take or Force has counted.
func (b *Budget) Release(n int64) { b.Add(-n) }

// SmallValue is the size up to which a body, or a value that is being sent, is not counted. With the default MaxInFlight,
// such values take at most 32 MiB together. Most of them fit into the buffers of a connection, so a slow client does not
// hold them.
const SmallValue = 4 << 10

// HoldAnswer counts a value that is being sent in Answers. It returns the bytes that the caller must release.
func (c *Core) HoldAnswer(size int) (held int64, err error) {
	if size <= SmallValue {
		return 0, nil
	}
	if err := c.Answers.Take(int64(size)); err != nil {
		return 0, err
	}
	return int64(size), nil
}

// longRead is how long a read keeps its place in AwaitRead.
const longRead = 200 * time.Millisecond

// AwaitRead waits until the caller may read several keys at once. The caller must call done after the read.
//
// Answers counts values only after they have arrived, and a small request can fetch client.MaxAtomicBytes. So AwaitRead
// assumes that all values have the largest size. A read that takes long waits for a partition and not for its bytes. It
// loses its place, so that it does not block the reads of other partitions.
func (c *Core) AwaitRead(ctx context.Context, keys int) (done func(), err error) {
	weight := min(int64(keys)*c.Limits.MaxValueBytes, client.MaxAtomicBytes, c.Answers.Limit())
	if c.reads.Acquire(ctx, weight) != nil {
		return nil, kverr.Retry(kverr.Busy, time.Second, "this gateway has reached its limit of concurrent reads of several keys")
	}
	release := sync.OnceFunc(func() { c.reads.Release(weight) })
	timer := time.AfterFunc(longRead, release)
	return func() {
		timer.Stop()
		release()
	}, nil
}
