package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var anyKeys = ring.Settings{Partitions: 8, Replicas: 3, MinInSync: 2}

// keyIn returns a key of a partition of anyKeys.
func keyIn(p ring.PartitionID, name string) []byte {
	for i := 0; ; i++ {
		if key := fmt.Appendf(nil, "%s-%d", name, i); ring.PartitionOf(key, anyKeys.Partitions) == p {
			return key
		}
	}
}

func gets(keys ...[]byte) (ops []client.Op) {
	for _, key := range keys {
		ops = append(ops, client.Op{Kind: client.OpGet, Key: key})
	}
	return ops
}

func puts(value string, keys ...[]byte) (ops []client.Op) {
	for _, key := range keys {
		ops = append(ops, client.Op{Key: key, Value: []byte(value)})
	}
	return ops
}

func check(key []byte, condition client.Option) client.Op {
	return client.Op{Kind: client.OpCheck, Key: key, Options: []client.Option{condition}}
}

// valuesOf reads keys at one moment. An absent key has the value "-".
func valuesOf(t *testing.T, cl *client.Client, keys ...[]byte) (values []string) {
	t.Helper()
	read, err := cl.Atomic(t.Context(), gets(keys...))
	require.NoError(t, err)
	for i := range read {
		if read[i].Err != nil {
			require.ErrorIs(t, read[i].Err, client.ErrNotFound)
			read[i].Value.Value = []byte("-")
		}
		values = append(values, string(read[i].Value.Value))
	}
	return values
}

// nothingPending waits until no copy has a lock or a decision, and no request waits.
func (c *cluster) nothingPending() {
	c.t.Helper()
	await.Until(c.t, "no lock or decision is left", func() bool {
		for _, m := range c.members {
			if s := m.node.engine.transactionStats(); s.LockedKeys+s.Decisions+s.Waiting > 0 {
				return false
			}
			for p := range c.coordinator.settings.Partitions {
				pending, err := m.store.Pending(ring.PartitionID(p))
				require.NoError(c.t, err)
				if len(pending) > 0 {
					return false
				}
			}
		}
		return true
	})
}

func TestAnyKeys(t *testing.T) {
	c := newCluster(t, 3, anyKeys)
	cl, ctx := c.client(), t.Context()
	a, b, old, absent := keyIn(3, "a"), keyIn(1, "b"), keyIn(1, "old"), keyIn(5, "absent")
	_, err := cl.Put(ctx, old, []byte("x"))
	require.NoError(t, err)

	attributes := client.Attributes{ContentType: "text/plain", Metadata: map[string]string{"by": "me"}}
	done, err := cl.Atomic(ctx, []client.Op{
		{Key: a, Value: []byte("1"), Options: []client.Option{client.IfVersion(0)}},
		{Key: b, Value: []byte("2"), Options: []client.Option{client.TTL(time.Hour), client.WithAttributes(attributes)}},
		{Kind: client.OpDelete, Key: old},
		check(absent, client.IfVersion(0)),
	})
	require.NoError(t, err)
	require.Zero(t, done[0].Version)

	read, err := cl.Atomic(ctx, gets(absent, b, a, old))
	require.NoError(t, err)
	require.ErrorIs(t, read[0].Err, client.ErrNotFound)
	require.Equal(t, "2", string(read[1].Value.Value))
	require.Equal(t, attributes.Metadata, read[1].Attributes.Metadata)
	require.InDelta(t, time.Hour, read[1].TTL, float64(time.Minute))
	require.Equal(t, "1", string(read[2].Value.Value))
	require.ErrorIs(t, read[3].Err, client.ErrNotFound)

	// A condition fails in the home, in a participant, and in a transaction of checks. Nothing changes.
	for _, test := range []struct {
		failing int
		ops     []client.Op
	}{
		{0, []client.Op{check(a, client.IfVersion(0)), puts("3", b)[0]}},
		{2, []client.Op{check(absent, client.IfVersion(0)), puts("3", a)[0], check(b, client.IfVersion(0))}},
		{1, []client.Op{check(absent, client.IfVersion(0)), check(b, client.IfVersion(0))}},
	} {
		failed, err := cl.Atomic(ctx, test.ops)
		require.ErrorIs(t, err, client.ErrPreconditionFailed)
		require.ErrorContains(t, err, string(test.ops[test.failing].Key))
		for i := range failed {
			require.Equal(t, i == test.failing, failed[i].Err != nil)
			require.Equal(t, i == test.failing, failed[i].Version != 0)
		}
	}
	require.Equal(t, []string{"1", "2"}, valuesOf(t, cl, a, b))
	_, err = cl.Atomic(ctx, []client.Op{check(a, client.IfUnchanged(&read[2])), check(absent, client.IfUnchanged(&read[0]))})
	require.NoError(t, err)

	// A repeat with the same ID writes nothing.
	for i := range 2 {
		r, err := cl.Atomic(ctx, puts("once", a, b), client.Once("id"))
		require.NoError(t, err)
		require.Equal(t, i == 1, r[0].Replayed)
		_, err = cl.Put(ctx, b, []byte(strconv.Itoa(i)))
		require.NoError(t, err)
	}
	require.Equal(t, []string{"once", "1"}, valuesOf(t, cl, a, b))
	_, err = cl.Atomic(ctx, puts("other", a, b), client.Once("id"))
	require.Equal(t, kverr.IdempotencyMismatch, kverr.CodeOf(err))

	// The home reads under locks if a client's two rounds fail.
	get := func(key []byte) *kringv1.Request_Part { return &kringv1.Request_Part{Op: kringv1.Op_OP_GET, Key: key} }
	resp := c.request(&kringv1.Request{Op: kringv1.Op_OP_TRANSACT, Key: absent, Parts: []*kringv1.Request_Part{get(absent), get(a), get(b)}})
	require.Zero(t, resp.GetCode(), resp.GetMessage())
	require.NotZero(t, resp.GetStates()[0].GetAbsence())
	require.Equal(t, "once", string(resp.GetStates()[1].GetValue()))
	require.Equal(t, "1", string(resp.GetStates()[2].GetValue()))

	c.nothingPending()
	await.Until(t, "all copies agree", func() bool { return copiesAgreeOn(t, cl, anyKeys.Partitions) })
}

