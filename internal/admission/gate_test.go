package admission

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// cluster is a model on virtual time: one queue with a capacity, and then a delay.
type cluster struct {
	gate     *Gate
	capacity int
	delay    func(n int) time.Duration // delays the nth request; nil: none
	// unnoticed is how long a server without spare CPU time needs to see that a caller has left.
	unnoticed time.Duration
	declared  bool           // the gate learns the callers' timeout
	sizes     map[string]int // the size of each client's values

	mu   sync.Mutex
	free time.Time // when the queue is empty
	n    int
}

func newCluster(capacity int) *cluster { return &cluster{gate: NewGate(), capacity: capacity} }

// tally has the results of one client.
type tally struct {
	mu               sync.Mutex
	latencies        []time.Duration
	refused, unknown int
	late             int // refusals after a wait
}

func (t *tally) p99() time.Duration {
	slices.Sort(t.latencies)
	return t.latencies[len(t.latencies)*99/100]
}

// request counts a timeout as an unknown outcome wherever it happens, as a client of HTTP must. The gate learns of it later.
func (c *cluster) request(caller Caller, callerTimeout time.Duration, to *tally) {
	began, size := time.Now(), c.sizes[caller.Client]
	r := Request{Caller: caller, Cost: Cost(1, size)}
	if c.declared {
		r.Deadline = began.Add(callerTimeout)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(callerTimeout+c.unnoticed, cancel).Stop()
	defer cancel()
	ticket, err := c.gate.Acquire(ctx, r)
	if err == nil {
		select {
		case <-time.After(c.take(1 + size>>14)):
		case <-ctx.Done():
		}
		ticket.Release()
	}
	to.mu.Lock()
	defer to.mu.Unlock()
	switch {
	case time.Since(began) >= callerTimeout:
		to.unknown++
	case err != nil:
		to.refused++
		to.late += int(min(time.Since(began), 1))
	default:
		to.latencies = append(to.latencies, time.Since(began))
	}
}

func (c *cluster) take(work int) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.n++
	c.free = time.Now().Add(max(time.Until(c.free), 0) + time.Duration(work)*time.Second/time.Duration(c.capacity))
	if c.delay == nil {
		return time.Until(c.free)
	}
	return time.Until(c.free) + c.delay(c.n)
}

func (c *cluster) open(caller Caller, rate int, length, callerTimeout time.Duration) *tally {
	var all sync.WaitGroup
	t, ticker := &tally{}, time.NewTicker(time.Second/time.Duration(rate))
	defer ticker.Stop()
	for range rate * int(length/time.Second) {
		<-ticker.C
		all.Go(func() { c.request(caller, callerTimeout, t) })
	}
	all.Wait()
	return t
}

// closed starts the callers evenly within ramp.
func (c *cluster) closed(caller Caller, callers int, ramp, length time.Duration) *tally {
	var all sync.WaitGroup
	t, end := &tally{}, time.Now().Add(length)
	for i := range callers {
		all.Go(func() {
			<-time.After(ramp * time.Duration(i) / time.Duration(callers))
			for time.Now().Before(end) {
				c.request(caller, 10*time.Second, t)
				<-time.After(time.Millisecond)
			}
		})
	}
	all.Wait()
	return t
}

func virtual(t *testing.T, name string, test func(t *testing.T)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			test(t)
			<-time.After(time.Hour) // the gate's timer ends
		})
	})
}

func TestOverloadKeepsTheCapacity(t *testing.T) {
	slowtest.Mark(t)
	for _, load := range []struct {
		capacity, rate int
		unnoticed      time.Duration
	}{{500, 750, 0}, {500, 5000, 0}, {2000, 6000, 0}, {2000, 3000, 500 * time.Millisecond}, {2000, 6000, 200 * time.Millisecond}} {
		virtual(t, fmt.Sprint(load), func(t *testing.T) {
			c := newCluster(load.capacity)
			c.unnoticed = load.unnoticed
			got := c.open(Caller{}, load.rate, 8*time.Second, time.Second)
			t.Log(len(got.latencies), got.refused, got.unknown)
			assert.Greater(t, len(got.latencies), load.capacity*8*9/10)
			assert.Less(t, got.unknown, load.rate*8/100)
			got.latencies = got.latencies[2*load.capacity:] // in its first second, a flood waits as a burst does
			assert.Less(t, got.p99(), 500*time.Millisecond)
			after := c.open(Caller{}, load.capacity/2, time.Second, time.Second)
			assert.Zero(t, after.refused+after.unknown)
		})
	}
}

