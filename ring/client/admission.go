package client

import (
	"context"
	"errors"
	"hash/maphash"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Up to so many requests and bytes for one node need no admission.
const (
	fewRequests = 32
	fewBytes    = 1 << 20
)

// enter waits until the node can serve w quickly. Here, a request can still be refused without any doubt about its outcome.
// After success, the caller must pass the ticket to leave.
//
// A call with a reservation does not wait, because it holds up other callers.
func (n *node) enter(ctx context.Context, q *call, w *waiter) (admission.Ticket, *kverr.Error) {
	if w.reserved || n.requests.Load() <= fewRequests && n.bytes.Load() <= fewBytes || admission.Admitted(ctx) {
		return admission.Ticket{}, nil
	}
	gate := n.reads
	if q.mutation {
		gate = n.writes
	}
	r := admission.Request{Cost: admission.Cost(len(q.parts), w.bytes), Deadline: w.deadline}
	r.Patient = q.doubt // only the node's answer can end the doubt
	ticket, err := gate.Enter(ctx, r)
	return ticket, n.noTurn(ctx, err)
}

// enterCrowd shares the upper half of the node's limit of requests between the clients of a gateway. One call of a
// client can become hundreds of requests, which must not make admit refuse those of other clients.
func (n *node) enterCrowd(ctx context.Context, w *waiter) (admission.Ticket, *kverr.Error) {
	if n.requests.Load() < n.limits.requests/2 || !admission.Admitted(ctx) {
		return admission.Ticket{}, nil
	}
	ticket, err := n.crowd.Enter(ctx, admission.Request{Caller: admission.CallerOf(ctx), Cost: 1, Deadline: w.deadline})
	return ticket, n.noTurn(ctx, err)
}

// noTurn converts the error of one of the node's queues, which may be nil.
func (n *node) noTurn(ctx context.Context, err error) *kverr.Error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, admission.ErrOverload), errors.Is(err, admission.ErrLate):
		return kverr.Retry(kverr.Busy, time.Second,
			"node "+string(n.id)+" is overloaded: the request was not sent; send fewer requests")
	case ctx.Err() == nil:
		return errTimeout
	}
	return contextError(ctx)
}

// errNoRoom ends a read whose bytes admission.Meter has refused. The owner of the meter replaces it.
var errNoRoom = kverr.New(kverr.Busy, "the caller has no memory for the values")

// withShare tells a node for which client of a gateway a call is. That name may be a token, so only its hash travels.
func withShare(ctx context.Context) context.Context {
	name := admission.CallerOf(ctx).Client
	if name == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, admission.ShareHeader, strconv.FormatUint(maphash.String(hashSeed, name), 36))
}

// leave ends the turn of an attempt. The time of a refusal says nothing about the node's queue.
func leave(ticket *admission.Ticket, w *waiter) {
	switch w.response.GetCode() {
	case kringv1.ErrorCode_ERROR_CODE_BUSY, kringv1.ErrorCode_ERROR_CODE_NOT_PRIMARY, kringv1.ErrorCode_ERROR_CODE_UNAVAILABLE:
		ticket.Skip()
	default:
		if w.err != nil && !w.sent {
			ticket.Skip()
		}
		ticket.Leave()
	}
}
