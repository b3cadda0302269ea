package listing

import (
	"cmp"
	"context"

	"google.golang.org/grpc/metadata"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/proto/guard"
	"github.com/kringdb/kring/proto/kverr"
)

var errQueueFull = kverr.Retry(kverr.Busy, busyRetryAfter, "this node has reached its limit of concurrent listings")

// queue shares the slots of one kind of listing between clients.
type queue struct{ slots *admission.Budget }

func newQueue() queue { return queue{admission.NewBudget(totalSlots)} }

// length returns the requests that have a slot or wait for one.
func (q queue) length() int { return int(q.slots.Used()) + q.slots.Stats().Waiting }

// acquireSlot waits for a slot. Unless it fails, the caller must release the ticket.
func (q queue) acquireSlot(ctx context.Context) (admission.Ticket, error) {
	caller := admission.Caller{Client: clientOf(ctx), Backpressured: true}
	if q.length() >= maxWaiting {
		if _, queued := q.slots.Share(caller); queued > 0 {
			return admission.Ticket{}, errQueueFull
		}
	}
	ticket, err := q.slots.Acquire(ctx, admission.Request{Caller: caller, Cost: 1})
	if err != nil {
		return ticket, cmp.Or(ctx.Err(), error(errQueueFull))
	}
	return ticket, nil
}

// clientOf returns the name under which a listing waits: its host and, behind a gateway, that gateway's client.
func clientOf(ctx context.Context) string {
	name := traffic.Host(guard.AddressOf(ctx))
	if share := metadata.ValueFromIncomingContext(ctx, admission.ShareHeader); len(share) > 0 && guard.FromGateway(ctx) {
		name += " " + share[0]
	}
	return name
}
