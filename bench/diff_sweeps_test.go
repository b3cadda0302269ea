package bench

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// sweepsWith returns sweeps that held these rates, and missed 5% more.
func sweepsWith(knees ...float64) (all []*SweepResult) {
	for _, knee := range knees {
		all = append(all, &SweepResult{
			Format: ResultFormat, LimitP99: 1000, Settings: Settings{Workload: "a", Loop: "open", Rate: knee},
			Steps: []SweepStep{
				{Rate: knee / 2, P99: 100, Held: true}, {Rate: knee, P99: 900, Held: true}, {Rate: 1.05 * knee},
			},
		})
	}
	return all
}

func TestDiffOfSweeps(t *testing.T) {
	with := func(knee float64, change func(*SweepResult)) []*SweepResult {
		all := sweepsWith(knee)
		change(all[0])
		return all
	}
	limitedGenerator := func(r *SweepResult) { r.Steps[2].Bottleneck = true }
	for i, test := range []struct {
		before, after []*SweepResult
		ratio         float64
		verdict, note string
	}{
		{sweepsWith(1000), sweepsWith(1800), 1.8, verdictBetter, "each side ran once"},
		{sweepsWith(1000), sweepsWith(1200), 1.2, verdictUnknown, "--repeat 3"},
		{sweepsWith(1000), sweepsWith(1000), 1, verdictSame, ""},
		{sweepsWith(1000), sweepsWith(500), 0.5, verdictWorse, ""},
		{sweepsWith(990, 1000, 1010), sweepsWith(1190, 1200, 1210), 1.2, verdictBetter, ""},
		{sweepsWith(1000, 1000), sweepsWith(980, 980), 0.98, verdictSame, ""},
		{sweepsWith(500, 2000), sweepsWith(900, 3600), 1.8, verdictUnknown, "too wide"},
		{sweepsWith(1000), with(500, limitedGenerator), 0.5, verdictBound, "lower bound"},
		{with(1000, limitedGenerator), sweepsWith(2000), 2, verdictBound, "lower bound"},
		{sweepsWith(1000), with(2000, limitedGenerator), 2, verdictBetter, "lower bound"},
		{with(1000, func(r *SweepResult) { r.LimitP99 = 950 }),
			with(2000, func(r *SweepResult) { r.Steps[1].P99 = 990 }), 1, verdictUnknown, "same --p99-limit"},
		{sweepsWith(1000), with(100, func(r *SweepResult) { r.Steps[0].Held = false }), 0, verdictWorse, ""},
	} {
		all, notes, err := DiffSweeps(test.before, test.after, 0.05)
		require.NoError(t, err, i)
		require.InDelta(t, test.ratio, all[0].Ratio, 0.01, i)
		require.Equal(t, test.verdict, all[0].Verdict, i)
		require.Equal(t, test.verdict == verdictWorse, all[0].Regression, i)
		require.Contains(t, strings.Join(notes, "\n"), test.note, i)
	}
	for why, change := range map[string]func(*SweepResult){
		"repeat it":            func(r *SweepResult) { r.Interrupted = true },
		"held no rate":         func(r *SweepResult) { r.Steps[0].Held = false },
		`workload "b" and "a"`: func(r *SweepResult) { r.Settings.Workload = "b" },
	} {
		_, _, err := DiffSweeps(with(1000, change), sweepsWith(1000), 0.05)
		require.ErrorContains(t, err, why)
	}
}

func TestDiffSaysThatSingleRunsNeedRepeats(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	before := noisy(random, 1, 4, trouble{})
	after := *before[0]
	after.Latency.P99 /= 1.8
	all, notes, err := Diff(before, []*Result{&after}, 0.05)
	require.NoError(t, err)
	i := slices.IndexFunc(all, func(d Difference) bool { return d.Figure == "p99 (µs)" })
	require.Equal(t, verdictUnknown, all[i].Verdict)
	require.Contains(t, strings.Join(notes, "\n"), "--repeat 5")
}

func TestDiffPrintsSizesAsSizes(t *testing.T) {
	require.Equal(t, "120.0 MiB", (&Difference{Figure: "peak memory (bytes)"}).Format(120<<20))
	require.Equal(t, "1,000", new(Difference).Format(999.9999999999998))
	for value, text := range map[float64]string{0: "0", 123456: "123,456", 100: "100", 2.5: "2.5", 1e-5: "0.00001"} {
		require.Equal(t, text, new(Difference).Format(value))
	}
}