func TestAbsentSince(t *testing.T) {
	cl, ctx := newCluster(t, 3, anyKeys).client(), t.Context()
	key, other := keyIn(0, "key"), keyIn(1, "other")
	before, err := cl.Atomic(ctx, gets(key))
	require.NoError(t, err)
	_, err = cl.Put(ctx, keyIn(0, "neighbour"), nil)
	require.NoError(t, err)
	unchanged := client.IfUnchanged(&before[0])
	_, err = cl.Atomic(ctx, append(puts("1", other), check(key, unchanged)))
	require.NoError(t, err)

	_, err = cl.Put(ctx, key, nil)
	require.NoError(t, err)
	_, err = cl.Delete(ctx, key)
	require.NoError(t, err)
	_, err = cl.Atomic(ctx, append(puts("2", other), check(key, unchanged)))
	require.ErrorIs(t, err, client.ErrPreconditionFailed)
	_, err = cl.Put(ctx, key, nil, unchanged)
	require.ErrorIs(t, err, client.ErrPreconditionFailed)

	after, err := cl.Atomic(ctx, gets(key))
	require.NoError(t, err)
	_, err = cl.Put(ctx, key, nil, client.IfUnchanged(&after[0]))
	require.NoError(t, err)
}

// TestLargestTransactions also covers value files: only the entry that commits a value may separate it.
// It runs on virtual time, because a slow machine may need longer for such a value than the home waits for a vote.
func TestLargestTransactions(t *testing.T) {
	slowtest.Mark(t)
	bubble.Run(t, testLargestTransactions)
}

func testLargestTransactions(t *testing.T) {
	c := newVirtual(t, 3, anyKeys)
	cl, ctx := c.client(), t.Context()
	a, b := keyIn(0, "a"), keyIn(1, "b")
	large := bytes.Repeat([]byte("0123456789abcdef"), client.MaxAtomicBytes/16)[:client.MaxAtomicBytes-100]
	_, err := cl.Atomic(ctx, []client.Op{{Key: a, Value: []byte("1")}, {Key: b, Value: large}})
	require.NoError(t, err)
	read, err := cl.Atomic(ctx, gets(a, b))
	require.NoError(t, err)
	require.True(t, bytes.Equal(large, read[1].Value.Value))

	_, err = cl.Atomic(ctx, []client.Op{{Key: a, Value: large[:200]}, {Key: b, Value: large}})
	require.Equal(t, kverr.ValueTooLarge, kverr.CodeOf(err))
	_, err = cl.Put(ctx, a, large[:4096])
	require.NoError(t, err)
	_, err = cl.Atomic(ctx, gets(a, b))
	require.Equal(t, kverr.ValueTooLarge, kverr.CodeOf(err))
	get := func(key []byte) *kringv1.Request_Part { return &kringv1.Request_Part{Op: kringv1.Op_OP_GET, Key: key} }
	resp := c.request(&kringv1.Request{Op: kringv1.Op_OP_TRANSACT, Key: a, Parts: []*kringv1.Request_Part{get(a), get(b)}, TimeoutMillis: 60_000})
	require.Equal(t, kverr.ValueTooLarge, resp.GetCode(), resp.GetMessage())
	c.nothingPending()
}

