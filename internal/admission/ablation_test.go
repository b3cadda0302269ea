package admission

import (
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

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
	add("maxHeldToFreeRatio", ablation.Set(&maxHeldToFreeRatio, 1<<30), refusalsOfASecondClient)
	add("minInFlight", ablation.Set(&minInFlight, 1), waitBehindOneLargeRequest)
	add("mixedWindow", ablation.Set(&mixedWindow, 1), waitBehindLongRequests)
	add("initialWindow", ablation.Set(&initialWindow, 1), burstAtADistance)
	add("minHorizon", ablation.Set(&minHorizon, maxDelay), latencyBeside(1000, 0))
	add("drainDivisor", ablation.Set(&drainDivisor, 1), latencyBeside(1000, 0))
	add("drainPeriod", ablation.Set(&drainPeriod, 0), drainsOfASaturatedNode)
	add("tickInterval", ablation.Set(&tickInterval, time.Second), timeoutsInAFlood)
	add("shortWait", ablation.Set(&shortWait, 0), refusalsAfterCallersLeave(20, 60*ms, 0))
	add("minPause", ablation.Set(&minPause, never), refusalsAfterAnOutage)
	add("maxReserve", ablation.Set(&maxReserve, never), failuresOfABurst(200, 1800, 10*time.Second))
	add("minTimeouts", ablation.Set(&minTimeouts, 1), refusalsAfterCallersLeave(1, 200*ms, 0))
	add("delayDivisor", ablation.Set(&delayDivisor, 1), latencyInAFlood(500, time.Second))
	add("floodDuration", ablation.Set(&floodDuration, 100*ms), timeoutsInWaves)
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

func latencyInAFlood(capacity int, callerTimeout time.Duration) func(*testing.T) float64 {
	return func(*testing.T) float64 {
		got := newCluster(capacity).open(Caller{}, 2*capacity, 3*time.Second+3*min(callerTimeout, maxWait), callerTimeout).latencies
		return got[len(got)-1].Seconds()
	}
}

func burstAtADistance(*testing.T) float64 {
	return distant(100_000, 20*ms).burst(Caller{}, 100, time.Minute).p99().Seconds()
}

// hold takes a turn of a mixed lane for some time, and returns how long it has waited for it.
func hold(t *testing.T, g *Gates, cost int, takes time.Duration) float64 {
	began := time.Now()
	turn, err := g.Enter(t.Context(), Lane{}, Request{Cost: cost})
	assert.NoError(t, err)
	waited := time.Since(began)
	time.AfterFunc(takes, turn.End)
	return waited.Seconds()
}

func waitBehindOneLargeRequest(t *testing.T) float64 {
	g := NewGates()
	return hold(t, g, 10_000, time.Second) + hold(t, g, 1, 0)
}

// waitBehindLongRequests has ten requests that take 1 s each, between two quick ones.
func waitBehindLongRequests(t *testing.T) (waited float64) {
	g := NewGates()
	hold(t, g, 1, ms)
	<-time.After(2 * ms)
	for range 10 {
		waited += hold(t, g, 1, time.Second)
	}
	return waited + hold(t, g, 1, 0)
}

func drainsOfASaturatedNode(*testing.T) (drains float64) {
	c := newCluster(500)
	return during(func() { c.closed(Caller{}, 500, 0, 10*time.Second) }, func() float64 {
		for range 1000 {
			<-time.After(10 * ms)
			if int64(c.gates.now()) < c.gates.drain.until.Load() {
				drains++
			}
		}
		return drains
	})
}

// refusalsAfterAnOutage has callers that time out just after the outage has ended.
func refusalsAfterAnOutage(*testing.T) float64 {
	c, end := newCluster(1000), time.Now().Add(2*time.Second)
	c.delay = func(int) time.Duration { return max(time.Until(end), 0) }
	return float64(c.open(Caller{}, 500, 4*time.Second, 1500*ms).refused)
}
