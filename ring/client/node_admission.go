package client

import (
	"context"
	"errors"
	"hash/maphash"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// freeReads may be in progress for one node without a turn, which would be a large part of their cost.
const freeReads = 32

// awaitTurn waits until the node takes w. Here, a request can still be refused without any doubt about its outcome. A
// call with a reservation does not wait, because it holds up other callers.
func (n *node) awaitTurn(ctx context.Context, q *call, w *waiter, p *ring.Partition) (*admission.Turn, *kverr.Error) {
	if w.hasReservation || !q.isMutation && n.inFlightRequests.Load() <= freeReads {
		return nil, nil
	}
	r := admission.Request{Cost: admission.Cost(len(q.parts), w.bytes), Deadline: w.deadline}
	r.Backpressured = q.inDoubt || w.request.Near // only an answer ends a doubt, and a near read has a short deadline
	lane := admission.Lane{Kind: admission.Write} // a transaction may need any nodes
	switch {
	case !q.isMutation:
		lane = admission.LaneOf(admission.Read, n.id, p, r.Cost)
	case len(q.parts) <= 1:
		lane = admission.LaneOf(admission.Write, n.id, p, r.Cost)
	}
	turn, err := n.gates.Enter(ctx, lane, r)
	return turn, n.admissionError(ctx, err)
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
			"node "+string(n.id)+" or a replica is overloaded: the request was not sent; send fewer requests")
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
