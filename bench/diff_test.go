package bench

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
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
	assert.Equal(t, []any{verdictSlightlyWorse, false}, []any{d.Verdict, d.Regression}, "within the bound")
	d = diff(t, steady, repeats(140, 60, 110, 50), 0.05)[figure]
	assert.Less(t, d.Ratio, 0.9)
	assert.Equal(t, []any{verdictUnknown, false}, []any{d.Verdict, d.Regression}, "which may be chance")
	d = diff(t, repeats(100), repeats(90), 0.05)[figure]
	assert.Nil(t, d.Low)
	assert.True(t, d.Regression, "a single short run each: the ratio alone decides")
	assert.False(t, diff(t, repeats(100), repeats(96), 0.05)[figure].Regression)

	failing := repeats(100)
	failing[0].Operations, failing[0].Failed = 10_000, 100
	assert.True(t, diff(t, repeats(100), failing, 0.05)["share that failed"].Regression)
	assert.Equal(t, verdictSame, diff(t, failing, failing, 0.05)["share that failed"].Verdict)
	assert.Equal(t, verdictBetter, diff(t, failing, repeats(100), 0.05)["share that failed"].Verdict)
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

	other = repeats(100)
	other[0].Settings.Verified = !other[0].Settings.Verified
	_, notes, err = Diff(repeats(100), other, 0.05)
	require.NoError(t, err, "earlier releases did not verify short values")
	assert.Contains(t, strings.Join(notes, "\n"), "verified their answers")
}

func TestStudent(t *testing.T) {
	got := []float64{studentCriticalValue(1, 0.05), studentCriticalValue(2, 0.05), studentCriticalValue(4, 0.05), studentCriticalValue(5, 0.01), studentCriticalValue(30, 0.05), studentCriticalValue(9, 0.001)}
	assert.InDeltaSlice(t, []float64{12.706, 4.303, 2.776, 4.032, 2.042, 4.781}, got, 0.001)
}

// trouble is what a simulated run suffers.
type trouble struct {
	slower  float64 // multiplies the p99, if not 0
	failing float64 // chance of each operation
	refuses float64 // seconds in which all operations fail
	stalls  float64 // seconds for which all operations wait. The loop is closed, so the p99 stays
	runs    int     // number of affected runs; 0: all
}

// noisy returns runs of 1,000 operations a second with 15 figures. Each figure varies by 10% between the runs, and by
// another 10% to 20% between the seconds.
func noisy(random *rand.Rand, runs, seconds int, suffered trouble) (all []*Result) {
	vary := func(usual, by float64) float64 { return usual * math.Exp(by*random.NormFloat64()) }
	some := func(usual float64) float64 { return vary(usual, 0.1) }
	for run := range runs {
		tr := suffered
		if tr.runs > 0 && run >= tr.runs {
			tr = trouble{}
		}
		latency := func() Summary {
			slower := max(tr.slower, 1)
			return Summary{P50: some(100), P99: some(900 * slower), P999: some(2000 * slower), Max: vary(20e3, 0.8) + tr.stalls*1e6}
		}
		r := &Result{
			Format: ResultFormat, Throughput: some(1000), Latency: latency(), DiskPerUserByte: some(5),
			Processes: []ProcessUse{{PerMillion: some(30), PeakMemory: uint64(some(1e8))}}, Kinds: map[string]ByKind{},
		}
		for _, kind := range kindNames[:4] {
			r.Kinds[kind] = ByKind{Latency: latency()}
		}
		begin, l := 1+3*random.Float64(), r.Latency
		for i := range seconds {
			out := max(0, min(float64(i+1), begin+tr.refuses)-max(float64(i), begin))
			failed := uint64(min(1000, max(0, math.Round(1000*(out+tr.failing)+math.Sqrt(1000*tr.failing)*random.NormFloat64()))))
			r.Operations, r.Failed = r.Operations+1000-failed, r.Failed+failed
			r.Seconds = append(r.Seconds, Second{
				Length: 1, Operations: 1000 - failed, PerSecond: some(r.Throughput) * float64(1000-failed) / 1000,
				P50: vary(l.P50, 0.2), P99: vary(l.P99, 0.2), P999: vary(l.P999, 0.2), Errors: map[string]uint64{"busy": failed},
			})
		}
		all = append(all, r)
	}
	return all
}

