package admission

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// cluster is a model on virtual time: the gates of one sender, and a node.
type cluster struct {
	*node
	gates *Gates
	// unnoticed is how long a server without spare CPU time needs to see that a caller has left.
	unnoticed time.Duration
	distance  func() time.Duration // delays the answers on their way; nil: none
	declared  bool                 // the gate learns the callers' timeout
	sizes     map[string]int       // the size of each client's values
}

// node is one queue with a capacity, and then a delay.
type node struct {
	capacity int
	delay    func(n int) time.Duration // delays the nth request; nil: none
	intake   Intake
	start    time.Time
	inFlight atomic.Int64

	mu   sync.Mutex
	free time.Time // when the queue is empty
	n    int
}

// lane is that of all requests.
var lane = Lane{Kind: Write, inSync: 1}

func newCluster(capacity int) *cluster {
	return &cluster{gates: NewGates(), node: &node{capacity: capacity, start: time.Now()}}
}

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
	turn, err := c.gates.Enter(ctx, lane, r)
	if err == nil {
		took, ahead, answered := c.take(1+size>>14), c.inFlight.Add(1)-1, make(chan struct{})
		time.AfterFunc(took, func() {
			c.inFlight.Add(-1)
			c.intake.Observe(time.Since(c.start), took, ahead)
			if c.distance != nil {
				<-time.After(c.distance())
			}
			close(answered)
		})
		select {
		case <-answered:
			turn.Granted(new(c.grant()))
			turn.End()
		case <-ctx.Done():
			turn.Leave()
		}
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

func (c *node) grant() Grant { return c.intake.Grant(0) }

func (c *node) take(work int) time.Duration {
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
			// Until the gate has seen callers leave, a flood waits as a burst does.
			got.latencies = got.latencies[int((2*time.Second+load.unnoticed).Seconds()*float64(load.capacity)):]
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

// fill takes all turns of a lane.
func fill(t *testing.T, g *Gates, l Lane) (turns []*Turn) {
	for range initialWindow {
		turn, err := g.Enter(t.Context(), l, Request{Cost: 1})
		require.NoError(t, err)
		turns = append(turns, turn)
	}
	return turns
}

func TestRequestsWithoutAChanceGetNoTurn(t *testing.T) {
	virtual(t, "full gate", func(t *testing.T) {
		g := NewGates()
		turns := fill(t, g, lane)
		enter := func(r Request) (time.Duration, error) {
			began := time.Now()
			r.Cost = 1
			_, err := g.Enter(t.Context(), lane, r)
			return time.Since(began), err
		}
		_, err := enter(Request{CallerGone: func() bool { return true }})
		require.ErrorIs(t, err, ErrCallerGone)
		_, err = enter(Request{Deadline: time.Now().Add(tickInterval)})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		assert.Zero(t, g.Stats(Write).Refused, "a stuck cluster is not overloaded")

		turns[0].Granted(&Grant{Roomy: true}) // keeps the size of the window
		turns[0].Leave()
		turns[0].End()
		took, err := enter(Request{})
		require.NoError(t, err)
		assert.Zero(t, took, "a parked request has given up its place")
		_, err = enter(Request{Deadline: time.Now().Add(tickInterval)})
		require.Error(t, err, "but only once")
	})
}

func TestAnOutageDoesNotProlongATimeout(t *testing.T) {
	virtual(t, "no answer for 5 s", func(t *testing.T) {
		g, began := NewGates(), time.Now()
		fill(t, g, lane)
		var all sync.WaitGroup
		var probes atomic.Int64
		for range 100 {
			all.Go(func() {
				if _, err := g.Enter(t.Context(), lane, Request{Cost: 1, MaxStall: 5 * time.Second}); err == nil {
					probes.Add(1)
				} else {
					assert.ErrorIs(t, err, context.DeadlineExceeded)
				}
			})
		}
		all.Wait()
		assert.InDelta(t, 5, time.Since(began).Seconds(), 0.1)
		assert.InDelta(t, 10, probes.Load(), 1)
	})
}

// A node parks most requests that wait for something of their own, but it does not know them all.
func TestStuckRequestsDelayOthersOnlyOnce(t *testing.T) {
	for stuck, longest := range map[int]time.Duration{1: 50 * ms, 100: minPause} {
		virtual(t, fmt.Sprint(stuck), func(t *testing.T) {
			c := newCluster(10_000)
			c.delay = func(n int) time.Duration { return time.Duration(min(max(stuck+1-n, 0), 1)) * 5 * time.Second }
			during(func() { c.burst(Caller{}, stuck, time.Minute) }, func() float64 {
				<-time.After(200 * ms)
				got := c.open(Caller{}, 500, 3*time.Second, time.Second)
				require.Len(t, got.latencies, 1500)
				assert.Less(t, got.latencies[1400], 10*ms)
				assert.Less(t, got.p99(), longest)
				return 0
			})
		})
	}
}

func TestAStuckLaneHoldsUpNoOther(t *testing.T) {
	virtual(t, "one dead follower", func(t *testing.T) {
		g, began := NewGates(), time.Now()
		of := func(nodes ...ring.NodeID) *ring.Partition {
			p := &ring.Partition{}
			for _, node := range nodes {
				p.InSync = append(p.InSync, ring.Replica{Node: node})
			}
			return p
		}
		stuck := of("a", "b", "dead")
		for _, l := range []Lane{
			LaneOf(Write, "a", stuck, 1), LaneOf(Write, "a", of("a", "b", "c"), 1), LaneOf(Read, "a", stuck, 1),
			LaneOf(Write, "a", stuck, Cost(1, 1<<20)), LaneOf(Write, "b", stuck, 1), {Kind: Write},
		} {
			fill(t, g, l)
		}
		require.Zero(t, time.Since(began))
	})
}

func TestIdleLanesAreDeleted(t *testing.T) {
	virtual(t, "after moves", func(t *testing.T) {
		g := NewGates()
		fill(t, g, lane)
		for _, turn := range fill(t, g, Lane{Kind: Write}) {
			turn.End()
		}
		<-time.After(2 * maxWait)
		fill(t, g, Lane{Kind: Read})
		require.ElementsMatch(t, []Lane{lane, {Kind: Read}}, slices.Collect(maps.Keys(g.byLane)))
	})
}

func TestTheWaitInASocketCounts(t *testing.T) {
	virtual(t, "callers leave before they reach the gate", func(t *testing.T) {
		c := newCluster(1000)
		<-time.After(time.Second)
		c.burst(Caller{}, 1, time.Second)
		late := Request{Cost: 1, PriorWait: time.Second, CallerGone: func() bool { return true }}
		for range minTimeouts {
			assert.False(t, c.gates.AnyFlooding())
			_, err := c.gates.Enter(t.Context(), lane, late)
			require.ErrorIs(t, err, ErrCallerGone, "although the gate is open")
		}
		pause, refused := c.gates.ShouldRefuse(lane, &late, false)
		assert.True(t, refused)
		assert.Negative(t, pause, "the request has had its pause in its socket")
		_, refused = c.gates.ShouldRefuse(Lane{}, &Request{}, false)
		assert.False(t, refused, "a lane without a queue serves a flood")
		<-time.After(2 * floodDuration)
		assert.False(t, c.gates.AnyFlooding())
	})
}

// The latency of a saturated node looks like that of a slow one. Only the slow one may get more requests.
func TestOnlyASlowNodeRaisesItsHorizon(t *testing.T) {
	for name, test := range map[string]struct {
		cluster func() *cluster
		horizon time.Duration
	}{
		"saturated": {func() *cluster { return newCluster(300) }, 0},
		"slow":      {func() *cluster { return distant(10_000, 400*ms) }, 800 * ms},
	} {
		virtual(t, name, func(t *testing.T) {
			c := test.cluster()
			c.closed(Caller{}, 1000, 0, 20*time.Second)
			assert.InDelta(t, test.horizon.Seconds(), c.grant().Horizon.Seconds(), 0.05)
			c.delay = nil
			c.open(Caller{}, 20, 3*time.Second, time.Second)
			assert.Equal(t, Grant{}, c.grant(), "it returns with the latency")
		})
	}
}

func TestWindowFollowsARisingDistance(t *testing.T) {
	virtual(t, "from 0 to 300 ms", func(t *testing.T) {
		c, began := newCluster(10_000), time.Now()
		c.distance = func() time.Duration {
			if time.Since(began) < time.Second {
				return 0
			}
			return 300 * ms
		}
		got := c.open(Caller{}, 500, 10*time.Second, 5*time.Second)
		require.Zero(t, got.refused+got.unknown)
		require.Less(t, got.latencies[len(got.latencies)-1], 400*ms)
	})
}

func TestSendersShareANode(t *testing.T) {
	virtual(t, "the second begins later", func(t *testing.T) {
		first := newCluster(1000)
		second := &cluster{gates: NewGates(), node: first.node}
		share := func(c *cluster, after time.Duration) int {
			<-time.After(after)
			c.closed(Caller{}, 500, 0, 15*time.Second-after)
			return len(c.closed(Caller{}, 500, 0, 10*time.Second).latencies)
		}
		var early int
		late := during(func() { early = share(first, 0) }, func() float64 {
			return float64(share(second, 5*time.Second))
		})
		t.Log(early, late)
		assert.Greater(t, min(float64(early), late), (float64(early)+late)/4, "neither starves")
	})
}

func TestAPauseLeavesNoTrace(t *testing.T) {
	virtual(t, "1.5 s, with timeouts of 1 s", func(t *testing.T) {
		c, from := newCluster(6000), time.Now().Add(time.Second)
		c.delay = func(int) time.Duration {
			if time.Now().Before(from) {
				return 0
			}
			return max(time.Until(from.Add(1500*ms)), 0)
		}
		var after *tally
		during(func() {
			<-time.After(2500 * ms)
			after = c.open(Caller{}, 1000, 2*time.Second, time.Second)
		}, func() float64 { return float64(c.open(Caller{}, 2000, 4*time.Second, time.Second).refused) })
		assert.Zero(t, after.refused+after.unknown)
		assert.Zero(t, c.gates.Stats(Write).Refused)
	})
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
	g := NewGates()
	for b.Loop() {
		turn, err := g.Enter(b.Context(), lane, Request{Cost: 1})
		if err != nil {
			b.Fatal(err)
		}
		turn.End()
	}
}

// A write waits for the node's followers. If those get busier, fewer writes in progress would only form a queue at the gate.
func TestWindowFollowsARisingLatency(t *testing.T) {
	virtual(t, "from 100 to 700 ms", func(t *testing.T) {
		c, began := newCluster(10_000), time.Now()
		c.declared, c.delay = true, func(int) time.Duration {
			return time.Duration(min(100*math.Exp2(time.Since(began).Seconds()), 700)) * time.Millisecond
		}
		got := c.open(Caller{}, 500, 12*time.Second, 5*time.Second)
		t.Log(got.p99())
		require.Zero(t, got.refused+got.unknown)
	})
}
