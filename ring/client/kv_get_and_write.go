package client

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/tree"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// These calls read a key, and then write on the condition that it is unchanged. The client so has the value, and the
// memory for it, before anything changes, and a retry after a failover needs no value from the node. With Once, the
// write carries the value as its answer, which the cluster keeps for a repeat.

// MaxReplayedValueBytes bounds the value that GetAndDelete and GetAndTouch return with the option Once.
const MaxReplayedValueBytes = 1 << 20

// GetAndDelete removes key and returns the value that it had, in one atomic step. Of many concurrent callers, exactly
// one gets the value, and the others fail with kverr.NotFound. Value.Version is the version that was deleted.
//
// After ErrOutcomeUnknown, the value may be gone without any caller having got it. To rule that out, use Once: a repeat
// returns the same value, or ErrNotFound if the first call did.
//
// The call takes no condition. It fails with kverr.Conflict and changes nothing if the key is a Redis collection, or if
// Once is given and the value exceeds MaxReplayedValueBytes. Its other errors are those of Put.
func (c *Client) GetAndDelete(ctx context.Context, key []byte, opts ...Option) (Value, error) {
	return c.getAndWrite(ctx, &call{op: kringv1.Op_OP_DELETE, key: key, isMutation: true}, opts)
}

// GetAndTouch is Touch, and returns the value that it has renewed, with the new version and TTL. After a ttl, the
// value's Attributes.Expires is an estimate from this machine's clock. Its options and errors are as for GetAndDelete.
func (c *Client) GetAndTouch(ctx context.Context, key []byte, ttl time.Duration, opts ...Option) (Value, error) {
	return c.getAndWrite(ctx, &call{op: kringv1.Op_OP_TOUCH, key: key, ttl: ttl, isMutation: true}, opts)
}

func (c *Client) getAndWrite(ctx context.Context, q *call, opts []Option) (v Value, err error) {
	q.value = []byte("get") // is never sent; it gives the call another hash than the write alone
	if err := c.applyOptions(q, opts); err != nil {
		return v, err
	}
	if q.condition != nil {
		return v, kverr.New(kverr.BadRequest, "a write that returns the value takes no condition: leave it out")
	}
	if err := c.checkKeepsAnswer(q); err != nil {
		return v, err
	}
	u := c.newUpdate([][]byte{q.key}, q.reservation)
	err = u.run(ctx, func(ctx context.Context, read []OpResult) (err error) {
		v, err = u.writeAfterGet(ctx, *q, &read[0])
		return err
	})
	if err != nil {
		return Value{Result: v.Result}, err
	}
	return v, nil
}

// writeAfterGet is one try of getAndWrite.
func (u *update) writeAfterGet(ctx context.Context, q call, read *OpResult) (v Value, err error) {
	op, once := q.op, q.idempotencyKey != ""
	v, refusal := read.Value, refusalToReturn(read, once)
	q.value, q.reservation, q.condition = nil, u.reservation, whileUnchanged(nil, read)
	switch {
	case refusal != nil && !once:
		u.endReservation(ctx)
		return v, refusal
	case read.Err != nil:
		// The cluster must remember that the key was absent. Otherwise, the retry of a batch could return a value that
		// one of its later writes has stored. A delete changes nothing here, and leaves an answer without a value.
		q.op, q.ttl, q.attributes = kringv1.Op_OP_DELETE, 0, nil
	case refusal != nil: // the write only finds out whether the call is a repeat
		q.condition = neverHolds()
	case op == kringv1.Op_OP_TOUCH:
		v.TTL, v.Attributes.Expires = q.newExpiry()
	}
	if once && refusal == nil {
		if q.value, err = encodeValue(&v).MarshalVT(); err != nil {
			return v, err
		}
	}
	resp, err := u.client.do(ctx, &q)
	v.Result = q.result(resp)
	switch changed := errors.Is(err, ErrPreconditionFailed) || errors.Is(err, ErrNotFound); {
	case changed && refusal != nil && read.Err == nil:
		return v, refusal
	case changed && !once && v.Version == 0: // another caller has deleted the key
		return v, kverr.New(kverr.NotFound, "")
	case changed:
		u.client.contendedKeys.record(q.key)
		return v, errReadConflict
	case err != nil:
		return v, err
	case v.Replayed:
		return replayValue(ctx, op, v.Result, resp.GetValue())
	case op == kringv1.Op_OP_DELETE:
		v.Version = read.Version
	}
	return v, refusal
}

// refusalToReturn returns why a call cannot return the value that it has read; nil if it can.
func refusalToReturn(read *OpResult, once bool) error {
	switch {
	case read.Err != nil:
		return read.Err
	case strings.HasPrefix(read.Attributes.ContentType, tree.CollectionTypePrefix):
		return kverr.New(kverr.Conflict, "the key is a Redis collection: read it and change it through Redis's port")
	case once && read.Size > MaxReplayedValueBytes:
		return kverr.Newf(kverr.Conflict, "the value has %d bytes, and the cluster keeps at most %d for a repeat: "+
			"leave out the idempotency key, or read the value and then write on its version",
			read.Size, MaxReplayedValueBytes)
	}
	return nil
}

// newExpiry returns the expiry that a touch sets, in both forms.
func (q *call) newExpiry() (ttl time.Duration, at time.Time) {
	if q.ttl > 0 {
		return q.ttl, time.UnixMilli(time.Now().Add(q.ttl).UnixMilli())
	}
	if millis := q.attributes.GetExpiresUnixMillis(); millis != 0 {
		at = time.UnixMilli(int64(millis))
		return max(time.Until(at), time.Millisecond), at
	}
	return 0, at
}

// encodeValue returns the answer that the cluster keeps. It is a stored format.
func encodeValue(v *Value) *kringv1.Response_State {
	return &kringv1.Response_State{
		Exists: true, Version: v.Version, Value: v.Value, Attributes: encodeAttributes(&v.Attributes),
		TtlMillis: ceilMillis(v.TTL),
	}
}

// replayValue returns the result of the first call from its stored answer.
func replayValue(ctx context.Context, op kringv1.Op, result Result, answer []byte) (Value, error) {
	v := Value{Result: result}
	if !admission.ChargeBytes(ctx, len(answer)) {
		return v, errNoMemory
	}
	var s kringv1.Response_State
	if err := s.UnmarshalVTUnsafe(answer); err != nil {
		return v, kverr.Newf(kverr.IdempotencyMismatch, "the idempotency key was used for another request: %v", err)
	}
	if !s.GetExists() {
		return v, kverr.New(kverr.NotFound, "")
	}
	v.setState(&s)
	if op == kringv1.Op_OP_DELETE {
		v.Version = s.GetVersion()
	}
	return v, nil
}
