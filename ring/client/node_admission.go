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
	admissionFreeRequests = 32
	admissionFreeBytes    = 1 << 20
)

// awaitAdmission waits until the node can serve w quickly. Here, a request can still be refused without any doubt about its outcome.
// After success, the caller must pass the ticket to releaseTicket.
//
// A call with a reservation does not wait, because it holds up other callers.
func (n *node) awaitAdmission(ctx context.Context, q *call, w *waiter) (admission.Ticket, *kverr.Error) {
	if w.hasReservation || n.inFlightRequests.Load() <= admissionFreeRequests && n.inFlightBytes.Load() <= admissionFreeBytes || admission.Admitted(ctx) {
		return admission.Ticket{}, nil
	}
	gate := n.readGate
	if q.isMutation {
		gate = n.writeGate
	}
	r := admission.Request{Cost: admission.Cost(len(q.parts), w.bytes), Deadline: w.deadline}
	r.Backpressured = q.inDoubt // only the node's answer can end the doubt
	ticket, err := gate.Acquire(ctx, r)
	return ticket, n.admissionError(ctx, err)
}

// acquireFairShare shares the upper half of the node's limit of requests between the clients of a gateway. One call of a
// client can become hundreds of requests, which must not make reserveCapacity refuse those of other clients.
func (n *node) acquireFairShare(ctx context.Context, w *waiter) (admission.Ticket, *kverr.Error) {
	if n.inFlightRequests.Load() < n.limits.maxRequests/2 || !admission.Admitted(ctx) {
		return admission.Ticket{}, nil
	}
	ticket, err := n.fairShareBudget.Acquire(ctx, admission.Request{Caller: admission.CallerOf(ctx), Cost: 1, Deadline: w.deadline})
	return ticket, n.admissionError(ctx, err)
}

// admissionError converts the error of one of the node's queues, which may be nil.
func (n *node) admissionError(ctx context.Context, err error) *kverr.Error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, admission.ErrOverload), errors.Is(err, admission.ErrQueueTimeout):
		return kverr.Retry(kverr.Busy, time.Second,
			"node "+string(n.id)+" is overloaded: the request was not sent; send fewer requests")
	case ctx.Err() == nil:
		return errTimeout
	}
	return contextError(ctx)
}

// errNoMemory ends a read whose bytes admission.ChargeBytes has refused. The owner of the meter replaces it.
var errNoMemory = kverr.New(kverr.Busy, "the caller has no memory for the values")

// withClientHeader tells a node for which client of a gateway a call is. That name may be a token, so only its hash travels.
func withClientHeader(ctx context.Context) context.Context {
	name := admission.CallerOf(ctx).Client
	if name == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, admission.ShareHeader, strconv.FormatUint(maphash.String(hashSeed, name), 36))
}

// releaseTicket ends the turn of an attempt. The time of a refusal says nothing about the node's queue.
func releaseTicket(ticket *admission.Ticket, w *waiter) {
	switch w.response.GetCode() {
	case kringv1.ErrorCode_ERROR_CODE_BUSY, kringv1.ErrorCode_ERROR_CODE_NOT_PRIMARY, kringv1.ErrorCode_ERROR_CODE_UNAVAILABLE:
		ticket.ReleaseUnmeasured()
	default:
		if w.err != nil && !w.maybeDelivered {
			ticket.ReleaseUnmeasured()
		}
		ticket.Release()
	}
}
