package node

import (
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/internal/entry"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

var touchable = ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 2}

func TestTouch(t *testing.T) {
	c := newCluster(t, 3, touchable)
	cl, ctx, key := c.client(), t.Context(), []byte("session")
	_, err := cl.Touch(ctx, key, time.Hour, client.IfVersion(7))
	require.ErrorIs(t, err, client.ErrNotFound)

	attributes := client.Attributes{ContentType: "text/plain", Metadata: map[string]string{"a": "b"}}
	put, err := cl.Put(ctx, key, []byte("value"), client.TTL(time.Hour), client.WithAttributes(attributes))
	require.NoError(t, err)
	touched, err := cl.Touch(ctx, key, 9*time.Hour, client.IfVersion(put.Version), client.Once("u"))
	require.NoError(t, err)
	again, err := cl.Touch(ctx, key, 9*time.Hour, client.IfVersion(put.Version), client.Once("u"))
	require.NoError(t, err)
	require.Equal(t, touched.Version, again.Version)
	_, err = cl.Touch(ctx, key, time.Hour, client.IfVersion(put.Version))
	require.ErrorIs(t, err, client.ErrPreconditionFailed)
	got, err := cl.Get(ctx, key)
	require.NoError(t, err)
	require.Greater(t, got.TTL, 8*time.Hour)

	// Every log has an ordinary put with the value.
	for _, m := range c.members {
		logged, err := m.store.Entries(touched.Partition, touched.Version, touched.Version, 1<<20)
		require.NoError(t, err)
		var e entry.Entry
		require.NoError(t, entry.Decode(logged[0], &e))
		require.Equal(t, entry.OpPut, e.Op)
		require.Equal(t, "value", string(e.Value))
		require.EqualValues(t, got.Attributes.Expires.UnixMilli(), e.Attributes.ExpiresMillis)
	}

	require.NoError(t, cl.Batch(ctx, []client.Op{{Kind: client.OpTouch, Key: key}})[0].Err)
	got, err = cl.Get(ctx, key)
	require.NoError(t, err)
	require.Equal(t, attributes, got.Attributes, "without an expiry")

	_, err = cl.Touch(ctx, key, time.Millisecond)
	require.NoError(t, err)
	await.Until(t, "the key is on no disk", func() bool { return c.keys() == 0 })

	_, err = cl.Put(ctx, key, nil, client.WithAttributes(client.Attributes{Expires: time.Now().Add(-time.Hour)}))
	require.NoError(t, err)
	_, err = cl.Touch(ctx, key, time.Hour)
	require.ErrorIs(t, err, client.ErrNotFound, "an expired key does not return")

	full := client.Attributes{ContentType: strings.Repeat("t", entry.MaxAttributeBytes-2)}
	_, err = cl.Put(ctx, key, nil, client.WithAttributes(full))
	require.NoError(t, err)
	_, err = cl.Touch(ctx, key, time.Hour)
	require.ErrorContains(t, err, "no room for an expiry")
}

// TestTouchLosesNoIncrement fails if a touch logs a value that is not the newest.
func TestTouchLosesNoIncrement(t *testing.T) {
	cl, ctx, key := newCluster(t, 3, touchable).client(), t.Context(), []byte("n")
	for _, ttl := range []time.Duration{time.Hour, 9 * time.Hour} {
		_, _, err := cl.Incr(ctx, key, 0, client.TTLIfNew(ttl))
		require.NoError(t, err)
		got, err := cl.Head(ctx, key)
		require.NoError(t, err)
		require.InDelta(t, 1, got.TTL.Hours(), 0.5, "only a new key gets the TTL")
	}
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for range 20 {
				_, _, released := cl.Incr(ctx, []byte("counter"), 1, client.TTL(time.Hour))
				require.NoError(t, released, "Incr has always ignored TTL")
				_, _, added := cl.Incr(ctx, key, 1)
				_, touched := cl.Touch(ctx, key, time.Hour)
				if err := errors.Join(added, touched); err != nil {
					t.Error(err)
				}
			}
		})
	}
	callers.Wait()
	got, err := cl.Get(ctx, key)
	require.NoError(t, err)
	require.Equal(t, "160", string(got.Value))
}

