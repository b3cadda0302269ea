package node

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// TestExpiryKeepsUp: each round deletes hundreds of expired keys of a backlog. There are a hundred rounds a second, so
// they delete tens of thousands of keys a second.
func TestExpiryKeepsUp(t *testing.T) {
	slowtest.Mark(t)
	c := &cluster{t: t, via: loopback{}, disk: func(m *member) (store.Store, error) {
		return store.NewMemory(store.Options{Node: m.id}), nil
	}}
	c.startAll(1, ring.Settings{Partitions: 16, Replicas: 1, MinInSync: 1})
	cl := c.client()
	const keys, writers = 20_000, 64
	expires := client.Attributes{Expires: time.Now().Add(-time.Second)}
	e := c.members[0].node.engine
	e.expiryMu.Lock() // no round starts until all keys are written
	var tasks sync.WaitGroup
	for w := range writers {
		tasks.Go(func() {
			for i := w; i < keys; i += writers {
				if _, err := cl.Put(t.Context(), fmt.Append(nil, i), []byte("v"), client.WithAttributes(expires)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	tasks.Wait()
	require.EqualValues(t, keys, c.keys())
	before := e.expiryRounds
	e.expiryMu.Unlock()
	await.Until(t, "what expired is on no disk", func() bool { return c.keys() == 0 })
	e.expiryMu.Lock()
	defer e.expiryMu.Unlock()
	require.Less(t, e.expiryRounds-before, keys/200, "rounds in which something was found")
}

// TestVirtualExpiryAfterARestart: a restarted node must search all its partitions for expired keys. That must not delay
// the expiry of a key by seconds.
func TestVirtualExpiryAfterARestart(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 1, ring.Settings{Partitions: 1024, Replicas: 1, MinInSync: 1})
		v.healthy()
		cl := v.client()
		const ttl = 3 * time.Second
		expires := time.Now().Add(ttl)
		mustPut(t, cl, "late", "value", client.TTL(ttl))
		v.stop(v.members[0])
		v.start(v.members[0])
		v.healthy()
		require.EqualValues(t, 1, v.keys())
		v.pass(time.Until(expires) + 1500*time.Millisecond)
		require.Zero(t, v.keys())
	})
}

// TestVirtualExpiryBehindRenewals: the stale records of other keys come just before the key in the index, and among many partitions.
func TestVirtualExpiryBehindRenewals(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 1, ring.Settings{Partitions: 4096, Replicas: 1, MinInSync: 1})
		v.healthy()
		cl := v.client()
		const sessions = 8000
		expires := time.Now().Add(5 * time.Second)
		for _, at := range []time.Time{expires.Add(-time.Millisecond), expires.Add(time.Hour)} {
			var ops []client.Op
			for i := range sessions {
				ops = append(ops, client.Op{Key: fmt.Append(nil, "{t}", i), Options: []client.Option{client.WithAttributes(client.Attributes{Expires: at})}})
			}
			_, err := cl.Atomic(t.Context(), ops)
			require.NoError(t, err)
			_, err = cl.CountKeys(t.Context(), client.Range{Prefix: []byte("{t}")}) // the records go to Pebble
			require.NoError(t, err)
		}
		mustPut(t, cl, "{t}lock", "v", client.WithAttributes(client.Attributes{Expires: expires}))
		v.pass(time.Until(expires) + time.Second)
		n, err := cl.CountKeys(t.Context(), client.Range{Prefix: []byte("{t}")})
		require.NoError(t, err)
		require.EqualValues(t, sessions, n)

		registry := prometheus.NewRegistry()
		require.NoError(t, registry.Register(v.members[0].node.engine.expiryDelay))
		families, err := registry.Gather()
		require.NoError(t, err)
		delay := families[0].GetMetric()[0].GetHistogram()
		require.EqualValues(t, 1, delay.GetSampleCount())
		require.Less(t, delay.GetSampleSum(), 1.0)
	})
}

