package web

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/webtest"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/counter"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// twin is a core.Backend in memory, which simulates a cluster. It has one copy of each value, and counts versions over all
// keys.
type twin struct {
	*webtest.ClusterState
	values  map[string]client.Value
	answers map[string]twinAnswer // indexed by key and idempotency key
	version uint64
	stats   client.Stats

	// before runs before every call for a key. If it fails, the call returns its error.
	before func(ctx context.Context, op string, key []byte) error
}

func newTwin() *twin {
	return &twin{
		ClusterState: webtest.NewClusterState(), values: map[string]client.Value{}, answers: map[string]twinAnswer{},
	}
}

func (t *twin) enter(ctx context.Context, op string, key []byte) (client.Result, error) {
	p := t.PartitionOf(key)
	r := client.Result{Partition: p.ID, Epoch: p.Epoch, Node: p.Primary.Node, Attempts: 1}
	if t.before != nil {
		if err := t.before(ctx, op, key); err != nil {
			return r, err
		}
	}
	return r, ctx.Err()
}

func (t *twin) Get(ctx context.Context, key []byte, _ ...client.Option) (client.Value, error) {
	r, err := t.enter(ctx, "get", key)
	if err != nil {
		return client.Value{Result: r}, err
	}
	t.Mu.Lock()
	defer t.Mu.Unlock()
	v, ok := t.values[string(key)]
	if !ok {
		return client.Value{Result: r}, &kverr.Error{Code: kverr.NotFound}
	}
	r.Version = v.Version
	v.Result = r
	return v, nil
}

func (t *twin) Head(ctx context.Context, key []byte, options ...client.Option) (client.Value, error) {
	v, err := t.Get(ctx, key, options...)
	v.Value = nil
	return v, err
}

// evaluateCondition checks a condition as a node does: all parts that are set must hold.
func evaluateCondition(c client.Condition, version uint64) error {
	exists := version != 0
	ok := (!c.IfExists || exists) && (!c.IfAbsent || !exists) &&
		(len(c.IfVersions) == 0 || exists && slices.Contains(c.IfVersions, version)) &&
		(!exists || !slices.Contains(c.IfNotVersions, version))
	if ok {
		return nil
	}
	return &kverr.Error{Code: kverr.PreconditionFailed, Version: version}
}

// twinAnswer is the answer to a mutation with an idempotency key.
type twinAnswer struct {
	hash   string
	result client.Result
	number int64
}

// mutate runs a mutation with apply, once for each idempotency key. apply gets the old value and sets the new version.
func (t *twin) mutate(
	ctx context.Context, op string, key []byte, options []client.Option,
	apply func(asked *client.Asked, old client.Value, r *client.Result) (int64, error),
) (int64, client.Result, error) {
	r, err := t.enter(ctx, op, key)
	if err != nil {
		return 0, r, err
	}
	asked := client.AskedBy(options...)
	t.Mu.Lock()
	defer t.Mu.Unlock()
	record := fmt.Sprintf("%q %q", key, asked.IdempotencyKey)
	if a, ok := t.answers[record]; ok {
		if a.hash != string(asked.IdempotencyHash) {
			return 0, r, kverr.New(kverr.IdempotencyMismatch, "the idempotency key was used for another request")
		}
		a.result.Replayed = true
		return a.number, a.result, nil
	}
	old := t.values[string(key)]
	if err := evaluateCondition(asked.Condition, old.Version); err != nil {
		return 0, r, err
	}
	number, err := apply(&asked, old, &r)
	if err == nil && asked.IdempotencyKey != "" {
		t.answers[record] = twinAnswer{string(asked.IdempotencyHash), r, number}
	}
	return number, r, err
}

// next returns the version of the next mutation.
func (t *twin) next() uint64 {
	t.version++
	return t.version
}

