package client

import (
	"context"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/kringdb/kring/internal/counter"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Nodes never see the increments of a transaction. The client reads the counters, and puts the sums on the condition
// that the counters are unchanged. With Once, the sums are the answer that the cluster keeps, as varints.

// transactWithIncrements runs a transaction. places has the indexes of its increments.
func (c *Client) transactWithIncrements(ctx context.Context, q *call, ops []Op, places []int) ([]OpResult, error) {
	if err := c.checkKeepsAnswer(q); err != nil {
		return nil, err
	}
	keys := make([][]byte, len(places))
	for i, place := range places {
		keys[i] = ops[place].Key
	}
	var results []OpResult
	u := c.newUpdate(keys, q.reservation)
	err := u.run(ctx, func(ctx context.Context, read []OpResult) (err error) {
		results, err = u.writeSums(ctx, *q, ops, places, read)
		return err
	})
	return results, err
}

// writeSums is one try of transactWithIncrements. read has the counters.
func (u *update) writeSums(ctx context.Context, q call, ops []Op, places []int, read []OpResult) ([]OpResult, error) {
	q.parts, q.reservation = slices.Clone(q.parts), u.reservation
	isNumber := make([]bool, len(places))
	var sums []byte
	for i, place := range places {
		var sum int64
		sum, isNumber[i] = counter.Increment(read[i].Value.Value, read[i].Err == nil, ops[place].Delta)
		q.parts[place] = putOfSum(q.parts[place], &read[i], sum)
		if !isNumber[i] { // the write only finds out whether the call is a repeat
			q.parts[place].Condition = neverHolds()
		}
		sums = binary.AppendVarint(sums, sum)
	}
	if q.idempotencyKey != "" {
		q.value = sums
	}
	resp, err := u.client.do(ctx, &q)
	if err != nil && kverr.CodeOf(err) != kverr.PreconditionFailed {
		return nil, err
	}
	if resp.GetReplayed() {
		sums = resp.GetValue()
	}
	results := q.results(resp)
	for i, place := range places {
		switch r := &results[place]; {
		case err == nil:
			var size int
			if r.Number, size = binary.Varint(sums); size <= 0 {
				return nil, kverr.New(kverr.IdempotencyMismatch, "the idempotency key was used for another request")
			}
			sums = sums[size:]
		case r.Err == nil:
		case r.Version != read[i].Version:
			u.client.contendedKeys.record(ops[place].Key)
			return nil, errReadConflict
		case !isNumber[i]:
			return nil, kverr.Newf(kverr.NotANumber, "nothing was changed: the value of the key %.100q is not a "+
				"decimal number of 64 bits, or would not be one after the increment", ops[place].Key)
		}
	}
	return results, err
}

// putOfSum returns the put that replaces an increment. As with Incr, an existing key keeps its attributes and expiry.
func putOfSum(increment *kringv1.Request_Part, read *OpResult, sum int64) *kringv1.Request_Part {
	put := &kringv1.Request_Part{
		Op: kringv1.Op_OP_PUT, Key: increment.GetKey(), Value: strconv.AppendInt(nil, sum, 10),
		Condition:  whileUnchanged(increment.GetCondition(), read),
		Attributes: increment.GetAttributes(), TtlMillis: increment.GetTtlMillis(),
		NoDefaultTtl: increment.GetNoDefaultTtl(),
	}
	if read.Err == nil {
		put.Attributes, put.TtlMillis, put.NoDefaultTtl = encodeAttributes(&read.Attributes), 0, true
	}
	return put
}
