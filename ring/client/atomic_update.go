package client

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/admission"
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
	opts = withKeysOnlyHash(opts, keys)
	u := c.newUpdate(keys, 0)
	u.needsAbsence = true
	return u.run(ctx, func(ctx context.Context, read []OpResult) error {
		ops := make([]Op, len(keys))
		for i, key := range keys { // runs before change, which may modify read
			ops[i] = Op{Kind: OpCheck, Key: key, Options: []Option{IfUnchanged(&read[i])}}
		}
		began := time.Now()
		writes, err := change(read)
		u.work = max(u.work, time.Since(began))
		if err != nil || len(writes) == 0 {
			u.endReservation(ctx)
			return err
		}
		if ops, err = addWrites(ops, writes); err != nil {
			return err
		}
		results, err := c.Atomic(ctx, ops, append(slices.Clip(opts), Reserve(u.reservation))...)
		for i := range results {
			if results[i].Err != nil {
				c.contendedKeys.record(ops[i].Key)
			}
		}
		if errors.Is(err, ErrPreconditionFailed) {
			return errReadConflict
		}
		return err
	})
}

// update is a write that depends on a read, with all its tries.
type update struct {
	client      *Client
	gets        []Op
	reservation Reservation   // keys without conflicts pay for none
	work        time.Duration // the longest time that a try has needed between its read and its write
	// needsAbsence says that the write must notice a key that was created and deleted again.
	needsAbsence bool
}

// newUpdate returns the update of some keys. reservation is the caller's own; 0: it has none.
func (c *Client) newUpdate(keys [][]byte, reservation Reservation) *update {
	u := &update{client: c, gets: make([]Op, len(keys)), reservation: reservation}
	for i, key := range keys {
		u.gets[i] = Op{Kind: OpGet, Key: key}
	}
	if reservation == 0 && c.contendedKeys.hasAny(keys) {
		u.reservation = NewReservation()
	}
	return u
}

// run reads the keys at one moment and calls write. If that returns errReadConflict, run reserves the keys and starts
// again, until ctx ends.
func (u *update) run(ctx context.Context, write func(ctx context.Context, read []OpResult) error) error {
	ctx, cancel := u.client.withTimeout(ctx)
	defer cancel()
	for {
		read, err := u.read(ctx)
		bytes := 0
		for i := range read {
			bytes += int(read[i].Size)
		}
		if err == nil {
			err = write(ctx, read)
		}
		if !errors.Is(err, errReadConflict) {
			return err
		}
		admission.ChargeBytes(ctx, -bytes) // the next try replaces these values
		if u.reservation == 0 {
			u.reservation = NewReservation()
		}
	}
}

func (u *update) read(ctx context.Context) ([]OpResult, error) {
	if len(u.gets) != 1 || u.reservation != 0 || u.needsAbsence {
		return u.client.atomic(ctx, u.gets, []Option{ReserveLonger(u.reservation, 2*u.work)}, u.reservation != 0)
	}
	v, err := u.client.Get(ctx, u.gets[0].Key) // costs the node less than a transaction
	if err != nil && !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	return []OpResult{{Value: v, Err: err}}, nil
}

// endReservation passes the keys to the next caller. It ignores errors, because the node also ends a reservation after
// a timeout.
func (u *update) endReservation(ctx context.Context) {
	if u.reservation == 0 {
		return
	}
	checks := make([]*kringv1.Request_Part, len(u.gets))
	for i := range u.gets {
		checks[i] = &kringv1.Request_Part{Key: u.gets[i].Key, Condition: &kringv1.Condition{IfExists: true}}
	}
	ctx, cancel := context.WithTimeout(ctx, reservationDuration)
	defer cancel()
	shares := splitByPartition(checks, len(u.client.Table().Partitions))
	_, _ = forEachPartition(ctx, shares, maxConcurrentConfirms, func(ctx context.Context, s *partitionOps) error {
		_, _ = u.client.do(ctx, &call{
			op: kringv1.Op_OP_TRANSACT, key: s.parts[0].GetKey(), parts: s.parts[:1],
			reservation: u.reservation, holdsReservation: true,
		})
		return nil
	})
}

// whileUnchanged returns a condition that holds if own does, and the key still has the version of read. own may be nil.
func whileUnchanged(own *kringv1.Condition, read *OpResult) *kringv1.Condition {
	if versions := own.GetIfVersions(); len(versions) > 0 && !slices.Contains(versions, read.Version) {
		return neverHolds()
	}
	c := &kringv1.Condition{
		IfExists: own.GetIfExists(), IfAbsent: own.GetIfAbsent() || read.Err != nil, IfVersions: own.GetIfVersions(),
		IfNotVersions: own.GetIfNotVersions(), AbsentSince: own.GetAbsentSince(), Guards: own.GetGuards(),
	}
	if read.Err == nil {
		c.IfVersions = []uint64{read.Version}
	}
	return c
}

// neverHolds returns the condition of a write that must not be applied. A node still replays its stored answer.
func neverHolds() *kringv1.Condition { return &kringv1.Condition{IfExists: true, IfAbsent: true} }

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
