package admission

import (
	"context"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/ablation"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

const (
	ms    = time.Millisecond
	never = 20 * time.Minute
)

func TestAblations(t *testing.T) {
	slowtest.Mark(t)
	var cases []ablation.Case
	add := func(factor string, off func() func(), load func(*testing.T) float64) {
		cases = append(cases, ablation.Case{Factor: factor, Off: off, Load: load})
	}
	add("costBytes", ablation.Set(&costBytes, math.MaxInt), latencyBeside(64, 256<<10))
	add("minInFlight", ablation.Set(&minInFlight, 1), waitBehindOneLargeRequest)
	add("maxHeldToFreeRatio", ablation.Set(&maxHeldToFreeRatio, 1<<30), refusalsOfASecondClient)
	add("minBacklog", ablation.Set(&minBacklog, 1), backlogAfter(20, 200*ms, 0))
	add("initialLimit", ablation.Set(&initialLimit, minLimit), burstAtADistance)
	add("minLimit", ablation.Set(&minLimit, 1), latencyDuringALag)
	add("minTargetLatency", ablation.Set(&minTargetLatency, maxTargetLatency), latencyBeside(1000, 0))
	add("baseQuantileDivisor", ablation.Set(&baseQuantileDivisor, 2), backlogOfStuckKeys)
	add("minRoundDuration", ablation.Set(&minRoundDuration, 0), backlogAfter(1000, 50*ms, 0))
	add("measurementTTL", ablation.Set(&measurementTTL, never), backlogAfter(1000, 200*ms, 2*time.Second))
	add("minStep", ablation.Set(&minStep, 1), latencyOfASlowCluster(85*ms))
	add("maxStep", ablation.Set(&maxStep, 1000), latencyWhenACacheEnds)
	add("slowMargin", ablation.Set(&slowMargin, 1), latencyOfASlowCluster(200*ms))
	add("stuckLatencyFactor", ablation.Set(&stuckLatencyFactor, 1000), latencyBesideStuckKeys)
	add("minLag", ablation.Set(&minLag, 0), burstAfterALag(5*ms, 0))
	add("lagDuration", ablation.Set(&lagDuration, never), burstAfterALag(time.Second, 500*ms))
	add("lagLimitDivisor", ablation.Set(&lagLimitDivisor, 1), latencyBesideALag)
	add("tickInterval", ablation.Set(&tickInterval, time.Second), timeoutsInAFlood)
	add("shortWait", ablation.Set(&shortWait, 0), refusalsAfterCallersLeave(20, 60*ms, 0))
	add("maxServiceReserve", ablation.Set(&maxServiceReserve, never), failuresOfABurst(200, 1800, 10*time.Second))
	add("serviceReserveDivisor", ablation.Set(&serviceReserveDivisor, 1), failuresOfABurst(1000, 250, 400*ms))
	add("minTimeouts", ablation.Set(&minTimeouts, 1), refusalsAfterCallersLeave(1, 200*ms, 0))
	add("queuedShare", ablation.Set(&queuedShare, 0), floodsOfStuckKeys)
	add("shortTimeoutRatio", ablation.Set(&shortTimeoutRatio, 1000), refusalsAfterCallersLeave(20, 200*ms, time.Second))
	add("probeWaiters", ablation.Set(&probeWaiters, 0), timeoutsInAFlood)
	add("maxProbeWait", ablation.Set(&maxProbeWait, never), slowestOfALoop(7*time.Second))
	add("growthTicks", ablation.Set(&growthTicks, math.MaxInt), slowestOfALoop(0))
	add("delayShare", ablation.Set(&delayShare, 1), latencyInAFlood(500, time.Second))
	add("maxFloodDelay", ablation.Set(&maxFloodDelay, never), latencyInAFlood(100, time.Hour))
	add("delayDecay", ablation.Set(&delayDecay, 1), standLostToStragglers)
	add("rateTicks", ablation.Set(&rateTicks, 1), lateRefusals(200*ms))
	add("queueMargin", ablation.Set(&queueMargin, 1), lateRefusals(0))
	add("floodDuration", ablation.Set(&floodDuration, 0), timeoutsInWaves)
	add("refusalDelayShare", ablation.Set(&refusalDelayShare, 0), refusalsOfEagerCallers)
	add("maxRefusalDelay", ablation.Set(&maxRefusalDelay, never), pauseOfLongTimeoutCallers)
	ablation.Run(t, "factors.go", cases)
}

// burst sends so many requests at once.
func (c *cluster) burst(caller Caller, n int, callerTimeout time.Duration) *tally {
	var all sync.WaitGroup
	t := &tally{}
	for range n {
		all.Go(func() { c.request(caller, callerTimeout, t) })
	}
	all.Wait()
	return t
}

// during returns the result of measured, which runs beside load.
func during(load func(), measured func() float64) float64 {
	var all sync.WaitGroup
	defer all.Wait()
	all.Go(load)
	return measured()
}

func distant(capacity int, delay time.Duration) *cluster {
	c := newCluster(capacity)
	c.delay = func(int) time.Duration { return delay }
	return c
}

func (c *cluster) modestLatency() float64 {
	return c.open(Caller{Client: "modest"}, 20, 2*time.Second, time.Minute).p99().Seconds()
}

func (c *cluster) lag(waited time.Duration) {
	c.gate.ObserveLag(waited)
	c.gate.ObserveLag(waited)
}

func (c *cluster) lagFor(length time.Duration) {
	for range length / (10 * ms) {
		c.lag(50 * ms)
		<-time.After(10 * ms)
	}
}

func latencyBeside(callers, size int) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		c := newCluster(1000)
		c.sizes = map[string]int{"": size}
		return during(func() { c.closed(Caller{}, callers, 0, 3*time.Second) }, func() float64 {
			<-time.After(ms)
			return c.modestLatency()
		})
	}
}

