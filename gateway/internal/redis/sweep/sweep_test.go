package sweep

import (
	"context"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/ownkeys"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// cluster has trees whose anchors are in keys. Each call takes a millisecond of virtual time, and a write takes five.
type cluster struct {
	Cluster
	mu               sync.Mutex
	keys             map[string][]byte
	pages            map[string]int // keyed by their prefix
	fence, afterScan ring.Fence
	calls, writes    int
	running, most    int
}

func newCluster() *cluster { return &cluster{keys: map[string][]byte{}, pages: map[string]int{}} }

// add adds trees without a head. A lease keeps them alive.
func (c *cluster) add(count, pages int, lease time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range count {
		name := tree.NewName("k")
		c.keys[name.AnchorKey()] = tree.Anchor{Key: "k", ProtectedUntil: time.Now().Add(lease).UnixMilli()}.Encode()
		c.pages[name.PagePrefix()] = pages
	}
}

func (c *cluster) trees() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(len(c.keys), len(c.pages))
}

func pass(d time.Duration) { time.Sleep(d) } //nolint:forbidigo // virtual time

// call returns with the lock.
func (c *cluster) call(writes int) (unlock func()) {
	c.mu.Lock()
	c.calls, c.writes, c.running, c.most = c.calls+1, c.writes+writes, c.running+1, max(c.most, c.running+1)
	c.mu.Unlock()
	pass(time.Duration(1+4*writes) * time.Millisecond)
	c.mu.Lock()
	c.running--
	return c.mu.Unlock
}

func (*cluster) Table() *ring.Table { return new(ring.Table) }

func (c *cluster) Fence() ring.Fence {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fence
}

func (c *cluster) Scan(_ context.Context, r client.Range) iter.Seq2[client.Item, error] {
	defer c.call(0)()
	c.fence = c.afterScan
	items := slices.Repeat([]client.Item{{Key: r.Prefix}}, min(c.pages[string(r.Prefix)], r.Limit))
	if string(r.Prefix) == ownkeys.AnchorsPrefix {
		for _, key := range slices.Sorted(maps.Keys(c.keys)) {
			items = append(items, client.Item{Key: []byte(key), Value: c.keys[key]})
		}
	}
	return func(yield func(client.Item, error) bool) {
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

func (c *cluster) Get(_ context.Context, key []byte, _ ...client.Option) (client.Value, error) {
	defer c.call(0)()
	if value, ok := c.keys[string(key)]; ok {
		return client.Value{Value: value}, nil
	}
	return client.Value{}, client.ErrNotFound
}

func (c *cluster) Put(_ context.Context, key, value []byte, _ ...client.Option) (client.Result, error) {
	defer c.call(1)()
	c.keys[string(key)] = value
	return client.Result{}, nil
}

func (c *cluster) Delete(_ context.Context, key []byte, _ ...client.Option) (client.Result, error) {
	defer c.call(1)()
	delete(c.keys, string(key))
	return client.Result{}, nil
}

func (c *cluster) DeletePrefix(_ context.Context, prefix []byte, _ func(uint64) error) (uint64, error) {
	defer c.call(1)()
	defer delete(c.pages, string(prefix))
	return uint64(c.pages[string(prefix)]), nil
}

func (c *cluster) Atomic(_ context.Context, ops []client.Op, _ ...client.Option) ([]client.OpResult, error) {
	defer c.call(1)()
	if _, ok := c.keys[string(ops[0].Key)]; !ok {
		return nil, client.ErrPreconditionFailed
	}
	delete(c.keys, string(ops[0].Key))
	if prefix := string(ops[1].Key); c.pages[prefix] == len(ops)-1 {
		delete(c.pages, prefix)
	}
	return nil, nil
}

// sweep runs a sweeper until the test ends, and returns its count of pages.
func (c *cluster) sweep(t *testing.T) *atomic.Int64 {
	var pages atomic.Int64
	var running sync.WaitGroup
	s := New(c, func(n float64) { pages.Add(int64(n)) })
	running.Go(func() { s.Run(t.Context(), DefaultInterval, slog.New(slog.DiscardHandler)) })
	t.Cleanup(running.Wait)
	return &pages
}

// In a standby, the renewal of the head may still be in transfer.
func TestStandbyKeepsThePagesOfAnExpiredHead(t *testing.T) {
	standby := ring.Fence{Mode: ring.FenceStandby}
	for i, fences := range [][2]ring.Fence{{}, {0: standby}, {1: standby}} {
		c := newCluster()
		c.fence, c.afterScan = fences[0], fences[1]
		c.add(1, 2, 0)
		_, err := New(c, func(float64) {}).Sweep(t.Context(), "")
		require.NoError(t, err)
		require.Equal(t, i == 0, c.writes > 0)
	}
}

func TestCostOfExpiringCollections(t *testing.T) {
	slowtest.Mark(t)
	const rate, seconds = 200, 50
	for _, pages := range []int{maxSmallTreePages, maxSmallTreePages + 1} {
		for _, live := range []int{200, 2000} {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster()
				c.add(live, pages, time.Hour)
				swept := c.sweep(t)
				for range seconds {
					c.add(rate, pages, 0)
					pass(time.Second)
				}
				require.Less(t, c.trees()-live, 10*rate, "the sweeper keeps up")
				pass(2 * DefaultInterval)
				require.Equal(t, live, c.trees())
				require.EqualValues(t, rate*seconds*pages, swept.Load())
				require.Less(t, c.calls, 7*rate*seconds)
				require.LessOrEqual(t, c.most, maxWorkers+1)
			})
		}
	}
}

func TestGatewaysDivideTheSweeping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const trees = 3000
		c := newCluster()
		c.add(trees, 1, 0)
		gateways := []*atomic.Int64{c.sweep(t), c.sweep(t), c.sweep(t)}
		pass(DefaultInterval * 3 / 2)
		require.Zero(t, c.trees())
		require.Less(t, c.writes, trees*5/4)
		for _, swept := range gateways {
			require.Greater(t, swept.Load(), int64(trees/5))
		}
	})
}

func TestSearchesRestUnlessTheyFreeMuch(t *testing.T) {
	require.Equal(t, DefaultInterval, Stats{Live: 10, Dead: 10}.nextDelay(DefaultInterval, time.Millisecond))
	require.Equal(t, maxDelayFactor*time.Minute, Stats{Live: 1e6, Dead: 100}.nextDelay(DefaultInterval, time.Minute))
	require.Equal(t, maxDelayFactor*time.Minute, Stats{Dead: 1e6, Failed: 1e6}.nextDelay(DefaultInterval, time.Minute))
	require.Equal(t, DefaultInterval/backlogIntervalDivisor, Stats{Live: 1e6, Dead: 1e6}.nextDelay(DefaultInterval, time.Minute))
}
