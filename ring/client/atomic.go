package client

import (
	"bytes"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/kringdb/kring/internal/admission"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// Limits of Atomic.
const (
	MaxAtomicOps = 10000
	// MaxAtomicBytes bounds the keys, values, attributes and conditions of all operations, with 32 more bytes for each
	// operation. It also bounds the values that a transaction reads.
	MaxAtomicBytes = 16 << 20
)

const opOverheadBytes = 32 // at least what the log adds to each operation

// Atomic runs all ops or none of them. Together with all other calls for keys, transactions are strictly serializable: no
// other client sees a state in between. The keys must be different.
//
// The ops are of one of two forms:
//   - All are OpGet. The results are then of the same moment. An absent key has ErrNotFound and an Absence.
//   - They are OpPut, OpDelete, OpIncr and OpCheck, each with If, IfVersion or IfUnchanged if it depends on the key's
//     state. A transaction may consist of checks alone.
//
// OpIncr works like Incr, and returns its sum in Number. It adds a read to the cost, and transactions that increment
// the same key take turns.
//
// If a condition does not hold, Atomic fails with ErrPreconditionFailed and changes nothing. The results then have Err
// where a condition does not hold, and the current version of keys that have a condition. Both cover only the keys of one
// partition. Keys of other partitions have version 0 and no Err.
//
// If all keys share a hash tag, such as {order-7}state and {order-7}total, a transaction costs as much as a Put. Other
// transactions take about three times as long, and return no new versions: read the keys again, or use Update.
//
// Once applies to the whole transaction. A repeat must have the same first key.
func (c *Client) Atomic(ctx context.Context, ops []Op, opts ...Option) ([]OpResult, error) {
	return c.atomic(ctx, ops, opts, true)
}

// atomic is Atomic. retries is as for readMultiPartition.
func (c *Client) atomic(ctx context.Context, ops []Op, opts []Option, retries bool) ([]OpResult, error) {
	q := call{op: kringv1.Op_OP_TRANSACT, guarded: AskedBy(opts...).Guarded}
	if err := q.addParts(ops); err != nil {
		return nil, err
	}
	other := keyWithOtherTag(ops)
	if err := c.applyOptions(&q, opts); err != nil {
		return nil, err
	}
	if q.condition != nil || q.wantExisted {
		return nil, kverr.New(kverr.BadRequest, "conditions belong to the single operations of a transaction")
	}
	var results []OpResult
	var err error
	var increments []int
	for i := range ops {
		if ops[i].Kind == OpIncr {
			increments = append(increments, i)
		}
	}
	began := c.reporter.begin(ctx)
	switch {
	case len(increments) > 0:
		results, err = c.transactWithIncrements(ctx, &q, ops, increments)
	case other != nil && !q.isMutation:
		results, err = c.readMultiPartition(ctx, &q, retries)
	default:
		results, err = c.transact(ctx, &q)
	}
	c.reporter.end(ctx, began, err)
	for i := range results {
		r := &results[i]
		if e := kverr.As(r.Err); e != nil && e.Code == kverr.PreconditionFailed {
			return results, &kverr.Error{Code: e.Code, Version: e.Version, Message: failedConditionMessage(ops[i].Key, e.Version)}
		}
		if other != nil && q.isMutation && err == nil {
			r.Version = 0 // it is known only if the tags happen to share a partition
		}
	}
	return results, err
}

// transact sends a transaction as one request, to the partition of its first key.
func (c *Client) transact(ctx context.Context, q *call) ([]OpResult, error) {
	resp, err := c.do(ctx, q)
	if err != nil && kverr.CodeOf(err) != kverr.PreconditionFailed {
		return nil, err
	}
	if q.returnsValues() && !admission.ChargeBytes(ctx, bytesOfValues(resp)) {
		return nil, errNoMemory
	}
	return q.results(resp), err
}

// keyWithOtherTag returns a key whose hash tag differs from that of the first key; nil if there is none.
func keyWithOtherTag(ops []Op) []byte {
	first := ring.HashedPart(ops[0].Key)
	for i := range ops[1:] {
		if key := ops[i+1].Key; !bytes.Equal(ring.HashedPart(key), first) {
			return key
		}
	}
	return nil
}

// failedConditionMessage says that the condition on a key does not hold.
func failedConditionMessage(key []byte, version uint64) string {
	if version == 0 {
		return fmt.Sprintf("nothing was changed: the key %.100q does not exist", key)
	}
	return fmt.Sprintf("nothing was changed: the key %.100q has version %d", key, version)
}

// addParts encodes and checks the operations of a transaction.
func (q *call) addParts(ops []Op) error {
	most := MaxAtomicOps
	if q.guarded && len(ops) > 0 && ops[0].Kind != OpGet {
		most = MaxGuardedOps
	}
	if len(ops) == 0 || len(ops) > most {
		return kverr.Newf(kverr.BadRequest, "a transaction of %d operations: give 1 to %d", len(ops), most)
	}
	gets, size := 0, 0
	seen := make(map[string]bool, len(ops))
	for i := range ops {
		op := &ops[i]
		part, err := encodeOp(op)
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
		}
		seen[string(op.Key)] = true
		size += len(op.Key) + len(op.Value) + part.GetAttributes().SizeVT() + part.GetCondition().SizeVT() + opOverheadBytes
		if size > MaxAtomicBytes {
			return kverr.Newf(kverr.ValueTooLarge, "the transaction has more than %d bytes of keys, values and attributes", MaxAtomicBytes)
		}
		if op.Kind == OpGet {
			gets++
		}
		q.isMutation = q.isMutation || op.Kind == OpPut || op.Kind == OpDelete || op.Kind == OpIncr
		q.parts = append(q.parts, part)
	}
	if gets != 0 && gets != len(ops) {
		return kverr.New(kverr.BadRequest, "a transaction either only reads or only checks and writes: read first, then write on the condition that the versions are the same")
	}
	q.key = ops[0].Key
	return nil
}

