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
	settings  *kringv1.Guard
	requests  float64                     // a second
	p99       func(moved float64) float64 // milliseconds, for the share of the rate in use
	moving    bool
	usedShare float64 // what the senders report
	urgency   urgency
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
			now: p.now, settings: p.settings, moving: p.moving, usedShare: p.usedShare, urgency: p.urgency,
			recentLatency:    p.window.summarize(time.Time{}, p.now, 0),
			latencySinceStep: p.window.summarize(p.throttle.stepEffectiveAt(), p.now, p.throttle.threshold),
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
		p := newPlant(requests, func(moved float64) float64 { return calm * (1 + (throttleTolerance-1)*math.Pow(moved/right, power)) })
		p.run(time.Minute)
		require.InEpsilon(t, calm*1000, slices.Sorted(slices.Values(p.throttle.baselineP99s))[len(p.throttle.baselineP99s)/2].Microseconds(), 0.25, at)
		p.moving = true
		begun := p.run(time.Minute)
		require.Less(t, begun[3], 2*throttleInitialShare, "moves begin slowly: %s", at)
		p.all.Reset()
		settled := p.run(2 * time.Minute)
		require.InDelta(t, 1, mean(settled)/right, 0.5, "the mean is near the right share: %s", at)
		require.Less(t, float64(p.all.ValueAtQuantile(99)), 1500*throttleTolerance*calm, "clients' p99 of all this time: %s", at)
		slices.Sort(settled)
		require.Less(t, settled[len(settled)*95/100], 2.2*right, "hardly ever far above: %s", at)
		require.Greater(t, settled[len(settled)*5/100], right/4, "hardly ever far below: %s", at)
		p.moving = false
		p.run(latencyWindow)
		require.InDelta(t, throttleInitialShare, p.throttle.rateShare, 1e-9, "the next begin slowly, too: %s", at)
	}
}

func TestThrottleFloorAndSettings(t *testing.T) {
	p := newPlant(1000, func(moved float64) float64 { return 10 + 20_000*moved })
	p.run(30 * time.Second)
	p.moving = true
	p.run(10 * time.Second)
	require.InDelta(t, 30, float64(p.throttle.threshold.Microseconds())/1000, 8)
	require.InDelta(t, throttleMinShare, p.throttle.rateShare, 1e-9, "never below the floor")

	p.settings = &kringv1.Guard{P99Micros: 400_000}
	p.run(2 * time.Minute)
	require.Equal(t, 400*time.Millisecond, p.throttle.threshold)
	require.InDelta(t, 0.02, p.throttle.rateShare, 0.01)

	p.settings = &kringv1.Guard{Off: true}
	p.run(time.Second)
	require.InDelta(t, 1, p.throttle.rateShare, 1e-9)
	require.Zero(t, p.throttle.threshold)
}

// Without clients, or with few, the throttle does not limit moves.
func TestThrottleLetsGoWithoutClients(t *testing.T) {
	p := newPlant(5, func(float64) float64 { return 1000 })
	p.moving = true
	p.run(10 * time.Second)
	require.InDelta(t, 1, p.throttle.rateShare, 1e-9)
	p.requests = 30
	p.run(10 * time.Second)
	require.True(t, p.throttle.throttling)
	p.requests = 15 // enough for a throttle that is already on
	p.run(20 * time.Second)
	require.True(t, p.throttle.throttling)
	p.requests = 5
	p.run(10 * time.Second)
	require.False(t, p.throttle.throttling)
}

// A leader that is elected during moves does not know the baseline. It measures it at the first share, and needs the
// whole window only if latency is above the lowest threshold.
func TestThrottleOfANewLeader(t *testing.T) {
	for calm, waits := range map[float64]bool{5: false, 40: true} {
		p := newPlant(1000, func(moved float64) float64 { return calm * (1 + 10*moved) })
		p.moving = true
		require.Equal(t, waits, slices.Max(p.run(latencyWindow)[5:]) == throttleInitialShare, calm)
		shares := p.run(90 * time.Second)
		want := throttleTolerance * p.p99(throttleInitialShare)
		require.InEpsilon(t, want, float64(p.throttle.threshold.Microseconds())/1000, 0.25, calm)
		require.InDelta(t, 0.35, mean(shares), 0.2, "the share follows the latency")
	}
}

// If something else causes the latency, moves do not stay slow permanently.
func TestThrottleRenewsWhatIsUsual(t *testing.T) {
	calm := 4.0
	p := newPlant(1000, func(moved float64) float64 { return calm * (1 + moved) })
	p.run(30 * time.Second)
	p.moving = true
	p.run(time.Minute)
	calm = 40 // the load rises for another reason
	require.InDelta(t, throttleMinShare, slices.Min(p.run(20*time.Second)), 1e-9)
	p.run(5 * time.Second)
	require.InDelta(t, 40*throttleTolerance, float64(p.throttle.threshold.Microseconds())/1000, 15)
	require.Greater(t, p.throttle.rateShare, 0.1)
}