func (t *twin) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	_, r, err := t.mutate(ctx, "put", key, options, func(asked *client.Asked, old client.Value, r *client.Result) (int64, error) {
		r.Version, r.Existed = t.next(), old.Version != 0 && asked.WantExisted
		t.values[string(key)] = client.Value{
			Result: *r, Value: bytes.Clone(value), Size: uint64(len(value)), Attributes: asked.Attributes, TTL: asked.TTL,
		}
		return 0, nil
	})
	return r, err
}

func (t *twin) Delete(ctx context.Context, key []byte, options ...client.Option) (client.Result, error) {
	_, r, err := t.mutate(ctx, "delete", key, options, func(_ *client.Asked, _ client.Value, r *client.Result) (int64, error) {
		r.Version = t.next()
		delete(t.values, string(key))
		return 0, nil
	})
	return r, err
}

func (t *twin) Incr(ctx context.Context, key []byte, delta int64, options ...client.Option) (int64, client.Result, error) {
	return t.mutate(ctx, "incr", key, options, func(asked *client.Asked, old client.Value, r *client.Result) (int64, error) {
		number := int64(0)
		if old.Version != 0 {
			var err error
			if number, err = strconv.ParseInt(string(old.Value), 10, 64); err != nil {
				return 0, kverr.New(kverr.NotANumber, "the value is not a decimal number of 64 bits, or would not be one after the increment")
			}
		}
		if old.Version == 0 {
			old.TTL, old.Attributes.Expires = asked.TTL, asked.Attributes.Expires
		}
		number += delta
		r.Version = t.next()
		old.Result, old.Value = *r, strconv.AppendInt(nil, number, 10)
		old.Size = uint64(len(old.Value))
		t.values[string(key)] = old
		return number, nil
	})
}

func (t *twin) Touch(ctx context.Context, key []byte, ttl time.Duration, options ...client.Option) (client.Result, error) {
	touch := func(asked *client.Asked, old client.Value, r *client.Result) (int64, error) {
		if old.Version == 0 {
			return 0, client.ErrNotFound
		}
		r.Version = t.next()
		old.Result, old.TTL, old.Attributes.Expires = *r, ttl, asked.Attributes.Expires
		t.values[string(key)] = old
		return 0, nil
	}
	_, r, err := t.mutate(ctx, "touch", key, options, touch)
	return r, err
}

// GetAndDelete is neither atomic nor repeatable. The tests of package node cover the real call.
func (t *twin) GetAndDelete(ctx context.Context, key []byte, options ...client.Option) (client.Value, error) {
	v, err := t.Get(ctx, key)
	if err == nil && !admission.ChargeBytes(ctx, len(v.Value)) {
		return client.Value{}, core.ErrNoMemory
	}
	if err == nil {
		_, err = t.Delete(ctx, key, options...)
	}
	return v, err
}

func (t *twin) GetAndTouch(
	ctx context.Context, key []byte, ttl time.Duration, options ...client.Option,
) (client.Value, error) {
	if r, err := t.Touch(ctx, key, ttl, options...); err != nil {
		return client.Value{Result: r}, err
	}
	return t.Get(ctx, key)
}