func TestFloodSparesOtherClients(t *testing.T) {
	virtual(t, "modest and patient", func(t *testing.T) {
		c := newCluster(1000)
		var modest, loop, stream *tally
		var others sync.WaitGroup
		others.Go(func() { modest = c.open(Caller{Client: "modest"}, 100, 5*time.Second, time.Second) })
		others.Go(func() { loop = c.closed(Caller{Client: "loop"}, 512, 0, 5*time.Second) })
		others.Go(func() { stream = c.closed(Caller{Client: "flood", Backpressured: true}, 256, 0, 5*time.Second) })
		flood := c.open(Caller{Client: "flood"}, 4000, 5*time.Second, time.Second)
		others.Wait()
		assert.Greater(t, flood.refused, 10000)
		for _, got := range []*tally{modest, loop, stream} {
			assert.Zero(t, got.refused+got.unknown)
		}
	})
}

func TestClosedLoopIsOnlySlowed(t *testing.T) {
	for _, loop := range []struct {
		callers int
		ramp    time.Duration
	}{{1024, 0}, {1024, 2 * time.Second}, {2000, time.Second}, {4000, 0}, {4000, 3 * time.Second}} {
		virtual(t, fmt.Sprint(loop), func(t *testing.T) {
			got := newCluster(800).closed(Caller{}, loop.callers, loop.ramp, 8*time.Second)
			assert.Zero(t, got.refused+got.unknown)
			assert.Greater(t, len(got.latencies), 800*8*9/10)
		})
	}
}

// TestBurstIsServed has a few callers with a short timeout in the middle of a burst.
func TestBurstIsServed(t *testing.T) {
	virtual(t, "5 s of work", func(t *testing.T) {
		c, longTimeout, hasty := newCluster(1000), &tally{}, &tally{}
		var all sync.WaitGroup
		for range 5000 {
			all.Go(func() { c.request(Caller{}, 10*time.Second, longTimeout) })
		}
		<-time.After(time.Second)
		for range 4 * minTimeouts {
			all.Go(func() { c.request(Caller{}, 200*time.Millisecond, hasty) })
		}
		all.Wait()
		assert.Len(t, longTimeout.latencies, 5000)
	})
}

func TestCallersThatNeverLeaveAreRefused(t *testing.T) {
	virtual(t, "open loop", func(t *testing.T) {
		c := newCluster(100)
		got := c.open(Caller{}, 400, time.Minute, time.Hour)
		assert.Zero(t, got.unknown)
		assert.Greater(t, len(got.latencies), 100*60*9/10)
		assert.Less(t, got.latencies[len(got.latencies)-1], maxWait/3)
	})
}

// TestStragglersDoNotShortenAFloodsQueue has a few callers whose earlier wait the gate has not seen, and then many.
func TestStragglersDoNotShortenAFloodsQueue(t *testing.T) {
	virtual(t, "1 s, then 150 ms", func(t *testing.T) {
		c, all := newCluster(1000), sync.WaitGroup{}
		pause := func() time.Duration {
			pause, refused := c.gate.ShouldRefuse(Caller{}, true)
			assert.True(t, refused)
			return pause
		}
		all.Go(func() { c.open(Caller{}, 3000, 4*time.Second, time.Second) })
		all.Go(func() {
			<-time.After(4 * time.Second)
			c.open(Caller{}, 3000, 5*time.Second, 150*time.Millisecond)
		})
		<-time.After(2 * time.Second)
		c.open(Caller{}, 50, time.Second, 150*time.Millisecond)
		assert.InDelta(t, 0.58, pause().Seconds(), 0.05)
		<-time.After(5 * time.Second)
		assert.Less(t, pause(), 300*time.Millisecond)
		all.Wait()
	})
}

