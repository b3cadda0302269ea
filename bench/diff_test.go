package bench

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// repeats returns runs with the given throughputs. Their p99 is inversely proportional to the throughput.
func repeats(throughputs ...float64) (all []*Result) {
	for _, v := range throughputs {
		all = append(all, &Result{
			Format: ResultFormat, Operations: 1000, Throughput: v, Latency: Summary{P50: 100, P99: 1e6 / v},
			Processes: []ProcessUse{{PerMillion: 30}, {PerMillion: 20}}, Settings: Settings{Workload: "a", Workers: 64},
		})
	}
	return all
}

func diff(t *testing.T, a, b []*Result, bound float64) map[string]Difference {
	t.Helper()
	all, _, err := Diff(a, b, bound)
	require.NoError(t, err)
	byName := map[string]Difference{}
	for _, d := range all {
		byName[d.Figure] = d
	}
	return byName
}

// TestDiffIntervalIsStudents compares the interval with a computation by hand. The logarithms of 90, 100, 110 and of 180,
// 200, 220 have the same variance. So there are four degrees of freedom. Five figures leave 1% to each, so t = 4.604.
func TestDiffIntervalIsStudents(t *testing.T) {
	all := diff(t, repeats(90, 100, 110), repeats(180, 200, 220), 0.05)
	d := all["operations a second"]
	assert.InDelta(t, 2, d.Ratio, 1e-9)
	// The standard deviation of the logs is 0.10039, so half the width is 4.604 × 0.10039 × √(2/3) = 0.37739.
	assert.InDelta(t, 2*0.68565, *d.Low, 1e-3)
	assert.InDelta(t, 2*1.45847, *d.High, 1e-3)
	assert.Equal(t, []any{verdictBetter, false}, []any{d.Verdict, d.Regression})
	assert.Equal(t, verdictBetter, all["p99 (µs)"].Verdict, "half of it is better")
	assert.Equal(t, verdictSame, all["p50 (µs)"].Verdict)
	assert.InDelta(t, 50, all["CPU seconds a million"].A, 1e-9, "of all processes")
	assert.NotContains(t, all, "p99.9 (µs)", "which no run has")
	assert.NotContains(t, all, "disk bytes a user byte")
}

func TestDiffFindsRegressions(t *testing.T) {
	const figure = "operations a second"
	steady := repeats(100, 101, 99, 100)
	assert.True(t, diff(t, steady, repeats(90, 91, 89, 90), 0.05)[figure].Regression, "worse beyond the bound")
	d := diff(t, steady, repeats(97, 97.5, 96.5, 97), 0.05)[figure]
	assert.Equal(t, []any{verdictALittle, false}, []any{d.Verdict, d.Regression}, "within the bound")
	d = diff(t, steady, repeats(140, 60, 110, 50), 0.05)[figure]
	assert.Less(t, d.Ratio, 0.9)
	assert.Equal(t, []any{verdictSame, false}, []any{d.Verdict, d.Regression}, "which may be chance")
	d = diff(t, repeats(100), repeats(90), 0.05)[figure]
	assert.Nil(t, d.Low)
	assert.True(t, d.Regression, "a single short run each: the ratio alone decides")
	assert.False(t, diff(t, repeats(100), repeats(96), 0.05)[figure].Regression)

	failing := repeats(100)
	failing[0].Failed = 10
	assert.True(t, diff(t, repeats(100), failing, 0.05)["share that failed"].Regression)
	assert.NotContains(t, diff(t, failing, failing, 0.05), "share that failed")
}

func TestDiffRefusesTheUnlike(t *testing.T) {
	other := repeats(100)
	other[0].Settings.Workload = "b"
	_, _, err := Diff(repeats(100), other, 0.05)
	assert.ErrorContains(t, err, "not asked for the same")
	other = repeats(100)
	other[0].Settings.Hot = &DefaultHot
	_, _, err = Diff(repeats(100), other, 0.05)
	assert.Error(t, err)
	other = repeats(100)
	other[0].Format++
	_, _, err = Diff(repeats(100), other, 0.05)
	assert.Error(t, err)
	few, many := repeats(100), repeats(100)
	few[0].Settings.Connections, many[0].Settings.Connections = 8, 64
	_, _, err = Diff(few, many, 0.05)
	assert.ErrorContains(t, err, "8 and 64 connections")
	_, _, err = Diff(repeats(100), many, 0.05)
	assert.NoError(t, err, "earlier releases do not record their connections")
	_, _, err = Diff(nil, other, 0.05)
	assert.Error(t, err)

	other = repeats(100)
	other[0].Machine.CPU, other[0].Generator.Bottleneck, other[0].Settings.Seed = "another", true, 7
	_, notes, err := Diff(repeats(100), other, 0.05)
	require.NoError(t, err, "repeats may have seeds of their own")
	assert.Len(t, notes, 3)
}

func TestStudent(t *testing.T) {
	got := []float64{student(1, 0.05), student(2, 0.05), student(4, 0.05), student(5, 0.01), student(30, 0.05), student(9, 0.001)}
	assert.InDeltaSlice(t, []float64{12.706, 4.303, 2.776, 4.032, 2.042, 4.781}, got, 0.001)
}

// noisy returns runs of ten seconds with 15 figures and a share that fails. Each varies by chance. slower multiplies the latencies.
func noisy(random *rand.Rand, runs int, slower float64) (all []*Result) {
	some := func(usual float64) float64 { return usual * math.Exp(0.1*random.NormFloat64()) }
	latency := func() Summary {
		return Summary{P50: some(100 * slower), P99: some(900 * slower), P999: some(2000 * slower)}
	}
	for range runs {
		r := &Result{
			Format: ResultFormat, Operations: 10_000, Failed: uint64(some(500)), Throughput: some(1000), Latency: latency(), DiskPerUserByte: some(5),
			Processes: []ProcessUse{{PerMillion: some(30), PeakMemory: uint64(some(1e8))}}, Kinds: map[string]ByKind{},
		}
		for _, kind := range kindNames[:4] {
			r.Kinds[kind] = ByKind{Latency: latency()}
		}
		for range 10 {
			l := latency()
			r.Seconds = append(r.Seconds, Second{
				Length: 1, Operations: 1000, PerSecond: some(1000), P50: l.P50, P99: l.P99, P999: l.P999, Errors: map[string]uint64{"busy": uint64(some(50))},
			})
		}
		all = append(all, r)
	}
	return all
}

func TestDiffOfEqualSetsRarelyFails(t *testing.T) {
	const trials = 400
	for _, runs := range [][2]int{{1, 1}, {1, 4}, {2, 2}, {3, 3}, {5, 5}, {10, 3}} {
		random := rand.New(rand.NewPCG(1, uint64(runs[0])))
		failures := func(slower float64) (n int) {
			for range trials {
				all, _, err := Diff(noisy(random, runs[0], 1), noisy(random, runs[1], slower), 0.05)
				require.NoError(t, err)
				if slices.ContainsFunc(all, func(d Difference) bool { return d.Regression }) {
					n++
				}
			}
			return n
		}
		equal, slower := failures(1), failures(2)
		t.Logf("%v runs: of %d comparisons, %d of equal sets fail, and %d with twice the latency", runs, trials, equal, slower)
		assert.LessOrEqual(t, equal, trials/20, "%v runs", runs)
		assert.Greater(t, slower, trials/2, "%v runs", runs)
	}
}