// DeletePrefix reports progress after each key.
func (t *twin) DeletePrefix(ctx context.Context, prefix []byte, progress func(uint64) error) (deleted uint64, err error) {
	for _, key := range t.keys(&client.Range{Prefix: prefix}) {
		if _, err := t.Delete(ctx, []byte(key)); err != nil {
			return deleted, err
		}
		deleted++
		if err := progress(deleted); err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}

func (t *twin) Table() *ring.Table { return t.CoordinatorsTable() }

func (t *twin) CountCopies(context.Context, ...ring.PartitionID) []client.NodeCopies {
	return []client.NodeCopies{
		{Node: "n1", Copies: []*kringv1.CountCopiesResponse_Copy{{Keys: 1, Applied: 1, Last: 1}}}, {Node: "n2", Err: errors.New("connection refused")},
	}
}

func (t *twin) RecoverPartitions(context.Context, *kringv1.RecoverPartitionsRequest) (*kringv1.RecoverPartitionsResponse, error) {
	return &kringv1.RecoverPartitionsResponse{Results: []*kringv1.RecoverPartitionsResponse_Result{{Message: "an in-sync copy is not lost"}}}, nil
}

func (t *twin) Check(context.Context, bool) []client.NodeCheck {
	return []client.NodeCheck{{Node: "n1", State: &kringv1.CheckState{Differences: []*kringv1.CheckState_Difference{{From: []*kringv1.Replica{{NodeId: "n2"}}}}}}}
}

// Busy reports a hot key on n1, two gateways of which g1 has changed its node, and that n3 is of an older release.
func (t *twin) Busy(context.Context, int) []client.NodeBusy {
	gateway := func(id string, age uint32, rate float64) *kringv1.GetBusyResponse_Gateway {
		rows := func(names ...string) (all []*kringv1.GetBusyResponse_Busy) {
			for _, name := range names {
				all = append(all, &kringv1.GetBusyResponse_Busy{Key: []byte(name), WritesPerSecond: rate, BytesPerSecond: 100 * rate})
			}
			return all
		}
		return &kringv1.GetBusyResponse_Gateway{Id: id, AgeMillis: age, Busy: &kringv1.GetBusyResponse{
			Clients: rows("token shop"), Prefixes: rows("carts:", ".redis/pages/a/"), Keys: rows("jobs", ".redis/pages/a/1"),
		}}
	}
	return []client.NodeBusy{
		{Node: "n1", Busy: &kringv1.GetBusyResponse{
			Partitions: []*kringv1.GetBusyResponse_Busy{{Partition: 3, ReadsPerSecond: 4210.4, WritesPerSecond: 120}},
			Keys: []*kringv1.GetBusyResponse_Busy{
				{Partition: 3, Key: []byte("users/42"), ReadsPerSecond: 4100}, {Partition: 0, Key: []byte{0, 255}, WritesPerSecond: 60},
			},
		}},
		{Node: "n2", Busy: &kringv1.GetBusyResponse{Keys: []*kringv1.GetBusyResponse_Busy{{Partition: 1, Key: []byte("jobs"), WritesPerSecond: 300}}}},
		{Node: "n4", Busy: &kringv1.GetBusyResponse{Gateways: []*kringv1.GetBusyResponse_Gateway{gateway("g1", 2500, 9000), gateway("g2", 10, 100)}}},
		{Node: "n5", Busy: &kringv1.GetBusyResponse{Gateways: []*kringv1.GetBusyResponse_Gateway{gateway("g1", 500, 400)}}},
		{Node: "n3", Err: kverr.New(kverr.UpgradeFirst, "the release of node n3 does not report busy partitions and keys")},
	}
}

func (t *twin) Stats() client.Stats {
	s := t.stats
	s.TableVersion = 42
	return s
}

// put stores a value without HTTP.
func (t *twin) put(key, value string, a client.Attributes) uint64 {
	r, err := t.Put(context.Background(), []byte(key), []byte(value), client.WithAttributes(a))
	if err != nil {
		panic(err)
	}
	return r.Version
}

func kverrCodes() map[int32]string { return kringv1.ErrorCode_name }

// Atomic implements Transactor. It knows puts, deletes, increments, gets and checks.
func (t *twin) Atomic(ctx context.Context, ops []client.Op, options ...client.Option) ([]client.OpResult, error) {
	if _, err := t.enter(ctx, "atomic", ops[0].Key); err != nil {
		return nil, err
	}
	asked := client.AskedBy(options...)
	t.Mu.Lock()
	defer t.Mu.Unlock()
	out := make([]client.OpResult, len(ops))
	record := fmt.Sprintf("atomic %q", asked.IdempotencyKey)
	if a, ok := t.answers[record]; ok {
		a.result.Replayed = true
		for i := range out {
			out[i].Result = a.result
		}
		return out, nil
	}
	var failed error
	for i, op := range ops {
		if op.Kind > client.OpCheck {
			return nil, kverr.New(kverr.BadRequest, "a transaction does not have this operation")
		}
		old := t.values[string(op.Key)]
		out[i].Value = old
		if asked := client.AskedBy(op.Options...); !asked.Condition.IsZero() {
			out[i].Err = evaluateCondition(asked.Condition, old.Version)
		}
		if out[i].Err != nil && failed == nil {
			failed = kverr.Newf(kverr.PreconditionFailed, "nothing was changed: %s", op.Key)
		}
		if op.Kind == client.OpGet && old.Version == 0 {
			out[i].Err = &kverr.Error{Code: kverr.NotFound}
		}
	}
	if failed != nil {
		first := slices.IndexFunc(out, func(r client.OpResult) bool { return r.Err != nil })
		for i := range ops {
			if !sameTag(ops[first], ops[i]) { // only one partition reports its keys
				out[i] = client.OpResult{}
			}
		}
	}
	if failed != nil || ops[0].Kind == client.OpGet {
		return out, failed
	}
	r := client.Result{Version: t.next()}
	answer := r
	if slices.ContainsFunc(ops, func(op client.Op) bool { return !sameTag(ops[0], op) }) {
		answer.Version = 0
	}
	for i, op := range ops {
		switch out[i].Result = answer; op.Kind {
		case client.OpPut:
			asked := client.AskedBy(op.Options...)
			t.values[string(op.Key)] = client.Value{Result: r, Value: op.Value, Size: uint64(len(op.Value)), Attributes: asked.Attributes, TTL: asked.TTL}
		case client.OpDelete:
			delete(t.values, string(op.Key))
		case client.OpIncr:
			v, asked := t.values[string(op.Key)], client.AskedBy(op.Options...)
			if v.Version == 0 {
				v.TTL, v.Attributes.Expires = asked.TTL, asked.Attributes.Expires
			}
			out[i].Number, _ = counter.Increment(v.Value, v.Version != 0, op.Delta)
			v.Result, v.Value = r, strconv.AppendInt(nil, out[i].Number, 10)
			v.Size = uint64(len(v.Value))
			t.values[string(op.Key)] = v
		default:
		}
	}
	if asked.IdempotencyKey != "" {
		t.answers[record] = twinAnswer{result: answer}
	}
	return out, nil
}

func sameTag(a, b client.Op) bool {
	return string(ring.HashedPart(a.Key)) == string(ring.HashedPart(b.Key))
}

// Scan implements Lister.
func (t *twin) Scan(ctx context.Context, r client.Range) iter.Seq2[client.Item, error] {
	return func(yield func(client.Item, error) bool) {
		if _, err := t.enter(ctx, "scan", r.Prefix); err != nil {
			yield(client.Item{}, err)
			return
		}
		for i, key := range t.keys(&r) {
			if r.Limit > 0 && i >= r.Limit {
				return
			}
			t.Mu.Lock()
			v := t.values[key]
			t.Mu.Unlock()
			item := client.Item{Key: []byte(key), Version: v.Version, Size: uint64(len(v.Value))}
			item.Attributes.Expires = v.Attributes.Expires
			if r.Values {
				item.Value, item.Attributes = v.Value, v.Attributes
			}
			if !yield(item, nil) {
				return
			}
		}
	}
}

func (t *twin) CountKeys(_ context.Context, r client.Range) (uint64, error) {
	return uint64(len(t.keys(&r))), nil
}

func (t *twin) keys(r *client.Range) (out []string) {
	t.Mu.Lock()
	defer t.Mu.Unlock()
	for key := range t.values {
		if strings.HasPrefix(key, string(r.Prefix)) && key >= string(r.Start) && (len(r.End) == 0 || key < string(r.End)) {
			out = append(out, key)
		}
	}
	slices.Sort(out)
	if r.Reverse {
		slices.Reverse(out)
	}
	return out
}