// TestLoopOutlastsAFlood has a client that continues with a loop, and ignores Retry-After.
func TestLoopOutlastsAFlood(t *testing.T) {
	virtual(t, "200 callers", func(t *testing.T) {
		c := newCluster(1000)
		assert.Positive(t, c.open(Caller{}, 3000, 3*time.Second, time.Second).refused)
		c.closed(Caller{}, 200, 0, 2*time.Second)
		assert.Zero(t, c.closed(Caller{}, 200, 0, time.Second).refused)
	})
}

func TestBudgetIsShared(t *testing.T) {
	virtual(t, "80 units", func(t *testing.T) {
		b, tickets := NewBudget(80), make(chan Ticket, 100)
		take := func(client string, cost int) {
			go func() {
				ticket, err := b.Acquire(t.Context(), Request{Caller: Caller{Client: client}, Cost: cost})
				assert.NoError(t, err)
				tickets <- ticket
			}()
			synctest.Wait()
		}
		for range 20 {
			take("flood", 10)
		}
		assert.EqualValues(t, 70, b.Used())
		take("modest", 5)
		assert.EqualValues(t, 75, b.Used())
		var extra Ticket
		assert.False(t, b.Resize(&extra, Caller{Client: "flood"}, 1, false), "it may not pass its own queue")
		take("large", 60)
		var order []int
		for range 22 {
			ticket := <-tickets
			order = append(order, ticket.Cost())
			ticket.Release()
			synctest.Wait()
		}
		assert.Equal(t, 8, slices.Index(order, 60), "small requests do not starve a large one")
		assert.Zero(t, b.Used())
		<-time.After(2 * tickInterval)
		b.mu.Lock()
		defer b.mu.Unlock()
		assert.Empty(t, b.clients)
	})
}

// TestTroubleIsNoOverload offers half the capacity. After 1 s, the cluster gets slow or stuck.
func TestTroubleIsNoOverload(t *testing.T) {
	for name, delay := range map[string]func(n int, since time.Duration) time.Duration{
		"slow disk":                  func(n int, _ time.Duration) time.Duration { return time.Duration(150+n*37%150) * time.Millisecond },
		"failover of all partitions": func(_ int, since time.Duration) time.Duration { return max(2*time.Second-since, 0) },
		"failover of most": func(n int, since time.Duration) time.Duration {
			return time.Duration(min(n%3, 1)) * max(2*time.Second-since, 0)
		},
	} {
		virtual(t, name, func(t *testing.T) {
			c, start := newCluster(6000), time.Now().Add(time.Second)
			c.delay = func(n int) time.Duration {
				if time.Now().Before(start) {
					return 0
				}
				return delay(n, time.Since(start))
			}
			got := c.open(Caller{}, 3000, 6*time.Second, 5*time.Second)
			t.Log(got.p99())
			assert.Zero(t, got.refused+got.unknown)
		})
	}
}

func TestRequestsWithoutAChanceGetNoTurn(t *testing.T) {
	virtual(t, "full gate", func(t *testing.T) {
		g := NewGate()
		var first Ticket
		var err error
		start := time.Now()
		for range minInFlight {
			first, err = g.Acquire(t.Context(), Request{Cost: maxLimit})
			require.NoError(t, err)
		}
		require.Zero(t, time.Since(start), "large requests keep no others out")
		_, err = g.Acquire(t.Context(), Request{Cost: 1, CallerGone: func() bool { return true }})
		require.ErrorIs(t, err, ErrCallerGone)
		_, err = g.Acquire(t.Context(), Request{Cost: 1, Deadline: time.Now().Add(tickInterval)})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Zero(t, g.Stats().Refused, "a stuck cluster is not overloaded")

		first.ReleaseUnmeasured()
		first.Release()
		began := time.Now()
		_, err = g.Acquire(t.Context(), Request{Cost: 1})
		require.NoError(t, err)
		assert.Zero(t, time.Since(began), "a request that blocks has given up its place")
	})
}

