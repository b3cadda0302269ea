package client

import (
	"context"

	"github.com/kringdb/kring/internal/inorder"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// OpKind says what an Op does.
type OpKind uint8

// The kinds of an Op.
const (
	OpPut OpKind = iota
	OpGet
	OpDelete
	OpIncr
	OpCheck        // Atomic only: changes nothing, but its condition must hold
	OpTouch        // Batch only: the option TTL or ExpiresAt has the new expiry; without them, there is none
	OpDeletePrefix // Batch only: Key is the prefix; it runs after all earlier operations, and before all later ones
	OpGetAndDelete // Batch only
	OpGetAndTouch  // Batch only: the options are those of OpTouch
)

// isSingleWrite reports whether an operation is one request that writes, and so may overlap with the next of its key.
func (k OpKind) isSingleWrite() bool {
	return k == OpPut || k == OpDelete || k == OpIncr || k == OpTouch
}

// Op is one operation of Batch or Atomic.
type Op struct {
	Kind    OpKind
	Key     []byte
	Value   []byte   // OpPut stores it
	Delta   int64    // OpIncr adds it
	Options []Option // the same as for the call of the same name
}

// OpResult is the result of one Op.
type OpResult struct {
	Value        // OpGet, OpGetAndDelete and OpGetAndTouch set all of it; the others set only Value.Result
	Number int64 // the sum of OpIncr, or the number of keys that OpDeletePrefix has deleted
	Err    error
	// Absence is set if an OpGet of Atomic finds no value. See IfUnchanged.
	Absence Absence
	// Guard replaces Absence with the option Guarded.
	Guard Guard
}

// batchLimit bounds the operations of one Batch that are in progress.
var batchLimit = inorder.Limit{Tasks: 1024, Bytes: 8 << 20}

// Batch runs many operations at the same time, and returns their results in the same order. Each operation is a call of
// its own: some may fail while others succeed. Operations on the same key take effect in their order.
//
// If all its writes have Once, a batch can be repeated until no error is retryable, and ends as if it had run once.
// For that, a write with Once is held back after a failed one of its key, unless that was invalid or refused by the
// key's state. The cluster remembers such a refusal.
func (c *Client) Batch(ctx context.Context, ops []Op) []OpResult {
	results := make([]OpResult, 0, len(ops))
	var failures inorder.Failures
	tasks := func(yield func(inorder.Task[OpResult]) bool) {
		for i := range ops {
			op := &ops[i]
			if !yield(inorder.Task[OpResult]{
				Key: string(op.Key), Bytes: int64(len(op.Key) + len(op.Value)), Exclusive: op.Kind == OpDeletePrefix,
				Pipelined: op.Kind.isSingleWrite(),
				Run:       func(ctx context.Context) OpResult { return c.runInOrder(ctx, op, uint64(i), &failures) },
			}) {
				return
			}
		}
	}
	err := inorder.Run(ctx, batchLimit, tasks, func(r OpResult) error {
		results = append(results, r)
		return nil
	}, func() error { return nil })
	for err != nil && len(results) < len(ops) { // ctx ended before these began
		results = append(results, OpResult{Err: contextError(ctx)})
	}
	return results
}

// runInOrder runs the operation with this index in its batch.
func (c *Client) runInOrder(ctx context.Context, op *Op, index uint64, failures *inorder.Failures) OpResult {
	writesKey := op.Kind != OpGet && op.Kind != OpDeletePrefix
	once := writesKey && len(op.Options) > 0 && AskedBy(op.Options...).IdempotencyKey != ""
	if !once {
		return inorder.Pipeline(ctx, func() OpResult { return c.runOp(ctx, op) })
	}
	r := inorder.Pipeline(ctx, func() OpResult {
		if err := failures.Check(ctx, op.Key, index); err != nil {
			return OpResult{Err: err}
		}
		return c.runOp(ctx, op)
	})
	if r.Err != nil && !inorder.IsRepeatable(kverr.CodeOf(r.Err)) {
		failures.Record(op.Key, index, kverr.As(r.Err))
	}
	return r
}

func (c *Client) runOp(ctx context.Context, op *Op) (r OpResult) {
	switch op.Kind {
	case OpGet:
		r.Value, r.Err = c.Get(ctx, op.Key, op.Options...)
	case OpDelete:
		r.Result, r.Err = c.Delete(ctx, op.Key, op.Options...)
	case OpIncr:
		r.Number, r.Result, r.Err = c.Incr(ctx, op.Key, op.Delta, op.Options...)
	case OpTouch:
		r.Result, r.Err = c.Touch(ctx, op.Key, AskedBy(op.Options...).TTL, op.Options...)
	case OpGetAndDelete:
		r.Value, r.Err = c.GetAndDelete(ctx, op.Key, op.Options...)
	case OpGetAndTouch:
		r.Value, r.Err = c.GetAndTouch(ctx, op.Key, AskedBy(op.Options...).TTL, op.Options...)
	case OpDeletePrefix:
		if len(op.Options) > 0 {
			return OpResult{Err: kverr.New(kverr.BadRequest, "the deletion of a prefix takes no options")}
		}
		deleted, err := c.DeletePrefix(ctx, op.Key, nil)
		r.Number, r.Err = int64(deleted), err
	case OpCheck:
		r.Err = kverr.New(kverr.BadRequest, "a batch has no checks: use Atomic")
	default:
		r.Result, r.Err = c.Put(ctx, op.Key, op.Value, op.Options...)
	}
	return r
}

// errDeferred never reaches a caller: inorder.Pipeline runs the write again.
var errDeferred = kverr.New(kverr.Conflict, "the write must wait for the previous one of its key")

// writeInBatch is callPrimary for a write that may overlap with the previous and the next write of its key.
func (c *Client) writeInBatch(ctx context.Context, q *call, w *waiter, write *inorder.Write) (*kringv1.Response, error) {
	// Larger values may take different streams, and would overtake each other. A touch logs a value of any size.
	small := w.bytes < c.pool.limits.mediumValue() && q.op != kringv1.Op_OP_TOUCH
	if q.condition == nil && small {
		w.pipelined = write
	}
	w.request.KeepRefusal = q.idempotencyKey != ""
	if first := write.InDoubt; first != nil {
		w.requestID, w.request.KnownCommitted = first.Request, first.KnownCommitted
		q.attemptNumber, q.attempts, q.inDoubt = 1, 1, true
	}
	w.request.AfterRequestId = write.After()
	if w.request.AfterRequestId == nil {
		return c.callPrimary(ctx, q, w)
	}
	if w.pipelined != nil {
		o := c.attempt(ctx, q, w)
		if o.err == nil {
			return o.response, nil
		}
		if w.request.KeepRefusal && isDefinitiveCode(o.err.Code) { // a second run would report it as replayed
			return o.response, o.err
		}
		q.classifyRetry(&o)
		if q.inDoubt {
			write.InDoubt = &inorder.Attempt{Request: w.requestID, KnownCommitted: w.request.KnownCommitted}
		}
	}
	write.Defer()
	return nil, errDeferred
}