func TestDiffTellsWorseFromEqual(t *testing.T) {
	slowtest.Mark(t)
	const trials = 300
	for _, test := range []struct {
		name          string
		before, after trouble
		figure        string // the figure that must be worse; empty: the sets are equal
	}{
		{"equal", trouble{}, trouble{}, ""},
		{"equal with rare failures", trouble{failing: 0.002}, trouble{failing: 0.002}, ""},
		{"equal with many failures", trouble{failing: 0.05}, trouble{failing: 0.05}, ""},
		{"equal with a failover", trouble{refuses: 1.5}, trouble{refuses: 1.5}, ""},
		{"1% fail", trouble{}, trouble{failing: 0.01}, "share that failed"},
		{"1% more fail", trouble{failing: 0.02}, trouble{failing: 0.03}, "share that failed"},
		{"an outage in one run", trouble{}, trouble{refuses: 1, runs: 1}, "longest outage (s)"},
		{"a longer outage", trouble{refuses: 1.5}, trouble{refuses: 2.5}, "longest outage (s)"},
		{"a stall in one run", trouble{}, trouble{stalls: 1, runs: 1}, "longest outage (s)"},
		{"a doubled p99", trouble{}, trouble{slower: 2}, "p99 (µs)"},
	} {
		for _, runs := range [][2]int{{1, 1}, {1, 4}, {2, 2}, {5, 5}} {
			random, wrong := rand.New(rand.NewPCG(1, uint64(runs[0]))), 0
			for range trials {
				all, _, err := Diff(noisy(random, runs[0], 10, test.before), noisy(random, runs[1], 10, test.after), 0.05)
				require.NoError(t, err)
				found := slices.ContainsFunc(all, func(d Difference) bool { return d.Regression && (test.figure == "" || d.Figure == test.figure) })
				if found != (test.figure != "") {
					wrong++
				}
			}
			t.Logf("%s, %v runs: %d of %d verdicts are wrong", test.name, runs, wrong, trials)
			assert.LessOrEqual(t, wrong, trials/20, "%s, %v runs", test.name, runs)
		}
	}
}

func TestAWorseRunDoesNotExcuseItself(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	before, after := noisy(random, 1, 10, trouble{}), noisy(random, 1, 10, trouble{})
	assert.False(t, diff(t, before, after, 0.05)["p99 (µs)"].Regression)
	after[0].Latency.P99, after[0].Seconds[4].P99, after[0].Seconds[5].P99 = 400e3, 500e3, 300e3
	d := diff(t, before, after, 0.05)["p99 (µs)"]
	assert.True(t, d.Regression, "two bad seconds")
	assert.Greater(t, *d.Low, 1.0)

	before, after = noisy(random, 1, 5, trouble{}), noisy(random, 1, 5, trouble{slower: 2.5})
	before[0].Seconds[0].P99 *= 10
	assert.True(t, diff(t, before, after, 0.05)["p99 (µs)"].Regression, "the first second is cold")

	before, after = noisy(random, 3, 10, trouble{}), slices.Concat(noisy(random, 2, 10, trouble{slower: 2.5}), noisy(random, 1, 10, trouble{slower: 300}))
	assert.True(t, diff(t, before, after, 0.05)["p99 (µs)"].Regression, "one run is far worse than the others")

	all := diff(t, noisy(random, 1, 3600, trouble{}), noisy(random, 1, 3600, trouble{refuses: 1}), 0.05)
	assert.Equal(t, []bool{false, true}, []bool{all["share that failed"].Regression, all["longest outage (s)"].Regression}, "a second of an hour")
}