func TestLagMakesRequestsWaitAtTheGate(t *testing.T) {
	virtual(t, "half full", func(t *testing.T) {
		g := NewGate()
		g.inFlight = initialLimit / 2
		g.ObserveLag(time.Second)
		assert.True(t, g.fits(0, 1), "a single sample")
		g.ObserveLag(time.Second)
		assert.False(t, g.fits(0, 1))
		g.ObserveLag(0)
		assert.True(t, g.fits(0, 1))
	})
}

func TestTheWaitInASocketCounts(t *testing.T) {
	virtual(t, "callers leave as they reach the gate", func(t *testing.T) {
		g := NewGate()
		g.inFlight = initialLimit
		g.ObserveLag(time.Second)
		g.ObserveLag(time.Second)
		left, cancel := context.WithCancel(t.Context())
		cancel()
		for range minTimeouts {
			assert.False(t, g.AnyFlooding())
			_, err := g.Acquire(left, Request{Cost: 1})
			require.ErrorIs(t, err, context.Canceled)
		}
		for range 2 * floodDuration / shortWait {
			g.ObserveLag(time.Second)
			<-time.After(shortWait)
		}
		assert.True(t, g.AnyFlooding(), "the gate is empty, but the flood's queue stands in its sockets")
		g.ObserveLag(time.Second)
		pause, refused := g.ShouldRefuse(Caller{}, true)
		assert.True(t, refused)
		assert.Negative(t, pause, "the request has had its pause in its socket")
		<-time.After(2 * floodDuration)
		assert.False(t, g.AnyFlooding())
	})
}

func TestBacklog(t *testing.T) {
	var b Backlog
	observe := func(from, took time.Duration) {
		for i := range 11 {
			b.Observe(from+time.Duration(i)*10*time.Millisecond, took, 1000)
		}
	}
	observe(0, 20*time.Millisecond)
	assert.Equal(t, 100*time.Millisecond, b.EstimateWait(100*time.Millisecond, 5000), "many requests that are answered quickly")
	b.Observe(550*time.Millisecond, 0, 0) // the answers do not pause
	observe(time.Second, 400*time.Millisecond)
	assert.Equal(t, 800*time.Millisecond, b.EstimateWait(1100*time.Millisecond, 2000))
	assert.Zero(t, b.EstimateWait(1100*time.Millisecond, 400), "few requests: the disk may be slow")
	assert.Zero(t, b.EstimateWait(3*time.Second, 2000), "no answers: the node is stuck")
}

func TestReportOutlastsAShortOverload(t *testing.T) {
	var r OverloadReport
	now := time.Now()
	assert.Zero(t, r.Read(now, 0))
	assert.InDelta(t, 250, r.Read(now.Add(2*time.Second), 500), 0.1)
	assert.InDelta(t, 250, r.Read(now.Add(reportDuration), 500), 0.1)
	assert.Zero(t, r.Read(now.Add(2*reportDuration), 500))
}

func BenchmarkOpenGate(b *testing.B) {
	g := NewGate()
	for b.Loop() {
		ticket, err := g.Acquire(b.Context(), Request{Cost: 1})
		if err != nil {
			b.Fatal(err)
		}
		ticket.Release()
	}
}

// A write waits for the node's followers. If those get busier, fewer writes in progress would only form a queue at the gate.
func TestNodeGateFollowsARisingLatency(t *testing.T) {
	virtual(t, "from 100 to 700 ms", func(t *testing.T) {
		failed := func(gate *Gate) int {
			began := time.Now()
			c := &cluster{gate: gate, capacity: 10_000, declared: true, delay: func(int) time.Duration {
				return time.Duration(min(100*math.Exp2(time.Since(began).Seconds()), 700)) * time.Millisecond
			}}
			got := c.open(Caller{}, 500, 12*time.Second, 2*time.Second)
			return got.refused + got.unknown
		}
		require.Zero(t, failed(NewNodeGate()))
		require.Positive(t, failed(NewGate()), "the ablation")
	})
}