func TestTouchedValuesCountAsInFlight(t *testing.T) {
	c := newCluster(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
	_, err := c.client().Put(t.Context(), []byte("k"), make([]byte, 1000))
	require.NoError(t, err)
	n := c.members[0].node
	others := int64(n.cfg.MaxInFlightBytes - 500)
	n.inFlight.Add(1)
	n.inFlightBytes.Add(others)
	answer := c.request(&kringv1.Request{Op: kringv1.Op_OP_TOUCH, Key: []byte("k"), RequestId: []byte("01234567"), Attempt: 1})
	n.inFlight.Add(-1)
	require.Zero(t, n.inFlightBytes.Add(-others))
	require.Equal(t, kverr.Busy, answer.Code)
}

// TestVirtualTouches touches a key while its primary loses power. The touch must be applied exactly once, keep the value,
// and reach a watch as one put. In the end, the next primary must expire the key at the touched time.
func TestVirtualTouches(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(5, 5))
		v := newVirtual(t, 3, watchable(1, 3))
		cl, key := v.client(), []byte("session")
		mustPut(t, cl, "session", "value", client.TTL(time.Hour))
		w := startWatch(t, cl, client.Range{Values: true}, client.WatchOptions{}).expect("synced")
		for _, ttl := range []time.Duration{9 * time.Hour, 0, 20 * time.Second} {
			v.healthy()
			caller := v.client() // the client of an earlier round may still reach the primary through a relay
			found, err := caller.Head(t.Context(), key)
			require.NoError(t, err)
			m := v.members[slices.IndexFunc(v.members, func(m *member) bool { return m.id == found.Node })]
			history := m.store
			before := history.LastApplied(0)
			v.fabric.setCut(string(m.id), clientHost, true) // the answer is lost, so the client asks the next primary
			var touched client.Result
			var call sync.WaitGroup
			call.Go(func() { touched, err = caller.Touch(t.Context(), key, ttl) })
			await.Until(t, "the touch is applied", func() bool { return history.LastApplied(0) > before })
			v.powerCut(m, rng)
			call.Wait()
			require.NoError(t, err)
			require.NotEqual(t, m.id, touched.Node)

			got, err := cl.Get(t.Context(), key)
			require.NoError(t, err)
			require.Equal(t, touched.Version, got.Version)
			require.Equal(t, ttl == 0, got.Attributes.Expires.IsZero())
			require.InDelta(t, ttl.Seconds(), got.TTL.Seconds(), 15)
			require.Equal(t, "put session=value", w.next())
			require.Equal(t, got.Version, w.last.Version)
			require.Equal(t, got.Attributes, w.last.Attributes)
			v.fabric.setCut(string(m.id), clientHost, false)
			v.start(m)
		}
		w.expect("delete session expired")
	})
}

func TestVirtualRenewalsInATransaction(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 3, ring.Settings{Partitions: 8, Replicas: 3, MinInSync: 2})
		v.healthy()
		cl, ctx := v.client(), t.Context()
		var ops []client.Op
		for tag := range strings.FieldsSeq("{a} {b} {c} {d} {e} {f}") {
			ops = append(ops, client.Op{Key: []byte(tag + "renewed"), Options: []client.Option{client.Renewal()}},
				client.Op{Key: []byte(tag + "written")})
		}
		first := map[string]string{} // event of each tag
		for change, err := range cl.Watch(ctx, client.Range{}, client.WatchOptions{SkipRenewals: true}) {
			require.NoError(t, err)
			if change.Kind == client.ChangeSynced {
				_, err := cl.Atomic(ctx, ops)
				require.NoError(t, err)
			}
			if tag, name, ok := strings.Cut(string(change.Key), "}"); ok && first[tag] == "" {
				require.Equal(t, "written", name)
				first[tag] = name
			}
			if len(first) == len(ops)/2 {
				break
			}
		}
	})
}