// A failure just before a re-replication does not count as the baseline.
func TestThrottleForgivesAStallBefore(t *testing.T) {
	stalled := false
	p := newPlant(1000, func(float64) float64 {
		if stalled {
			return 2000
		}
		return 10
	})
	p.run(30 * time.Second)
	stalled = true
	p.run(2 * latencyWindow)
	stalled, p.moving = false, true
	p.run(2 * time.Second)
	require.InDelta(t, 30, float64(p.throttle.threshold.Microseconds())/1000, 8)
}

func TestClientWindow(t *testing.T) {
	var w latencyTracker
	now := time.Unix(1_000_000, 0)
	w.reset(now)
	require.Zero(t, w.summarize(time.Time{}, now, 0).requests)
	w.add(&kringv1.LatencyCounts{UpperMicros: []uint64{1000}, Counts: []uint64{1}}, now)
	require.EqualValues(t, 1, w.summarize(time.Time{}, now, 0).requests, "what is heard at once counts")
	for range 50 {
		now = now.Add(200 * time.Millisecond)
		w.add(&kringv1.LatencyCounts{UpperMicros: []uint64{1000, 8000}, Counts: []uint64{19, 1}, OverMillis: 200}, now)
	}
	all := w.summarize(time.Time{}, now, 0)
	require.InEpsilon(t, 100, all.perSecond, 0.1)
	require.InEpsilon(t, float64(time.Millisecond), float64(all.p50), 0.02)
	require.InEpsilon(t, float64(8*time.Millisecond), float64(all.p99), 0.02)
	last := w.summarize(now.Add(-time.Second), now, 0)
	require.InEpsilon(t, 80, float64(last.requests), 0.3)
	require.Zero(t, w.summarize(now, now.Add(time.Minute), 0).requests, "forgotten by then")

	before := w.summarize(time.Time{}, now, 0).requests
	for _, bad := range []*kringv1.LatencyCounts{
		nil, {UpperMicros: []uint64{1}, OverMillis: 1}, {UpperMicros: []uint64{1}, Counts: []uint64{1}, OverMillis: 6000},
		{UpperMicros: []uint64{1}, Counts: []uint64{1 << 63}}, {UpperMicros: make([]uint64, 9000), Counts: make([]uint64, 9000)},
	} {
		w.add(bad, now)
	}
	require.Equal(t, before, w.summarize(time.Time{}, now, 0).requests)
	w.add(&kringv1.LatencyCounts{UpperMicros: []uint64{1 << 63}, Counts: []uint64{1}}, now)
	require.Equal(t, before+1, w.summarize(time.Time{}, now, 0).requests)
}

// If moves delay no requests, as on a mostly idle machine, a short move takes seconds.
func TestThrottleIsQuickWhereNobodyWaits(t *testing.T) {
	p := newPlant(300, func(moved float64) float64 { return 7 * (1 + moved/8) })
	p.run(30 * time.Second)
	p.moving = true
	moved := 0.0 // seconds of moving without a throttle
	for _, share := range p.run(7 * time.Second) {
		moved += share / 5
	}
	require.Greater(t, moved, 2.0)
}

// A short latency peak with another cause delays moves by only a few seconds.
func TestThrottleReturnsAfterAFalseAlarm(t *testing.T) {
	calm := 7.0
	p := newPlant(300, func(float64) float64 { return calm })
	p.run(30 * time.Second)
	p.moving = true
	shares := p.run(20 * time.Second)
	require.InDelta(t, 1, shares[len(shares)-1], 1e-9)
	calm = 100
	p.run(time.Second)
	calm = 7
	shares = p.run(20 * time.Second)
	require.Less(t, slices.Min(shares), 0.6, "the alarm was heard")
	require.Greater(t, shares[len(shares)-1], 0.9)
}

func TestRereplicationsBeginFaster(t *testing.T) {
	for need, share := range map[urgency]float64{urgencyNormal: 1.0 / 16, urgencyRereplication: 1.0 / 4} {
		var g throttle
		for range 2 {
			g.update(throttleInput{now: movesBegun, moving: true, urgency: need, recentLatency: latencySummary{perSecond: 100}})
		}
		require.InEpsilon(t, share, g.rateShare, 1e-9)
	}
}

func TestThrottleForgetsABulkLoad(t *testing.T) {
	for _, pause := range []time.Duration{0, 3 * time.Second, 15 * time.Second} {
		usual := 1000.0
		p := newPlant(5000, func(moved float64) float64 { return usual * (1 + 10*moved) })
		p.run(time.Minute)
		usual, p.requests = 10, 200
		p.run(pause)
		p.moving = true
		p.run(15 * time.Second)
		require.Positive(t, p.throttle.threshold, pause)
		require.Less(t, p.throttle.threshold, 80*time.Millisecond, pause)
	}
}