// TestManyKeysBesideHotKeys: a large transaction finishes, although other clients keep writing some of its keys.
func TestManyKeysBesideHotKeys(t *testing.T) {
	slowtest.Mark(t)
	c := newCluster(t, 3, anyKeys)
	cl := c.client()
	var keys [][]byte
	for i := range 1024 {
		keys = append(keys, fmt.Appendf(nil, "key-%d", i))
	}

	const hot = 16
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	var written atomic.Int64
	for i := range hot {
		writers.Go(func() {
			for ctx.Err() == nil {
				if _, err := cl.Atomic(ctx, puts("hot", keys[i], keys[(i+1)%hot])[:1+i%2]); err == nil {
					written.Add(1)
				}
			}
		})
	}
	defer writers.Wait()
	defer stop()
	for round := range 3 {
		target := written.Load() + hot
		await.Until(t, "the hot keys change", func() bool { return written.Load() >= target })
		_, err := cl.Atomic(ctx, puts(strconv.Itoa(round), keys...))
		require.NoError(t, err)
		for _, value := range valuesOf(t, cl, keys...)[hot:] {
			require.Equal(t, strconv.Itoa(round), value)
		}
	}
}

// transferOne moves one unit between two accounts. An absent account has 0.
func transferOne(ctx context.Context, cl *client.Client, from, to []byte, opts ...client.Option) error {
	return cl.Update(ctx, [][]byte{from, to}, func(read []client.OpResult) (ops []client.Op, err error) {
		for i, key := range [][]byte{from, to} {
			balance := 0
			if read[i].Err == nil {
				if balance, err = strconv.Atoi(string(read[i].Value.Value)); err != nil {
					return nil, err
				}
			}
			ops = append(ops, puts(strconv.Itoa(balance-1+2*i), key)...)
		}
		return ops, nil
	}, opts...)
}

// TestUpdatesOfFewAccounts: all callers finish, and no update is lost.
func TestUpdatesOfFewAccounts(t *testing.T) {
	slowtest.Mark(t)
	c := newCluster(t, 3, anyKeys)
	cl := c.client()
	var accounts [][]byte
	for p := range ring.PartitionID(4) {
		accounts = append(accounts, keyIn(p, "account"))
	}
	const callers, each = 12, 10
	errs := make([]error, callers)
	var all sync.WaitGroup
	for caller := range callers {
		all.Go(func() {
			for i := 0; i < each && errs[caller] == nil; i++ {
				errs[caller] = transferOne(t.Context(), cl, accounts[1+caller%3], accounts[0])
			}
		})
	}
	all.Wait()
	require.NoError(t, errors.Join(errs...))
	require.Equal(t, []string{"120", "-40", "-40", "-40"}, valuesOf(t, cl, accounts...))

	for range 2 {
		require.NoError(t, transferOne(t.Context(), cl, accounts[0], accounts[1], client.Once("payment-7")))
	}
	refused := errors.New("refused")
	require.ErrorIs(t, cl.Update(t.Context(), accounts, func([]client.OpResult) ([]client.Op, error) { return puts("0", accounts...), refused }), refused)
	for _, ops := range [][]client.Op{gets(accounts[0]), puts("0", accounts[0], accounts[0]), {check(accounts[0], client.IfVersion(1))}} {
		err := cl.Update(t.Context(), accounts, func([]client.OpResult) ([]client.Op, error) { return ops, nil })
		require.Equal(t, kverr.BadRequest, kverr.CodeOf(err))
	}
	require.Equal(t, []string{"119", "-39", "-40", "-40"}, valuesOf(t, cl, accounts...))
	c.nothingPending()
}
