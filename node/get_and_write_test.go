package node

import (
	"context"
	"math"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// concurrently calls do with the numbers below n, all at the same time.
func concurrently(n int, do func(i int)) {
	var callers sync.WaitGroup
	for i := range n {
		callers.Go(func() { do(i) })
	}
	callers.Wait()
}

// onceIfOdd gives half of the callers an idempotency key.
func onceIfOdd(i int) []client.Option {
	if i%2 == 0 {
		return nil
	}
	return []client.Option{client.Once(strconv.Itoa(i))}
}

func TestVirtualOneCallerGetsADeletedValue(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		mustPut(t, c.cl, string(c.a), "secret")
		var winners atomic.Int32
		concurrently(20, func(i int) {
			v, err := c.cl.GetAndDelete(t.Context(), c.a, onceIfOdd(i)...)
			if err == nil {
				winners.Add(1)
				assert.Equal(t, "secret", string(v.Value))
				return
			}
			assert.ErrorIs(t, err, client.ErrNotFound)
			assert.Empty(t, v.Value)
		})
		require.EqualValues(t, 1, winners.Load())
	})
}

func TestVirtualConcurrentRenewalsAllGetTheValue(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		mustPut(t, c.cl, string(c.a), "session", client.TTL(time.Minute))
		var versions sync.Map
		concurrently(20, func(i int) {
			v, err := c.cl.GetAndTouch(t.Context(), c.a, time.Hour, onceIfOdd(i)...)
			assert.NoError(t, err)
			assert.Equal(t, []any{"session", time.Hour}, []any{string(v.Value), v.TTL})
			_, twice := versions.LoadOrStore(v.Version, true)
			assert.False(t, twice)
		})
		got, err := c.cl.Get(t.Context(), c.a)
		require.NoError(t, err)
		require.Greater(t, got.TTL, 59*time.Minute)
	})
}

func TestVirtualRepeatsReturnTheFirstValue(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		ctx, attributes := t.Context(), client.Attributes{ContentType: "a/b", Metadata: map[string]string{"c": "d"}}
		large := string(make([]byte, client.MaxReplayedValueBytes))
		both := func() []client.Value {
			renewed, err := c.cl.GetAndTouch(ctx, c.a, time.Hour, client.Once("renew"))
			require.NoError(t, err)
			deleted, err := c.cl.GetAndDelete(ctx, c.a, client.Once("delete"))
			require.NoError(t, err)
			return []client.Value{renewed, deleted}
		}
		mustPut(t, c.cl, string(c.a), large, client.WithAttributes(attributes))
		first := both()
		require.Equal(t, first[0].Version, first[1].Version, "the version that was deleted")
		c.powerCut(c.primary(homePartition), rand.New(rand.NewPCG(1, 1)))
		for _, later := range []string{"-", "another", large + "1"} {
			if later != "-" { // absent
				mustPut(t, c.cl, string(c.a), later)
			}
			for i, again := range both() {
				require.True(t, again.Replayed && string(again.Value) == large)
				require.Equal(t, attributes.Metadata, again.Attributes.Metadata)
				require.Equal(t, []any{first[i].Version, first[i].TTL, first[i].Attributes},
					[]any{again.Version, again.TTL, again.Attributes})
			}
			require.True(t, later == valuesOf(t, c.cl, c.a)[0], "a repeat changes nothing")
		}
		_, err := c.cl.Delete(ctx, c.a, client.Once("delete"))
		require.Equal(t, kverr.IdempotencyMismatch, kverr.CodeOf(err))
	})
}

// The answer of the delete is lost with its primary. Only the client still has the value.
func TestVirtualDeletedValueSurvivesAFailover(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 3, watchable(1, 3))
		cl := v.client()
		mustPut(t, cl, "token", "secret")
		m := (&trapped{virtual: v}).primary(0)
		history, before := m.store, m.store.LastApplied(0)
		ctx := admission.WithMeter(t.Context(), func(int) bool { // runs between the read and the write
			v.fabric.setCut(string(m.id), clientHost, true)
			return true
		})
		var call sync.WaitGroup
		call.Go(func() {
			got, err := cl.GetAndDelete(ctx, []byte("token"))
			assert.NoError(t, err)
			assert.Equal(t, "secret", string(got.Value))
			assert.NotEqual(t, m.id, got.Node)
		})
		await.Until(t, "the delete is applied", func() bool { return history.LastApplied(0) > before })
		v.powerCut(m, rand.New(rand.NewPCG(5, 5)))
		call.Wait()
	})
}

