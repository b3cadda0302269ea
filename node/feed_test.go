package node

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// pulled is a watch that a test reads event by event.
type pulled struct {
	t    *testing.T
	pull func() (client.Change, error, bool)
	stop func()
	at   client.Position
	last client.Change // the last change that next has returned
}

func startWatch(t *testing.T, cl *client.Client, r client.Range, o client.WatchOptions) *pulled {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	w := &pulled{t: t}
	w.pull, w.stop = iter.Pull2(cl.Watch(ctx, r, o))
	t.Cleanup(w.stop)
	return w
}

// next returns the next event but positions, such as "put a=1".
func (w *pulled) next() string {
	w.t.Helper()
	for {
		c, err, _ := w.pull()
		require.NoError(w.t, err)
		w.last = c
		if c.Position != "" {
			w.at = c.Position
		}
		text := strings.TrimSpace(c.Kind.String() + " " + string(c.Key))
		switch {
		case c.Expired:
			return text + " expired"
		case c.Value != nil:
			return text + "=" + strings.TrimSpace(string(c.Value))
		case c.Kind != client.ChangePosition:
			return text
		}
	}
}

func (w *pulled) expect(events ...string) *pulled {
	w.t.Helper()
	for _, want := range events {
		require.Equal(w.t, want, w.next())
	}
	return w
}

func mustPut(t *testing.T, cl *client.Client, key, value string, options ...client.Option) uint64 {
	t.Helper()
	r, err := cl.Put(t.Context(), []byte(key), []byte(value), options...)
	require.NoError(t, err)
	return r.Version
}

func watchable(partitions uint32, replicas int) ring.Settings {
	return ring.Settings{Partitions: partitions, Replicas: uint32(replicas), MinInSync: uint32(min(replicas, 2))}
}

func TestWatch(t *testing.T) {
	cl := newCluster(t, 3, watchable(16, 3)).client()
	users := client.Range{Prefix: []byte("u/"), Values: true}
	mustPut(t, cl, "u/1", "before")
	all := startWatch(t, cl, users, client.WatchOptions{Initial: true}).expect("put u/1=before", "synced")
	one := startWatch(t, cl, client.OneKey([]byte("u/1")), client.WatchOptions{}).expect("synced")
	mustPut(t, cl, "other", "x")
	mustPut(t, cl, "u/10", "", client.TTL(time.Millisecond))
	all.expect("put u/10=", "delete u/10 expired")
	mustPut(t, cl, "u/1", "after")
	_, err := cl.Delete(t.Context(), []byte("u/1"))
	require.NoError(t, err)
	all.expect("put u/1=after", "delete u/1")
	one.expect("put u/1", "delete u/1")

	before := startWatch(t, cl, users, client.WatchOptions{}).expect("synced").at
	_, err = cl.Atomic(t.Context(), []client.Op{
		{Kind: client.OpPut, Key: []byte("u/{t}a"), Value: []byte("1")}, {Kind: client.OpPut, Key: []byte("v/{t}")},
		{Kind: client.OpDelete, Key: []byte("u/{t}b")},
	})
	require.NoError(t, err)
	all.expect("put u/{t}a=1", "delete u/{t}b")
	startWatch(t, cl, users, client.WatchOptions{Since: before}).expect("put u/{t}a=1", "delete u/{t}b", "synced")
	for _, invalid := range []client.Position{before[1:], before + "A", one.at, client.NoPosition} {
		startWatch(t, cl, users, client.WatchOptions{Since: invalid}).expect("reset", "put u/{t}a=1", "synced")
	}
}

