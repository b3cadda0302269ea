package client

import (
	"bytes"
	"context"
	"fmt"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Limits of Atomic.
const (
	MaxAtomicOps   = 128
	MaxAtomicBytes = 4 << 20 // of all keys and values
)

// Atomic runs all ops or none of them. No other client sees a state in between.
//
// The ops are of one of two forms. Either all are OpGet: the values are then of the same moment. Or they are OpPut,
// OpDelete and OpCheck, each with If or IfVersion if it depends on the key's state. If one of these conditions does not
// hold, Atomic fails with ErrPreconditionFailed and changes nothing. The results then contain the current version of
// every key that has a condition, and Err where the condition does not hold.
//
// The keys must be different and share a hash tag, such as {order-7}state and {order-7}total. Once applies to the whole
// transaction. Atomic needs cluster level 2.
func (c *Client) Atomic(ctx context.Context, ops []Op, opts ...Option) ([]OpResult, error) {
	q := call{op: kringv1.Op_OP_TRANSACT}
	if err := q.addParts(ops); err != nil {
		return nil, err
	}
	if err := c.requireLevel(ring.TransactionLevel, "transactions"); err != nil {
		return nil, err
	}
	q.apply(opts)
	if q.condition != nil || q.wantExisted {
		return nil, kverr.New(kverr.BadRequest, "conditions belong to the single operations of a transaction")
	}
	resp, err := c.do(ctx, &q)
	results := q.results(ops, resp, err)
	for i := range results {
		if e := kverr.As(results[i].Err); e != nil && e.Code == kverr.PreconditionFailed {
			return results, &kverr.Error{Code: e.Code, Version: e.Version, Message: unmet(ops[i].Key, e.Version)}
		}
	}
	return results, err
}

// unmet says that the condition on a key does not hold.
func unmet(key []byte, version uint64) string {
	if version == 0 {
		return fmt.Sprintf("nothing was changed: the key %.100q does not exist", key)
	}
	return fmt.Sprintf("nothing was changed: the key %.100q has version %d", key, version)
}

// addParts encodes and checks the operations of a transaction.
func (q *call) addParts(ops []Op) error {
	if len(ops) == 0 || len(ops) > MaxAtomicOps {
		return kverr.Newf(kverr.BadRequest, "a transaction of %d operations: give 1 to %d", len(ops), MaxAtomicOps)
	}
	gets, size := 0, 0
	seen := make(map[string]bool, len(ops))
	for i := range ops {
		op := &ops[i]
		part, err := partOf(op)
		if err != nil {
			return err
		}
		switch {
		case len(op.Key) == 0:
			return kverr.New(kverr.BadRequest, "a key is empty: give at least one byte")
		case len(op.Key) > ring.MaxKeyBytes:
			return kverr.Newf(kverr.KeyTooLong, "a key has %d bytes: give at most %d", len(op.Key), ring.MaxKeyBytes)
		case seen[string(op.Key)]:
			return kverr.Newf(kverr.BadRequest, "the key %.100q stands twice in the transaction", op.Key)
		case !bytes.Equal(ring.HashedPart(op.Key), ring.HashedPart(ops[0].Key)):
			return kverr.Newf(kverr.DifferentTags, "the keys %.100q and %.100q have no hash tag in common: only keys such as {order-7}state "+
				"and {order-7}total can change together", ops[0].Key, op.Key)
		}
		seen[string(op.Key)] = true
		if size += len(op.Key) + len(op.Value); size > MaxAtomicBytes {
			return kverr.Newf(kverr.ValueTooLarge, "the transaction has more than %d bytes of keys and values", MaxAtomicBytes)
		}
		if op.Kind == OpGet {
			gets++
		}
		q.mutation = q.mutation || op.Kind == OpPut || op.Kind == OpDelete
		q.parts = append(q.parts, part)
	}
	if gets != 0 && gets != len(ops) {
		return kverr.New(kverr.BadRequest, "a transaction either only reads or only checks and writes: read first, then write on the condition that the versions are the same")
	}
	q.key = ops[0].Key
	return nil
}

func partOf(op *Op) (*kringv1.Request_Part, error) {
	var o options
	for _, opt := range op.Options {
		opt(&o)
	}
	part := &kringv1.Request_Part{Key: op.Key, Condition: fromCondition(&o.condition)}
	switch {
	case o.once:
		return nil, kverr.New(kverr.BadRequest, "an idempotency key belongs to the whole transaction, not to one operation")
	case o.ttl < 0:
		return nil, kverr.Newf(kverr.BadRequest, "the TTL is %v: give a positive one", o.ttl)
	case op.Kind == OpGet && part.GetCondition() != nil:
		return nil, kverr.New(kverr.BadRequest, "a get has no condition")
	}
	switch op.Kind {
	case OpPut:
		part.Op, part.Value = kringv1.Op_OP_PUT, op.Value
		part.Attributes, part.TtlMillis, part.NoDefaultTtl = fromAttributes(&o.attributes), millisUp(o.ttl), o.noDefaultTTL
		return part, checkAttributes(part.Attributes)
	case OpGet:
		part.Op = kringv1.Op_OP_GET
	case OpDelete:
		part.Op = kringv1.Op_OP_DELETE
	case OpCheck:
		if part.GetCondition() == nil {
			return nil, kverr.New(kverr.BadRequest, "a check needs a condition, such as the version that the key must have")
		}
	case OpTouch:
		return nil, kverr.New(kverr.BadRequest, "a transaction does not touch: put the value with its new TTL")
	case OpDeletePrefix:
		return nil, kverr.New(kverr.BadRequest, "a transaction does not delete a prefix: name each key")
	default:
		return nil, kverr.New(kverr.BadRequest, "a transaction does not increment: read the number, then put the sum on the condition that the version is the same")
	}
	return part, nil
}

// results returns the result of each operation. The response has states only if nothing was logged.
func (q *call) results(ops []Op, resp *kringv1.Response, err error) []OpResult {
	if err != nil && kverr.CodeOf(err) != kverr.PreconditionFailed {
		return nil
	}
	out := make([]OpResult, len(ops))
	states := resp.GetStates()
	for i := range ops {
		r := &out[i]
		r.Result = q.result(resp)
		if p := q.parts[i]; len(states) == 0 || p.GetOp() != kringv1.Op_OP_GET && p.GetCondition() == nil {
			continue
		}
		s := states[0]
		states = states[1:]
		r.Version = s.GetVersion()
		switch {
		case s.GetFailed():
			r.Err = &kverr.Error{Code: kverr.PreconditionFailed, Version: s.GetVersion()}
		case ops[i].Kind != OpGet:
		case !s.GetExists():
			r.Err = kverr.New(kverr.NotFound, "")
		default:
			r.Value.Value, r.Size = bytes.Clone(s.GetValue()), uint64(len(s.GetValue()))
			r.TTL = time.Duration(s.GetTtlMillis()) * time.Millisecond
			if a := s.GetAttributes(); a != nil {
				r.Attributes = attributesOf(a, true)
			}
		}
	}
	return out
}