func TestVirtualRepeatedBatchGetsNoLaterValue(t *testing.T) {
	withTraps(t, pipelining, func(t *testing.T, c *trapped) {
		ops := withOnce(c.b,
			client.Op{Kind: client.OpGetAndDelete}, client.Op{Kind: client.OpGetAndTouch},
			client.Op{Value: []byte("1")}, client.Op{Kind: client.OpGetAndDelete}, client.Op{Value: []byte("2")},
		)
		for range 2 {
			results := c.cl.Batch(t.Context(), ops)
			for i, code := range []kverr.Code{kverr.NotFound, kverr.NotFound, 0, 0, 0} {
				require.Equal(t, code, kverr.CodeOf(results[i].Err), i)
			}
			require.Equal(t, "1", string(results[3].Value.Value))
			require.Equal(t, []string{"2"}, valuesOf(t, c.cl, c.b))
		}
	})
}

func TestVirtualValueThatCannotBeReturnedStays(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		stays := func(ctx context.Context, code kverr.Code, options ...client.Option) {
			t.Helper()
			_, err := c.cl.GetAndDelete(ctx, c.a, options...)
			require.Equal(t, code, kverr.CodeOf(err), err)
			_, err = c.cl.Head(t.Context(), c.a)
			require.NoError(t, err)
		}
		hash := client.Attributes{ContentType: "application/vnd.kring.hash"}
		mustPut(t, c.cl, string(c.a), "*0\r\n", client.WithAttributes(hash))
		stays(t.Context(), kverr.Conflict)
		stays(t.Context(), kverr.Conflict, client.Once("a"))
		mustPut(t, c.cl, string(c.a), string(make([]byte, client.MaxReplayedValueBytes+1)))
		stays(t.Context(), kverr.Conflict, client.Once("a"))
		stays(t.Context(), kverr.BadRequest, client.IfVersion(1))
		stays(admission.WithMeter(t.Context(), func(int) bool { return false }), kverr.Busy)
		got, err := c.cl.GetAndDelete(t.Context(), c.a)
		require.NoError(t, err)
		require.Len(t, got.Value, client.MaxReplayedValueBytes+1)
	})
}

func incr(key []byte, delta int64, options ...client.Option) client.Op {
	return client.Op{Kind: client.OpIncr, Key: key, Delta: delta, Options: options}
}

func TestVirtualIncrementsInTransactions(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		ctx, record := t.Context(), keyIn(2, "record")
		run := func(i int) []client.OpResult {
			ops := append(puts(strconv.Itoa(i), record), incr(c.a, 1), incr(c.b, -2))
			results, err := c.cl.Atomic(ctx, ops, onceIfOdd(i)...)
			assert.NoError(t, err)
			return results
		}
		var results [20][]client.OpResult
		concurrently(len(results), func(i int) { results[i] = run(i) })
		callerOf := map[int64]int{}
		for i, r := range results {
			require.Equal(t, -2*r[1].Number, r[2].Number)
			callerOf[r[1].Number] = i
		}
		require.Len(t, callerOf, len(results))
		require.Equal(t, []string{"20", "-40", strconv.Itoa(callerOf[20])}, valuesOf(t, c.cl, c.a, c.b, record))

		mustPut(t, c.cl, string(c.a), "text")
		c.powerCut(c.primary(2), rand.New(rand.NewPCG(1, 1)))
		again := run(7)
		require.True(t, again[1].Replayed)
		require.Equal(t, []int64{results[7][1].Number, results[7][2].Number}, []int64{again[1].Number, again[2].Number})
		_, err := c.cl.Atomic(ctx, append(puts("7", record), incr(c.a, 2), incr(c.b, -2)), onceIfOdd(7)...)
		require.Equal(t, kverr.IdempotencyMismatch, kverr.CodeOf(err))
	})
}