// TestListingsOmitExpiredKeys lists keys that no round of expiry has removed yet.
func TestListingsOmitExpiredKeys(t *testing.T) {
	c := &cluster{t: t, via: loopback{}}
	c.startAll(1, ring.Settings{Partitions: 4, Replicas: 1, MinInSync: 1})
	cl, e := c.client(), c.members[0].node.engine
	e.expiryMu.Lock()
	defer e.expiryMu.Unlock()
	past, future := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	for key, at := range map[string]time.Time{
		"a": past, "b": future, "gone/a": past, "mixed/a": past, "mixed/b": future,
	} {
		mustPut(t, cl, key, "v", client.WithAttributes(client.Attributes{Expires: at}))
	}
	require.EqualValues(t, 5, c.keys())
	for _, test := range []struct {
		client.Range
		want []string
	}{
		{client.Range{Values: true}, []string{"b", "mixed/b"}},
		{client.Range{Limit: 1}, []string{"b"}},
		{client.Range{Separator: []byte("/")}, []string{"b", "mixed/"}},
	} {
		got, err := list(t.Context(), cl, test.Range)
		require.NoError(t, err)
		require.Equal(t, test.want, got)
	}
	count, err := cl.CountKeys(t.Context(), client.Range{})
	require.NoError(t, err)
	require.EqualValues(t, 2, count)

	present := 0
	for change, err := range cl.Watch(t.Context(), client.Range{}, client.WatchOptions{Initial: true}) {
		require.NoError(t, err)
		if change.Kind == client.ChangeSynced {
			break
		}
		if change.Kind == client.ChangePut {
			present++
		}
	}
	require.Equal(t, 2, present)
}

// TestVirtualLogsWithoutExpiries: keys that expire without a break would otherwise leave an export no moment.
func TestVirtualLogsWithoutExpiries(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
		v.healthy()
		cl := v.client()
		mustPut(t, cl, "deleted", "value")
		put, err := cl.Put(t.Context(), []byte("expired"), nil, client.TTL(time.Second))
		require.NoError(t, err)
		v.pass(2 * time.Second)
		deleted, err := cl.Delete(t.Context(), []byte("deleted"))
		require.NoError(t, err)
		b, err := cl.Backups()
		require.NoError(t, err)
		for without, want := range map[bool]int{false: 2, true: 1} {
			r := &kringv1.LogRange{Since: put.Version, MarkSeq: put.Version, Until: deleted.Version}
			r.WithoutExpiries = without
			resp, err := b.ReadLogs(t.Context(), &kringv1.ReadLogsRequest{
				ClusterId: cl.Table().Settings.ClusterID, Ranges: []*kringv1.LogRange{r},
			})
			require.NoError(t, err)
			var changes kringv1.BackupRecords
			require.NoError(t, changes.UnmarshalVTUnsafe(resp.GetPages()[0].GetRecords()))
			require.Len(t, changes.GetRecords(), want)
			require.Equal(t, "deleted", string(changes.GetRecords()[0].GetKey()))
		}
	})
}

func TestVirtualWatchBeginsWithoutExpiredKeys(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
		v.healthy()
		cl := v.client()
		mustPut(t, cl, "live", "value", client.TTL(time.Hour))
		for _, skipsRenewals := range []bool{false, true} {
			mustPut(t, cl, "expired", "value", client.TTL(time.Second))
			require.NoError(t, v.members[0].node.fence.Pause(2, []byte("expired"), time.Hour)) // no sweep finds the key
			v.pass(2 * time.Second)
			var keys []string
			options := client.WatchOptions{Initial: true, SkipRenewals: skipsRenewals}
			for change, err := range cl.Watch(t.Context(), client.Range{}, options) {
				require.NoError(t, err)
				if change.Kind == client.ChangeSynced {
					break
				}
				if change.Kind == client.ChangePut {
					keys = append(keys, string(change.Key))
				}
			}
			require.Equal(t, []string{"live"}, keys, "skips renewals: %t", skipsRenewals)
			require.NoError(t, v.members[0].node.fence.Pause(2, nil, 0))
		}
	})
}
