package plan

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// plant simulates a cluster for the throttle: client latency rises with the actual move rate.
type plant struct {
	throttle  throttle
	window    latencyTracker
	rng       *rand.Rand
	now       time.Time
	threshold time.Duration
	requests  float64                     // a second
	p99       func(moved float64) float64 // milliseconds, for the share of the rate in use
	moving    bool
	usedShare float64 // what the senders report
	all       *hdr.Histogram
}

func newPlant(requests float64, p99 func(float64) float64) *plant {
	p := &plant{rng: rand.New(rand.NewPCG(1, 2)), now: time.Unix(1_000_000, 0), requests: requests, p99: p99}
	p.all = newClientHistogram()
	p.window.reset(p.now)
	return p
}

// run advances the time and returns the share at each heartbeat.
func (p *plant) run(d time.Duration) (shares []float64) {
	const beat = 200 * time.Millisecond
	told := p.throttle.rateShare // nodes receive it with their next heartbeat
	for i := 0; i < int(d/beat); i++ {
		p.now = p.now.Add(beat)
		moved := 0.0
		if p.moving {
			moved = told
		}
		p.window.add(p.latencies(p.p99(moved), beat), p.now)
		told = p.throttle.rateShare
		if i%3 != 0 { // the leader looks at every third heartbeat
			shares = append(shares, p.throttle.rateShare)
			continue
		}
		p.throttle.update(throttleInput{
			now: p.now, threshold: p.threshold, moving: p.moving, usedShare: p.usedShare,
			latencySinceStep: p.window.summarize(p.throttle.stepEffectiveAt(), p.now),
		})
		shares = append(shares, p.throttle.rateShare)
	}
	return shares
}

// latencies returns a random report for one heartbeat: exponentially distributed, with this p99 in milliseconds.
func (p *plant) latencies(p99 float64, over time.Duration) *kringv1.LatencyCounts {
	counts := &kringv1.LatencyCounts{OverMillis: uint64(over.Milliseconds())}
	requests := p.requests * over.Seconds()
	whole := int(requests)
	if p.rng.Float64() < requests-float64(whole) {
		whole++
	}
	for range whole {
		micros := p.rng.ExpFloat64() / math.Log(100) * p99 * 1000
		_ = p.all.RecordValue(int64(micros))
		counts.UpperMicros, counts.Counts = append(counts.UpperMicros, uint64(micros)), append(counts.Counts, 1)
	}
	return counts
}

func mean(of []float64) float64 {
	sum := 0.0
	for _, v := range of {
		sum += v
	}
	return sum / float64(len(of))
}

// TestThrottleConverges lets the p99 rise with the rate in different ways. The throttle must find the rate at which client
// latency reaches its limit, and stay near it.
func TestThrottleConverges(t *testing.T) {
	slowtest.Mark(t)
	for seed := range uint64(5) {
		rng := rand.New(rand.NewPCG(seed, 0))
		calm := 8 + 42*rng.Float64()        // milliseconds
		right := 0.06 + 0.74*rng.Float64()  // share at which the p99 reaches the limit
		power := 1 + 2*rng.Float64()        // steepness
		requests := 200 + 300*rng.Float64() // a second
		at := fmt.Sprintf("calm %.1f ms, right %.2f, power %.1f, %.0f requests/s", calm, right, power, requests)
		p := newPlant(requests, func(moved float64) float64 { return calm * (1 + 2*math.Pow(moved/right, power)) })
		p.threshold = time.Duration(3 * calm * float64(time.Millisecond))
		p.run(time.Second)
		p.moving = true
		require.Less(t, p.run(time.Minute)[3], 2*throttleInitialShare, "moves begin slowly: %s", at)
		p.all.Reset()
		settled := p.run(2 * time.Minute)
		require.InDelta(t, 1, mean(settled)/right, 0.6, "the mean is near the right share: %s", at)
		require.Less(t, p.all.ValueAtQuantile(99), p.threshold.Microseconds(), "clients' p99 of all this time: %s", at)
		require.Less(t, slices.Max(settled), 2.2*right, "never far above: %s", at)
	}
}

// At saturation, latency follows the number of callers. Only an operator knows which latency is too high.
func TestOnlyAnOperatorsThresholdSlowsMoves(t *testing.T) {
	p := newPlant(1000, func(float64) float64 { return 1500 })
	p.moving = true
	require.InDelta(t, 1, slices.Min(p.run(time.Minute)), 0)
	p.threshold = time.Second
	p.run(10 * time.Second)
	require.InDelta(t, throttleMinShare, p.throttle.rateShare, 0)
	p.threshold = 0
	p.run(time.Second)
	require.InDelta(t, 1, p.throttle.rateShare, 0)
}