// TestWatchBetweenStartAndEnd: nodes send the whole prefix. A gateway relies on the client to drop keys that a token may not
// read.
func TestWatchBetweenStartAndEnd(t *testing.T) {
	cl := newCluster(t, 1, watchable(1, 1)).client()
	write := func() {
		for _, key := range []string{"a", "c", "b"} {
			mustPut(t, cl, key, "")
		}
	}
	write()
	r := client.Range{Start: []byte("b"), End: []byte("c")}
	w := startWatch(t, cl, r, client.WatchOptions{Initial: true}).expect("put b", "synced")
	before := w.at
	write()
	w.expect("put b")
	startWatch(t, cl, r, client.WatchOptions{Since: before}).expect("put b", "synced")
}

// TestWatchAtTheEdgeOfTheHistory resumes one before, at and one after the oldest entry of any replica.
func TestWatchAtTheEdgeOfTheHistory(t *testing.T) {
	c := &cluster{t: t, via: loopback{}}
	c.disk = func(m *member) (store.Store, error) {
		history := map[ring.NodeID]int64{"n1": 32 << 10, "n2": 96 << 10}[m.id]
		return store.New(m.dir, store.Options{Node: m.id, SegmentBytes: 16 << 10, RetainFor: 1, RetainBytes: 1, RetainMoreBytes: 1, HistoryBytes: history})
	}
	c.startAll(2, watchable(1, 2))
	cl, r := c.client(), client.Range{Values: true}
	c.healthy()
	c.coordinator.decide(t, 0, func(p *ring.Partition) { p.Primary = c.members[0].node.self() })
	await.Until(t, "n1 is the primary", func() bool { return cl.Table().Partitions[0].Primary.Node == "n1" })
	positions, events, last := map[uint64]client.Position{}, map[uint64]string{}, uint64(0)
	for i := range 40 {
		last = mustPut(t, cl, "k", fmt.Sprintf("%4000d", i))
		w := startWatch(t, cl, r, client.WatchOptions{}).expect("synced")
		positions[last], events[last] = w.at, fmt.Sprint("put k=", i)
		w.stop()
	}
	var edges [2]uint64
	for i, m := range c.members {
		history := m.store
		await.Until(t, "all is applied", func() bool { return history.LastApplied(0) >= last })
		require.NoError(t, m.store.Flush())
		for ; ; edges[i]++ {
			if _, err := history.History(0, edges[i], math.MaxUint64, 1); err == nil {
				break
			}
		}
	}
	require.Less(t, edges[1]+1, edges[0], "the follower reaches further back")
	startWatch(t, cl, r, client.WatchOptions{Since: positions[edges[1]-1]}).expect("reset", events[last], "synced")
	for _, seq := range []uint64{edges[1], edges[1] + 1, edges[0] - 1, edges[0], edges[0] + 1, last} {
		w := startWatch(t, cl, r, client.WatchOptions{Since: positions[seq]})
		for seq++; seq <= last; seq++ {
			w.expect(events[seq])
		}
		w.expect("synced")
	}
	require.EqualValues(t, 1, cl.WatchStats().Resets)
}

// TestSlowWatch lets a watch read nothing while ten times its queue is written.
func TestSlowWatch(t *testing.T) {
	slowtest.Mark(t)
	cl := newCluster(t, 1, watchable(4, 1)).client()
	r := client.Range{Values: true}
	slow, fast := startWatch(t, cl, r, client.WatchOptions{Initial: true}).expect("synced"), startWatch(t, cl, r, client.WatchOptions{}).expect("synced")
	for i := range 50 {
		mustPut(t, cl, "k", fmt.Sprintf("%200000d", i))
		fast.expect(fmt.Sprint("put k=", i))
	}
	require.Less(t, cl.WatchStats().QueuedBytes, 2<<20)
	for i := range 50 {
		slow.expect(fmt.Sprint("put k=", i))
	}
	slow.stop()
	fast.stop()
	require.Zero(t, cl.WatchStats().QueuedBytes)
}

// TestWatchStateUnderWrites changes keys while the present state is half sent.
func TestWatchStateUnderWrites(t *testing.T) { bubble.Run(t, watchStateUnderWrites) }

