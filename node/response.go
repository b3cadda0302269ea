package node

import (
	"time"

	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/internal/wire"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/ringpb"
)

// finish fills the response from the protocol's answer and queues it.
func (r *request) finish(a *replica.Answer) {
	fillResponse(&r.response, a)
	if len(a.States) > 0 {
		r.response.States = r.mutation.inRequestOrder(wire.FromStates(a.States))
	}
	if a.Read != nil {
		fillState(&r.response, a.Read, r.withoutValue)
	}
	r.sink.respond(r)
}

// fillResponse writes the protocol's answer into a response. A read that has waited and is allowed keeps the value that it has
// read.
func fillResponse(resp *kringv1.Response, a *replica.Answer) {
	resp.Committed = a.Committed
	if a.Verdict == replica.OK {
		resp.Number, resp.Replayed, resp.TtlMillis = a.Number, a.Replayed, a.TTLMillis
		if a.Replayed {
			resp.Value = a.Kept
		}
		if resp.Version == 0 && resp.Code == 0 {
			resp.Version, resp.Existed = a.Version, a.Existed
		}
		return
	}
	resp.Value, resp.Attributes, resp.ValueBytes = nil, nil, 0
	resp.Version, resp.Existed, resp.Message, resp.Replayed = a.Version, a.Existed, a.Reason, a.Replayed
	switch a.Verdict {
	case replica.NotPrimary:
		resp.Code = kverr.NotPrimary
		if a.Configuration != nil {
			resp.Configuration = ringpb.FromPartition(a.Configuration)
		}
	case replica.Busy:
		resp.Code, resp.RetryAfterMillis = kverr.Busy, millis(max(a.RetryAfter, busyRetryAfter))
	case replica.Unavailable:
		resp.Code, resp.RetryAfterMillis = kverr.Unavailable, millis(a.RetryAfter)
	case replica.PreconditionFailed:
		resp.Code = kverr.PreconditionFailed
	case replica.OutcomeUnknown:
		resp.Code, resp.Forgotten = kverr.OutcomeUnknown, a.Forgotten
	case replica.RequestTooOld:
		resp.Code = kverr.RequestTooOld
	case replica.Conflict:
		resp.Code, resp.RetryAfterMillis = kverr.Conflict, millis(busyRetryAfter)
	case replica.IdempotencyMismatch:
		resp.Code, resp.Message = kverr.IdempotencyMismatch, "the idempotency key was used for another request"
	case replica.NotANumber:
		resp.Code, resp.Message = kverr.NotANumber, "the value is not a decimal number of 64 bits, or would not be one after the increment"
	case replica.NotFound:
		resp.Code = kverr.NotFound
	case replica.Invalid:
		resp.Code = kverr.BadRequest
	case replica.DiskFull:
		resp.Code = kverr.DiskFull
	case replica.TooLate:
		resp.Code = kverr.Deadline
	case replica.Failed:
		wire.FillError(resp, a.Err)
	case replica.OK:
	}
}

// fillState replaces what a read has read with the state that the protocol returned.
func fillState(resp *kringv1.Response, s *replica.State, withoutValue bool) {
	resp.Code, resp.Version, resp.Value, resp.Attributes, resp.ValueBytes = 0, s.Version, s.Value, nil, uint64(len(s.Value))
	if !s.Exists {
		resp.Code = kverr.NotFound
		return
	}
	resp.Attributes = wire.FromAttributes(&s.Attributes)
	if withoutValue {
		resp.Value = nil
	}
}

func millis(d time.Duration) uint32 { return uint32(d.Milliseconds()) }