func encodeOp(op *Op) (*kringv1.Request_Part, error) {
	o, err := collectOptions(op.Options)
	if err != nil {
		return nil, err
	}
	part := &kringv1.Request_Part{Key: op.Key, Condition: encodeCondition(&o.condition)}
	switch {
	case o.hasIdempotencyKey:
		return nil, kverr.New(kverr.BadRequest, "an idempotency key belongs to the whole transaction, not to one operation")
	case o.reservation != 0:
		return nil, kverr.New(kverr.BadRequest, "a reservation belongs to the whole transaction, not to one operation")
	case min(o.ttl, o.ttlIfNew) < 0:
		return nil, kverr.Newf(kverr.BadRequest, "the TTL is %v: give a positive one", min(o.ttl, o.ttlIfNew))
	case op.Kind == OpGet && part.GetCondition() != nil:
		return nil, kverr.New(kverr.BadRequest, "a get has no condition")
	}
	switch op.Kind {
	case OpPut:
		part.Op, part.Value, part.Renewal = kringv1.Op_OP_PUT, op.Value, o.renewal
		part.Attributes, part.TtlMillis, part.NoDefaultTtl = encodeAttributes(&o.attributes), ceilMillis(o.ttl), o.noDefaultTTL
		return part, checkAttributes(part.Attributes)
	case OpIncr: // putOfSum replaces the part. Until then, its value makes the hash of Once depend on the delta
		part.Op, part.Value = kringv1.Op_OP_INCREMENT, strconv.AppendInt(nil, op.Delta, 10)
		part.Attributes, part.TtlMillis, part.NoDefaultTtl = o.encodeExpiresAt(), ceilMillis(o.ttlIfNew), o.noDefaultTTL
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
		return nil, kverr.New(kverr.BadRequest, "a transaction that writes returns no values: read first, "+
			"then write on the condition that the versions are the same")
	}
	return part, nil
}

// results returns the result of each part. The response has states only if nothing was logged.
func (q *call) results(resp *kringv1.Response) []OpResult {
	out := make([]OpResult, len(q.parts))
	states := resp.GetStates()
	for i, p := range q.parts {
		r := &out[i]
		r.Result = q.result(resp)
		if len(states) == 0 || p.GetOp() != kringv1.Op_OP_GET && p.GetCondition() == nil {
			continue
		}
		s := states[0]
		states = states[1:]
		r.Version = s.GetVersion()
		r.Absence, r.Guard = Absence(s.GetAbsence()), Guard(s.GetGuard())
		switch {
		case s.GetFailed():
			r.Err = &kverr.Error{Code: kverr.PreconditionFailed, Version: s.GetVersion()}
		case p.GetOp() != kringv1.Op_OP_GET:
		case !s.GetExists():
			r.Err = kverr.New(kverr.NotFound, "")
		default:
			r.setState(s)
		}
	}
	return out
}

// setState sets all of v but its Result from the state of a key that exists.
func (v *Value) setState(s *kringv1.Response_State) {
	v.Value, v.Size = s.GetValue(), uint64(len(s.GetValue()))
	if v.Size < MaxValueBytes/4 { // a small value must not keep its whole frame in memory
		v.Value = bytes.Clone(v.Value)
	}
	v.TTL = time.Duration(s.GetTtlMillis()) * time.Millisecond
	if a := s.GetAttributes(); a != nil {
		v.Attributes = decodeAttributes(a, true)
	}
}