// Some calls have no latency, such as watches, or batches at a gateway of an older release. Moves pause for them, and still reach their rate.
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

func TestOnlyASteadyLoadOfBatchesSlowsMoves(t *testing.T) {
	table, _, _ := movesTable(t)
	for beatsApart, slows := range map[uint64]bool{1: true, 5: true, 15: false, 30: false} {
		m, now := NewMoves(), movesBegun
		m.Forget(now)
		for i := range uint64(150) {
			now = now.Add(200 * time.Millisecond)
			beat := movesBeat("n4", 0, 0, &kringv1.TransferProgress{Partition: 1})
			beat.ClientLoad = i/beatsApart*150 + i/5 // and a probe every second
			if i%beatsApart == 0 {
				beat.Latency = &kringv1.LatencyCounts{UpperMicros: []uint64{50_000}, Counts: []uint64{150}}
			}
			m.Heard(beat, now)
			m.Look(table, viewOf(table, Healthy), movesSettings(), now)
			if i > 30 {
				require.Equal(t, slows, m.HasClients(), "a batch every %d heartbeats, at %d", beatsApart, i)
			}
		}
	}
}

func TestThrottleUndoesOnlyCutsThatHaveNotHelped(t *testing.T) {
	for _, harmless := range []float64{1, 0.05} { // the share up to which moves cause no latency
		limit := 1.0
		p := newPlant(300, func(moved float64) float64 { return map[bool]float64{false: 7, true: 100}[moved > limit] })
		p.run(30 * time.Second)
		p.moving = true
		p.run(20 * time.Second)
		limit = -1
		p.run(7 * time.Second)
		require.Less(t, p.throttle.rateShare, 0.04)
		limit = harmless
		p.run(8 * time.Second)
		require.InDelta(t, 0.7*harmless, mean(p.run(10*time.Second)), 0.3*harmless)
	}
}

// Another client fills a link with large values, and pauses between them. Each pause lifts the share off its floor.
func TestThrottleLearnsLatencyThatComesAndGoes(t *testing.T) {
	for _, period := range []int64{4, 5, 6} {
		p := newPlant(400, func(float64) float64 { return 10 })
		p.run(time.Minute)
		p.p99 = func(float64) float64 { return map[bool]float64{true: 10, false: 300}[p.now.Unix()%period < 2] }
		p.moving = true
		p.run(time.Minute)
		require.Greater(t, mean(p.run(time.Minute)), 0.5, "a pause every %d s", period)
	}

	p := newPlant(400, func(moved float64) float64 { return 10 + 20*moved/0.03 })
	p.run(time.Minute)
	p.moving = true
	p.run(time.Minute)
	require.Less(t, mean(p.run(5*time.Minute)), 0.05, "moves that cause the latency stay slow")
}

// On a small node, moves reach only a part of their limit. The first cut must slow them, and the latency must not
// approach the clients' timeouts although it was high before.
func TestFirstCutSlowsMovesBelowTheirLimit(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		baseline, p99 time.Duration
		used, want    float64
		urgency       urgency
	}{
		{baseline: 10 * ms, p99: 40 * ms, used: 0.25, want: 0.125},
		{baseline: 10 * ms, p99: 40 * ms, used: 0, want: 0.5},
		{baseline: 10 * ms, p99: 40 * ms, used: 3, want: 0.5},
		{baseline: 10 * ms, p99: 40 * ms, used: 1e-6, want: 1. / throttleMaxCut},
		{baseline: 10 * ms, p99: 20 * ms, used: 0.25, want: 1},
		{baseline: 10 * ms, p99: 80 * ms, used: 0.25, urgency: urgencyRereplication, want: 0.5},
		{baseline: 600 * ms, p99: 1200 * ms, used: 0.25, want: 0.125},
		{baseline: 600 * ms, p99: 700 * ms, used: 0.25, want: 1},
	} {
		p := newPlant(20_000, func(float64) float64 { return float64(c.baseline / ms) })
		p.run(time.Minute)
		p.moving, p.urgency = true, c.urgency
		p.run(10 * time.Second)
		require.InDelta(t, 1, p.throttle.rateShare, 0)
		p.p99, p.usedShare = func(float64) float64 { return float64(c.p99 / ms) }, c.used
		shares := p.run(3 * time.Second)
		first := max(slices.IndexFunc(shares, func(share float64) bool { return share < 1 }), 0)
		require.InDelta(t, c.want, shares[first], 1e-9, "%+v", c)
	}
}