func waitBehindOneLargeRequest(t *testing.T) float64 {
	g, began := NewGate(), time.Now()
	for _, cost := range []int{maxLimit, 1} {
		_, err := g.Acquire(t.Context(), Request{Cost: cost})
		require.NoError(t, err)
	}
	return time.Since(began).Seconds()
}

func refusalsOfASecondClient(*testing.T) (refused float64) {
	b := NewBudget(1000)
	for range 1000 {
		b.Resize(new(Ticket), Caller{Client: "flood"}, 1, false)
	}
	for range 50 {
		if !b.Resize(new(Ticket), Caller{Client: "modest"}, 1, false) {
			refused++
		}
	}
	return refused
}

// backlogAfter has slow answers for some time, and then a pause. No queue stands in any of its uses.
func backlogAfter(ahead int64, length, pause time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		var b Backlog
		for now := ms; now < length; now += ms {
			b.Observe(now, time.Second, ahead)
		}
		return b.EstimateWait(length+pause, ahead).Seconds()
	}
}

func backlogOfStuckKeys(*testing.T) float64 {
	var b Backlog
	for i := range 200 {
		b.Observe(time.Duration(i)*ms, 10*ms+time.Duration(min(i%3, 1))*time.Second, 1000)
	}
	return b.EstimateWait(200*ms, 1000).Seconds()
}

func burstAtADistance(t *testing.T) float64 { return burstAfterALag(0, 0)(t) }

func burstAfterALag(lag, pause time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		c := distant(100_000, 20*ms)
		c.lag(lag)
		<-time.After(pause)
		return c.burst(Caller{}, 100, time.Minute).p99().Seconds()
	}
}

func latencyDuringALag(*testing.T) float64 {
	c := distant(100_000, 20*ms)
	return during(func() { c.lagFor(2 * time.Second) }, func() float64 {
		return c.open(Caller{}, 1000, time.Second, time.Minute).p99().Seconds()
	})
}

// latencyBesideALag has a server whose own CPU time is the cluster's capacity.
func latencyBesideALag(*testing.T) float64 {
	c := newCluster(2000)
	c.lag(50 * ms)
	return during(func() { c.lagFor(2 * time.Second) }, func() float64 {
		return during(func() { c.closed(Caller{}, 300, 0, 2*time.Second) }, c.modestLatency)
	})
}

func latencyOfASlowCluster(delay time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		return distant(100_000, delay).open(Caller{}, 2000, 4*time.Second, time.Minute).p99().Seconds()
	}
}

// latencyWhenACacheEnds has a cluster that is quick until its memory for writes is full.
func latencyWhenACacheEnds(*testing.T) float64 {
	c := newCluster(20_000)
	c.delay = func(n int) time.Duration {
		if n == 3500 {
			c.capacity = 1000
		}
		return 0
	}
	return during(func() { c.burst(Caller{}, 5500, time.Minute) }, c.modestLatency)
}

func latencyBesideStuckKeys(*testing.T) float64 {
	c := newCluster(1000)
	c.delay = func(n int) time.Duration { return time.Duration(min(max(129-n, 0), 1)) * 5 * time.Second }
	// The stuck keys are the same client's, because the first request of another would pass the gate anyway.
	return during(func() { c.burst(Caller{Client: "modest"}, 128, time.Minute) }, func() float64 {
		<-time.After(ms)
		return c.modestLatency()
	})
}