// On a small node, moves reach only a part of their limit. The first cut must slow them.
func TestFirstCutSlowsMovesBelowTheirLimit(t *testing.T) {
	for used, want := range map[float64]float64{0.25: 0.125, 0: 0.5, 3: 0.5, 1e-6: 1. / throttleMaxCut} {
		g := throttle{rateShare: 1, threshold: time.Millisecond}
		g.update(throttleInput{
			now: movesBegun, threshold: g.threshold, moving: true, usedShare: used,
			latencySinceStep: latencySummary{p99: time.Second},
		})
		require.InDelta(t, want, g.rateShare, 1e-9, used)
	}
}

func TestClientWindow(t *testing.T) {
	var w latencyTracker
	now := time.Unix(1_000_000, 0)
	w.reset(now)
	require.Zero(t, w.summarize(time.Time{}, now).requests)
	w.add(&kringv1.LatencyCounts{UpperMicros: []uint64{1000}, Counts: []uint64{1}}, now)
	require.EqualValues(t, 1, w.summarize(time.Time{}, now).requests, "what is heard at once counts")
	for range 50 {
		now = now.Add(200 * time.Millisecond)
		w.add(&kringv1.LatencyCounts{UpperMicros: []uint64{1000, 8000}, Counts: []uint64{19, 1}, OverMillis: 200}, now)
	}
	all := w.summarize(time.Time{}, now)
	require.InEpsilon(t, 100, all.perSecond, 0.1)
	require.InEpsilon(t, float64(time.Millisecond), float64(all.p50), 0.02)
	require.InEpsilon(t, float64(8*time.Millisecond), float64(all.p99), 0.02)
	last := w.summarize(now.Add(-time.Second), now)
	require.InEpsilon(t, 80, float64(last.requests), 0.3)
	require.Zero(t, w.summarize(now, now.Add(time.Minute)).requests, "forgotten by then")

	before := w.summarize(time.Time{}, now).requests
	for _, bad := range []*kringv1.LatencyCounts{
		nil, {UpperMicros: []uint64{1}, OverMillis: 1}, {UpperMicros: []uint64{1}, Counts: []uint64{1}, OverMillis: 6000},
		{UpperMicros: []uint64{1}, Counts: []uint64{1 << 63}}, {UpperMicros: make([]uint64, 9000), Counts: make([]uint64, 9000)},
	} {
		w.add(bad, now)
	}
	require.Equal(t, before, w.summarize(time.Time{}, now).requests)
	w.add(&kringv1.LatencyCounts{UpperMicros: []uint64{1 << 63}, Counts: []uint64{1}}, now)
	require.Equal(t, before+1, w.summarize(time.Time{}, now).requests)
}

// Some calls have no latency, such as watches. Moves pause for them, and still reach their rate.
func TestThrottleSeesLoadWithoutLatency(t *testing.T) {
	table, source, _ := movesTable(t)
	for perBeat, pauses := range map[uint64]bool{1: false, 10: true} {
		m, now := NewMoves(), movesBegun
		m.Forget(now)
		for i := range uint64(100) {
			now = now.Add(200 * time.Millisecond)
			beat := movesBeat("n4", 0, 0, &kringv1.TransferProgress{Partition: 1})
			beat.ClientLoad = i * perBeat
			m.Heard(beat, now)
			m.Look(table, viewOf(table, Healthy), movesSettings(), now)
		}
		require.Equal(t, pauses, m.Limits(source).GetTimePermille() > 0)
		require.Equal(t, movesSettings().GetNodeBytesPerSecond(), m.Limits(source).GetBytesPerSecond())
	}
}

// Clients that get no answer report no latency. Clients that only watch never report one, and must not stop the moves.
func TestThrottleHoldsWhileClientsAreStalled(t *testing.T) {
	for recentRequests, want := range map[uint64]float64{100: throttleInitialShare, 0: 2 * throttleInitialShare} {
		var th throttle
		in := throttleInput{now: time.Unix(1, 0), threshold: time.Second, moving: true, recentRequests: recentRequests}
		th.update(in)
		in.now = in.now.Add(throttleStepInterval)
		th.update(in)
		require.InDelta(t, want, th.rateShare, 0, "after %d recent requests", recentRequests)
	}
}
