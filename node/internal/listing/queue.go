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

var errFull = kverr.Retry(kverr.Busy, busyAfter, "this node has reached its limit of concurrent listings")

// queue shares the places of one kind of listing between clients.
type queue struct{ places *admission.Budget }

func newQueue() queue { return queue{admission.NewBudget(allPlaces)} }

// length returns the requests that have a place or wait for one.
func (q queue) length() int { return int(q.places.Used()) + q.places.Stats().Waiting }

// enter waits for a place. Unless it fails, the caller must end the ticket.
func (q queue) enter(ctx context.Context) (admission.Ticket, error) {
	caller := admission.Caller{Client: clientOf(ctx), Patient: true}
	if q.length() >= maxWaiting {
		if _, queued := q.places.Share(caller); queued > 0 {
			return admission.Ticket{}, errFull
		}
	}
	ticket, err := q.places.Enter(ctx, admission.Request{Caller: caller, Cost: 1})
	if err != nil {
		return ticket, cmp.Or(ctx.Err(), error(errFull))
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
