package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Update reads keys, passes their states to change, and writes what change returns, all as one transaction. If another
// caller changes one of the keys in between, Update starts again. So change may run several times, and must have no other
// effects. Update retries until ctx ends, or for Config.Timeout if ctx has no deadline. After a conflict, other writers of
// the keys wait for change, for up to about 500 ms.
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
	opts = withKeysOnlyHash(opts, keys)
	var reservation Reservation // keys without conflicts pay for none
	if c.contendedKeys.hasAny(keys) {
		reservation = NewReservation()
	}
	var work time.Duration // duration of the slowest call of change
	timed := func(read []OpResult) ([]Op, error) {
		began := time.Now()
		writes, err := change(read)
		work = max(work, time.Since(began))
		return writes, err
	}
	for {
		conflict, err := c.tryUpdate(ctx, gets, timed, opts, reservation, 2*work)
		if !conflict {
			return err
		}
		if reservation == 0 {
			reservation = NewReservation()
		}
	}
}

// tryUpdate is one try of Update.
func (c *Client) tryUpdate(ctx context.Context, gets []Op, change func([]OpResult) ([]Op, error), opts []Option,
	reservation Reservation, extra time.Duration,
) (conflict bool, err error) {
	read, err := c.atomic(ctx, gets, []Option{ReserveLonger(reservation, extra)}, reservation != 0)
	if errors.Is(err, errReadConflict) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	ops := make([]Op, len(gets))
	for i := range gets { // runs before change, which may modify read
		ops[i] = Op{Kind: OpCheck, Key: gets[i].Key, Options: []Option{IfUnchanged(&read[i])}}
	}
	writes, err := change(read)
	if err != nil || len(writes) == 0 {
		c.endReservation(ctx, gets, reservation)
		return false, err
	}
	ops, err = addWrites(ops, writes)
	if err != nil {
		return false, err
	}
	results, err := c.Atomic(ctx, ops, append(slices.Clip(opts), Reserve(reservation))...)
	for i := range results {
		if results[i].Err != nil {
			c.contendedKeys.record(ops[i].Key)
		}
	}
	return errors.Is(err, ErrPreconditionFailed), err
}

// endReservation passes the keys of a read to the next caller. It ignores errors, because the node also ends a reservation after a timeout.
func (c *Client) endReservation(ctx context.Context, gets []Op, reservation Reservation) {
	if reservation == 0 {
		return
	}
	checks := make([]*kringv1.Request_Part, len(gets))
	for i := range gets {
		checks[i] = &kringv1.Request_Part{Key: gets[i].Key, Condition: &kringv1.Condition{IfExists: true}}
	}
	ctx, cancel := context.WithTimeout(ctx, reservationDuration)
	defer cancel()
	_, _ = forEachPartition(ctx, splitByPartition(checks, len(c.Table().Partitions)), maxConcurrentConfirms, func(ctx context.Context, s *partitionOps) error {
		_, _ = c.do(ctx, &call{op: kringv1.Op_OP_TRANSACT, key: s.parts[0].GetKey(), parts: s.parts[:1], reservation: reservation, holdsReservation: true})
		return nil
	})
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

// withKeysOnlyHash makes the option Once depend on keys alone. A repeat of an update has other values and conditions.
func withKeysOnlyHash(opts []Option, keys [][]byte) []Option {
	asked := AskedBy(opts...)
	if asked.IdempotencyKey == "" || len(asked.IdempotencyHash) > 0 {
		return opts
	}
	h := contentHasher{sha256.New()}
	for _, key := range keys {
		h.writeBytes(key)
	}
	return append(slices.Clip(opts), IdempotencyKey(asked.IdempotencyKey, h.Sum(nil)))
}