func timeoutsInAFlood(*testing.T) float64 {
	c := newCluster(1000)
	c.unnoticed = 200 * ms
	return float64(c.open(Caller{}, 3000, 3*time.Second, time.Second).unknown)
}

func timeoutsInWaves(*testing.T) (unknown float64) {
	c := newCluster(500)
	c.open(Caller{}, 1500, 2*time.Second, time.Second)
	for range 3 {
		<-time.After(600 * ms)
		unknown += float64(c.open(Caller{}, 1500, 2*time.Second, time.Second).unknown)
	}
	return unknown
}

// refusalsAfterCallersLeave has a burst, and a few callers with a short timeout that arrive later.
func refusalsAfterCallersLeave(hasty int, callerTimeout, later time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		c := newCluster(1000)
		return during(func() {
			<-time.After(later + ms)
			c.burst(Caller{}, hasty, callerTimeout)
		}, func() float64 { return float64(c.burst(Caller{}, 2000, time.Minute).refused) })
	}
}

func failuresOfABurst(capacity, n int, timeout time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		c := newCluster(capacity)
		c.declared = true
		return float64(n - len(c.burst(Caller{}, n, timeout).latencies))
	}
}

// floodsOfStuckKeys has callers that get their turns soon, and then wait for a lock until they leave.
func floodsOfStuckKeys(t *testing.T) float64 {
	c := newCluster(1000)
	return during(func() { c.closed(Caller{Client: "other"}, 200, 0, 2*time.Second) }, func() float64 {
		<-time.After(100 * ms)
		ctx, cancel := context.WithCancel(t.Context())
		tickets := make([]Ticket, 8)
		for i := range tickets {
			var err error
			tickets[i], err = c.gate.Acquire(ctx, Request{Cost: 1})
			require.NoError(t, err)
		}
		<-time.After(time.Second)
		cancel()
		for i := range tickets {
			tickets[i].Release()
		}
		return c.maxQueueDelay().Seconds()
	})
}

// maxQueueDelay returns that of the client without a name; 0: it does not flood.
func (c *cluster) maxQueueDelay() time.Duration {
	c.gate.mu.Lock()
	defer c.gate.mu.Unlock()
	if client := c.gate.clients[Caller{}]; client != nil {
		return client.maxQueueDelay
	}
	return 0
}

func slowestOfALoop(ramp time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		return slices.Max(newCluster(500).closed(Caller{}, 400, ramp, ramp+3*time.Second).latencies).Seconds()
	}
}

func latencyInAFlood(capacity int, callerTimeout time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		got := newCluster(capacity).open(Caller{}, 2*capacity, 3*time.Second+3*min(callerTimeout, maxWait), callerTimeout).latencies
		return got[len(got)-1].Seconds()
	}
}

func standLostToStragglers(*testing.T) float64 {
	c := newCluster(500)
	return during(func() { c.open(Caller{}, 1500, 4*time.Second, time.Second) }, func() float64 {
		<-time.After(2 * time.Second)
		before := c.maxQueueDelay()
		c.open(Caller{}, 50, time.Second, 150*ms)
		return (before - c.maxQueueDelay()).Seconds()
	})
}

// lateRefusals counts the refusals after a wait in a steady flood. The cluster answers in batches with this period.
func lateRefusals(period time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		c, began := newCluster(500), time.Now()
		if period > 0 {
			c.delay = func(int) time.Duration { return period - c.free.Sub(began)%period }
		}
		return during(func() { c.open(Caller{}, 750, 7*time.Second, time.Second) }, func() float64 {
			<-time.After(3 * time.Second)
			return float64(c.open(Caller{}, 700, 4*time.Second, time.Second).late)
		})
	}
}

// refusalsOfEagerCallers has callers that retry at once, at a server that sends each refusal after its pause.
func refusalsOfEagerCallers(*testing.T) float64 {
	c, end := newCluster(200), time.Now().Add(3*time.Second)
	var all sync.WaitGroup
	for range 400 {
		all.Go(func() {
			for time.Now().Before(end) {
				pause, refused := c.gate.ShouldRefuse(Caller{}, false)
				if !refused {
					c.request(Caller{}, time.Second, &tally{})
				}
				<-time.After(pause + 20*ms)
			}
		})
	}
	all.Wait()
	return float64(c.gate.Stats().Refused)
}

func pauseOfLongTimeoutCallers(t *testing.T) float64 {
	c := newCluster(100)
	return during(func() { c.open(Caller{}, 300, 10*time.Second, 5*time.Second) }, func() float64 {
		<-time.After(9 * time.Second)
		pause, refused := c.gate.ShouldRefuse(Caller{}, true)
		require.True(t, refused)
		return pause.Seconds()
	})
}
