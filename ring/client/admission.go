package client

import (
	"context"
	"errors"
	"time"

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
	switch {
	case err == nil:
		return ticket, nil
	case errors.Is(err, admission.ErrOverload), errors.Is(err, admission.ErrLate):
		return ticket, kverr.Retry(kverr.Busy, time.Second, "node "+string(n.id)+" is overloaded: the request was not sent; send fewer requests")
	case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded):
		return ticket, errTimeout
	}
	return ticket, contextError(ctx)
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