func watchStateUnderWrites(t *testing.T) {
	cl := newVirtual(t, 1, watchable(1, 1)).client()
	for i := 10; i < 50; i++ {
		mustPut(t, cl, strconv.Itoa(i), "old")
	}
	w := startWatch(t, cl, client.Range{Values: true}, client.WatchOptions{Initial: true}).expect("put 10=old")
	mustPut(t, cl, "10", "new")
	mustPut(t, cl, "49", "new")
	mustPut(t, cl, "49", "newer")
	for i := 11; i < 49; i++ {
		w.expect(fmt.Sprintf("put %d=old", i))
	}
	w.expect("put 10=new", "put 49=new", "put 49=newer")
	require.True(t, w.at.Partial())
	w.expect("synced")
}

// TestVirtualWatches counts keys up through power cuts and cut links. A new watch begins before each fault. Every watch
// must see every number.
func TestVirtualWatches(t *testing.T) {
	slowtest.Mark(t)
	bubble.Run(t, func(t *testing.T) {
		rng := rand.New(rand.NewPCG(4, 4))
		v := newVirtual(t, 3, watchable(4, 3))
		cl := v.client()
		writing, stopWriting := context.WithCancel(t.Context())
		watching, stopWatching := context.WithCancel(t.Context())
		var writer, watchers sync.WaitGroup
		defer watchers.Wait()
		defer stopWatching()
		writer.Go(func() {
			for i := 0; writing.Err() == nil; i++ {
				_, _, _ = cl.Incr(t.Context(), []byte{'a' + byte(i%8)}, 1) // whether it counts or not, the watches must agree
				v.pass(20 * time.Millisecond)
			}
		})
		var mu sync.Mutex
		var views []map[string]string
		for range 8 {
			view := map[string]string{}
			views = append(views, view)
			watchers.Go(func() {
				for c, err := range cl.Watch(watching, client.Range{Values: true}, client.WatchOptions{Initial: true}) {
					mu.Lock()
					before, unknown := strconv.Atoi(view[string(c.Key)])
					if err != nil && watching.Err() == nil || c.Kind == client.ChangeReset || unknown == nil && string(c.Value) != strconv.Itoa(before+1) {
						t.Errorf("%v %s=%s after %d, %v", c.Kind, c.Key, c.Value, before, err)
					}
					if c.Kind == client.ChangePut {
						view[string(c.Key)] = string(c.Value)
					}
					mu.Unlock()
				}
			})
			v.healthy()
			v.fault(rng)
		}
		v.healthy()
		stopWriting()
		writer.Wait()
		listed := map[string]string{}
		for item, err := range cl.Scan(t.Context(), client.Range{Values: true}) {
			require.NoError(t, err)
			listed[string(item.Key)] = string(item.Value)
		}
		require.Len(t, listed, 8)
		for _, view := range views {
			await.Until(t, "a watch has the state of the listing", func() bool {
				mu.Lock()
				defer mu.Unlock()
				return maps.Equal(view, listed)
			})
		}
	})
}

// TestVirtualWriteAfterExpiry replaces keys at moments around the search that would find them expired.
func TestVirtualWriteAfterExpiry(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 1, watchable(1, 1))
		cl := v.client()
		w := startWatch(t, cl, client.Range{}, client.WatchOptions{}).expect("synced")
		for i := range 30 {
			mustPut(t, cl, "k", "", client.TTL(time.Millisecond))
			v.pass(time.Duration(2+i*i) * time.Millisecond)
			kind := []client.OpKind{client.OpPut, client.OpPut, client.OpDelete}[i%3]
			if i%3 == 0 {
				mustPut(t, cl, "k", "")
			} else {
				_, err := cl.Atomic(t.Context(), []client.Op{{Kind: kind, Key: []byte("k")}})
				require.NoError(t, err)
			}
			w.expect("put k", "delete k expired", map[client.OpKind]string{client.OpPut: "put k", client.OpDelete: "delete k"}[kind])
		}
	})
}