func TestVirtualRefusedIncrementChangesNothing(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		ctx, text := t.Context(), keyIn(otherPartition, "text")
		attributes := client.Attributes{ContentType: "a/b", Expires: time.UnixMilli(time.Now().UnixMilli() + 1e6)}
		stored, err := c.cl.Put(ctx, c.b, []byte("1"), client.WithAttributes(attributes))
		require.NoError(t, err)
		mustPut(t, c.cl, string(text), "one")
		for _, test := range []struct {
			op   client.Op
			want kverr.Code
		}{
			{incr(text, 1), kverr.NotANumber},
			{incr(c.b, math.MaxInt64), kverr.NotANumber},
			{incr(c.b, 1, client.IfVersion(0)), kverr.PreconditionFailed},
			{incr(c.b, 1, client.IfVersion(stored.Version+1)), kverr.PreconditionFailed},
			{incr([]byte("absent"), 1, client.If(client.Condition{IfExists: true})), kverr.PreconditionFailed},
			{client.Op{Kind: client.OpGetAndDelete, Key: c.b}, kverr.BadRequest},
		} {
			_, err := c.cl.Atomic(ctx, append(puts("v", c.a), test.op))
			require.Equal(t, test.want, kverr.CodeOf(err), err)
			require.Equal(t, []string{"-", "1"}, valuesOf(t, c.cl, c.a, c.b))
		}
		ttl := client.TTLIfNew(time.Hour)
		_, err = c.cl.Atomic(ctx, []client.Op{incr(c.a, 1, ttl), incr(c.b, 1, ttl, client.IfVersion(stored.Version))})
		require.NoError(t, err)
		got, err := c.cl.Atomic(ctx, gets(c.a, c.b))
		require.NoError(t, err)
		require.Equal(t, time.Hour, got[0].TTL.Round(time.Minute))
		require.Equal(t, attributes, got[1].Attributes, "an existing key keeps them")
	})
}

// expiringWrites has each call that takes a time of expiry.
func expiringWrites(ctx context.Context, cl *client.Client) map[string]func([]byte, ...client.Option) error {
	batch := func(kind client.OpKind, exists bool) func([]byte, ...client.Option) error {
		return func(key []byte, options ...client.Option) error {
			ops := []client.Op{{Kind: client.OpDelete, Key: key}, {Kind: kind, Key: key, Options: options}}
			if exists {
				ops[0] = client.Op{Key: key, Options: []client.Option{client.TTL(time.Minute)}}
			}
			return cl.Batch(ctx, ops)[1].Err
		}
	}
	return map[string]func([]byte, ...client.Option) error{
		"put": batch(client.OpPut, false), "incr": batch(client.OpIncr, false),
		"touch": batch(client.OpTouch, true), "get and touch": batch(client.OpGetAndTouch, true),
		"transaction": func(key []byte, options ...client.Option) error {
			_, err := cl.Atomic(ctx, []client.Op{incr(key, 1, options...)})
			return err
		},
	}
}

func TestVirtualTimesOfExpiry(t *testing.T) {
	withTraps(t, anyKeys, func(t *testing.T, c *trapped) {
		at := time.UnixMilli(time.Now().Add(time.Hour).UnixMilli())
		for name, write := range expiringWrites(t.Context(), c.cl) {
			key := []byte(name)
			require.Equal(t, kverr.BadRequest, kverr.CodeOf(write(key, client.ExpiresAt(time.Time{}))), name)
			require.Equal(t, kverr.BadRequest, kverr.CodeOf(write(key, client.ExpiresAt(at), client.TTL(1))), name)
			require.NoError(t, write(key, client.ExpiresAt(time.Unix(0, 0))), name)
			_, err := c.cl.Get(t.Context(), key)
			require.ErrorIs(t, err, client.ErrNotFound, name)
			require.NoError(t, write(key, client.ExpiresAt(at)), name)
			got, err := c.cl.Get(t.Context(), key)
			require.NoError(t, err, name)
			require.Equal(t, at, got.Attributes.Expires, name)
		}
	})
}

// Nodes of the last release would drop the answer of a delete, and could not read a log that has one.
func TestWriteOptionsWaitForTheirLevel(t *testing.T) {
	c := newCluster(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1, Level: clusterlevel.WriteOptions - 1})
	cl, ctx, key := c.client(), t.Context(), []byte("k")
	for name, write := range expiringWrites(ctx, cl) {
		err := write([]byte(name), client.ExpiresAt(time.Now().Add(time.Hour)))
		require.Equal(t, name != "put" && name != "transaction", kverr.CodeOf(err) == kverr.UpgradeFirst, name)
	}
	mustPut(t, cl, "k", "1")
	_, err := cl.GetAndDelete(ctx, key, client.Once("a"))
	require.ErrorContains(t, err, "kring level raise")
	_, err = cl.Atomic(ctx, []client.Op{incr(key, 1)}, client.Once("a"))
	require.ErrorContains(t, err, "kring level raise")
	answer := c.request(&kringv1.Request{
		Op: kringv1.Op_OP_DELETE, Key: key, Value: []byte("answer"), RequestId: []byte("01234567"), Attempt: 1,
		IdempotencyKey: []byte("a"), IdempotencyHash: []byte("01234567"),
	})
	require.Equal(t, kverr.UpgradeFirst, answer.Code)
	got, err := cl.GetAndDelete(ctx, key)
	require.NoError(t, err, "without an idempotency key, nodes need nothing new")
	require.Equal(t, "1", string(got.Value))
}
