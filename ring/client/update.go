package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/kringdb/kring/proto/kverr"
)

// Update reads keys, passes their states to change, and writes what change returns, all as one transaction. If another
// caller changes one of the keys in between, Update starts again. So change may run several times, and must have no other
// effects. Update retries until ctx ends, or for Config.Timeout if ctx has no deadline.
//
// read has a result for each key, in the order of keys, all of the same moment. An absent key has ErrNotFound in Err.
// change returns operations of kind OpPut and OpDelete, without conditions. They may also name keys that were not read. If
// change returns an error or no operations, Update writes nothing and returns that error.
//
// Once applies to the whole update. A repeat must have the same keys. It calls change again, but writes nothing.
// So an error of change in a repeat does not prove that the first call wrote nothing.
// The limits and the other errors are those of Atomic.
func (c *Client) Update(ctx context.Context, keys [][]byte, change func(read []OpResult) ([]Op, error), opts ...Option) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	gets := make([]Op, len(keys))
	for i, key := range keys {
		gets[i] = Op{Kind: OpGet, Key: key}
	}
	opts = onceByKeys(opts, keys)
	var reservation Reservation // the first try reserves nothing, so that keys without conflicts pay nothing
	for {
		read, err := c.Atomic(ctx, gets, Reserve(reservation))
		if err != nil {
			return err
		}
		ops := make([]Op, len(keys))
		for i, key := range keys { // before change, which may modify read
			ops[i] = Op{Kind: OpCheck, Key: key, Options: []Option{IfUnchanged(&read[i])}}
		}
		writes, err := change(read)
		if err != nil || len(writes) == 0 {
			return err
		}
		if ops, err = addWrites(ops, writes); err != nil {
			return err
		}
		if _, err = c.Atomic(ctx, ops, append(slices.Clip(opts), Reserve(reservation))...); !errors.Is(err, ErrPreconditionFailed) {
			return err
		}
		if reservation == 0 {
			reservation = NewReservation()
		}
	}
}

// addWrites merges writes into checks. A write of a checked key takes the place and the condition of the check.
func addWrites(checks, writes []Op) ([]Op, error) {
	places := make(map[string]int, len(checks))
	for i := range checks {
		places[string(checks[i].Key)] = i
	}
	for _, write := range writes {
		if asked := AskedBy(write.Options...); write.Kind != OpPut && write.Kind != OpDelete || !asked.Condition.IsZero() {
			return nil, kverr.New(kverr.BadRequest, "an update returns only puts and deletes without conditions: add a key to the read instead")
		}
		i, checked := places[string(write.Key)]
		if !checked {
			checks = append(checks, write) // Atomic refuses a key that is written twice
			continue
		}
		delete(places, string(write.Key))
		write.Options = slices.Concat(write.Options, checks[i].Options)
		checks[i] = write
	}
	return checks, nil
}

// onceByKeys makes the option Once depend on keys alone. A repeat of an update has other values and conditions.
func onceByKeys(opts []Option, keys [][]byte) []Option {
	asked := AskedBy(opts...)
	if asked.IdempotencyKey == "" || len(asked.IdempotencyHash) > 0 {
		return opts
	}
	h := contentHasher{sha256.New()}
	for _, key := range keys {
		h.bytes(key)
	}
	return append(slices.Clip(opts), IdempotencyKey(asked.IdempotencyKey, h.Sum(nil)))
}
