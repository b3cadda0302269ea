package bench_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
)

// TestWaitForAConnectionIsNoServiceTime gives eight workers one connection. Their service times cannot overlap then.
func TestWaitForAConnectionIsNoServiceTime(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-time.After(2 * time.Millisecond) }))
	defer server.Close()
	r := run(t.Context(), t, bench.Config{
		Target: openREST(t, bench.RESTConfig{Connections: 1, Timeout: time.Minute}, server.URL), Pace: bench.Pace{Workers: 8}, Operations: 80,
	})
	assert.Less(t, r.Kinds["put"].Service.Mean*80/1e6, 2*r.Elapsed)
	assert.Equal(t, 1, r.Settings.Connections)
	assert.Contains(t, r.Verdict(), "the load generator was the bottleneck")
	assert.Contains(t, strings.Join(r.Generator.Notes, "\n"), "raise --connections")
}

// TestRequestWithoutAConnectionIsUnsent interrupts a run whose only connection hangs.
func TestRequestWithoutAConnectionIsUnsent(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var arrived atomic.Bool
	url, _ := rawServer(t, func(int64, net.Conn) { arrived.Store(true) })
	r := run(ctx, t, bench.Config{
		Target: openREST(t, bench.RESTConfig{Connections: 1, Timeout: time.Minute}, url), Pace: bench.Pace{Workers: 4},
		OnSecond: func(s bench.Second) {
			if s.Outstanding == 4 && arrived.Load() {
				interrupt()
			}
		},
	})
	assert.Equal(t, []uint64{4, 1, 3}, []uint64{r.Account.Due, r.Account.Waiting, r.Account.Unsent})
}

// TestLastUsedConnectionIsNext checks that the connections which a stall has opened are not used in turn afterwards.
func TestLastUsedConnectionIsNext(t *testing.T) {
	const stalled = 4
	var stall, callers sync.WaitGroup
	var requests atomic.Int64
	later := make(chan string, stalled)
	stall.Add(stalled)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if requests.Add(1) > stalled {
			later <- r.RemoteAddr
			return
		}
		stall.Done()
		stall.Wait()
	}))
	defer server.Close()
	target := openREST(t, bench.RESTConfig{Timeout: time.Minute}, server.URL)
	get := func() {
		_, err := target.Get(t.Context(), []byte("key"), nil)
		assert.NoError(t, err)
	}
	for range stalled {
		callers.Go(get)
	}
	callers.Wait()
	get()
	get()
	assert.Equal(t, <-later, <-later)
}

func TestSweepHoldsRatesOverALongLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, err := bench.Sweep{Growth: 4, Refine: -1, Config: bench.Config{
			Target: newSlow(always(400 * time.Millisecond)), Workload: newMix(t, "put"), Pace: bench.Pace{Rate: 10, Workers: 32}, Duration: 2 * time.Second,
		}}.Run(t.Context())
		require.NoError(t, err)
		assert.Equal(t, "40/s held; the target may hold more, but the load generator could not send 160/s", r.Verdict)
		assert.Contains(t, strings.Join(r.Notes, "\n"), "--outstanding allows 32")
	})
}

// TestOutageThroughAWholeRunHoldsNothing checks that answers which all come after the end are not taken for those of a long link.
func TestOutageThroughAWholeRunHoldsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		target := newSlow(func(since time.Duration) time.Duration { return 3500*time.Millisecond - since })
		r := run(t.Context(), t, bench.Config{Target: target, Pace: bench.Pace{Rate: 100}, Duration: 3 * time.Second})
		assert.EqualValues(t, 300, r.Account.Behind)
		assert.Zero(t, r.Throughput)
	})
}

func TestEachRunHasKeysOfItsOwn(t *testing.T) {
	keysOf := func(target bench.Target, mix *bench.Mix, kind bench.Kind) (keys []string) {
		r := run(t.Context(), t, bench.Config{Target: target, Workload: mix, Pace: bench.Pace{Workers: 1}, Operations: 400, Observe: func(o bench.Observation) {
			if o.Kind == kind {
				keys = append(keys, string(o.Key))
			}
		}})
		require.Zero(t, r.Failed, "%v", r.Errors)
		return keys
	}
	target, mix := bench.NewMemory(), newMix(t, "put")
	first := keysOf(target, mix, bench.OpPut)
	assert.NotEqual(t, first, keysOf(target, mix, bench.OpPut), "a repeat")
	assert.Equal(t, first, keysOf(target, newMix(t, "put"), bench.OpPut), "the same seed")

	_, err := bench.Load(t.Context(), bench.LoadConfig{Target: target, Keys: mix.Keys, Sizes: mix.Sizes})
	require.NoError(t, err)
	first = keysOf(target, newMix(t, "d"), bench.OpInsert)
	_, err = target.Delete(t.Context(), []byte(first[3])) // as a failed insert
	require.NoError(t, err)
	mix = newMix(t, "d")
	second := keysOf(target, mix, bench.OpInsert)
	assert.Greater(t, second[0], first[len(first)-1])
	assert.EqualValues(t, int(mix.Keys.Count)+len(first)+len(second), mix.Range().Count)
	own := mix.OwnRanges()
	require.Len(t, own, 2, "the inserts of the first run lie between")
	assert.Equal(t, mix.Keys.Count, own[0].Count)
	assert.Equal(t, second[0]+" to "+second[len(second)-1], own[1].String())
}
