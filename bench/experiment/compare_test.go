package experiment

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
)

// fakeTurn returns its figures at once, and logs the calls that it receives.
type fakeTurn struct {
	system string
	log    *[]string
	// perSecond is the throughput by step.
	perSecond map[string]float64
	guarantee Guarantee
	fail      string // step that fails
	failed    uint64 // number of failed operations in every step
}

func (t *fakeTurn) Begin(_ context.Context, s Setup) (*Opened, error) {
	if _, err := os.Stat(s.Dir); err != nil {
		return nil, err
	}
	*t.log = append(*t.log, t.system)
	return &Opened{Info: Info{Title: t.system, Guarantee: t.guarantee}}, nil
}

func (t *fakeTurn) Do(_ context.Context, s Step) (*bench.Result, error) {
	*t.log = append(*t.log, fmt.Sprintf("%s %s %g", t.system, s.Name, s.Rate))
	if s.Name == t.fail {
		return nil, errors.New("broken")
	}
	r := &bench.Result{Throughput: t.perSecond[s.Name], Failed: t.failed, Processes: []bench.ProcessUse{{PerMillion: 10}, {PerMillion: 20}}}
	r.Latency.P99 = 1000
	return r, nil
}

func (t *fakeTurn) Close() error {
	*t.log = append(*t.log, t.system+" ends")
	return nil
}

var stated = Guarantee{Copies: 3, Acknowledged: 3, Synced: 3, Sync: "all", Reads: Linearizable}

func config(t *testing.T, start func(System) (Turn, error), steps ...string) CompareConfig {
	systems, err := Select([]string{Etcd}, steps)
	require.NoError(t, err)
	chosen := systems[:0]
	for _, s := range systems {
		if s.Name == Etcd || s.Name == Kring {
			chosen = append(chosen, s)
		}
	}
	return CompareConfig{Systems: chosen, Rounds: 3, Data: Data{Duration: time.Second, Keys: 10, ValueSize: 128}, Dir: t.TempDir(), Start: start}
}

func TestRoundsAlternateAndEtcdsPeakDecidesTheRates(t *testing.T) {
	wantFiveTimesEtcd(t)
	var log []string
	peaks := []float64{1000, 9000, 9000}
	turns := 0
	c := config(t, func(s System) (Turn, error) {
		f := &fakeTurn{system: s.Name, log: &log, guarantee: stated, perSecond: map[string]float64{Put64: 5000, Put256: 6000, PutHalf: 500}}
		if s.Name == Etcd {
			f.perSecond = map[string]float64{Put64: peaks[turns] / 2, Put256: peaks[turns], PutHalf: 500}
			turns++
		}
		return f, nil
	}, Put64, Put256, PutHalf)
	r, err := RunCompare(t.Context(), c)
	require.NoError(t, err)
	assert.Equal(t, []string{
		"etcd", "etcd put-64 0", "etcd put-256 0", "etcd put-half 500", "etcd ends",
		"kring", "kring put-64 0", "kring put-256 0", "kring put-half 500", "kring ends",
		"kring", "kring put-64 0", "kring put-256 0", "kring put-half 500", "kring ends",
		"etcd", "etcd put-64 0", "etcd put-256 0", "etcd put-half 500", "etcd ends",
		"etcd", "etcd put-64 0", "etcd put-256 0", "etcd put-half 500", "etcd ends",
		"kring", "kring put-64 0", "kring put-256 0", "kring put-half 500", "kring ends",
	}, log)
	left, err := os.ReadDir(c.Dir)
	require.NoError(t, err)
	assert.Empty(t, left)

	require.NotEmpty(t, r.Comparisons)
	first := r.Comparisons[0]
	assert.Equal(t, Put64, first.Step)
	// The ratios by round are 5000 to 500, 4500 and 4500.
	assert.InDelta(t, 1.11, first.Ratio.Median, 0.01)
	assert.InDelta(t, 10, first.Ratio.Highest, 0.01)
	assert.False(t, first.Met, "5 × is wanted")
	assert.InDelta(t, 30, r.findSystem(Kring).findStep(Put64).Figures[0].CPU, 0.01, "of all servers")
}

func TestNoRateWithoutEtcd(t *testing.T) {
	var log []string
	c := config(t, func(s System) (Turn, error) { return &fakeTurn{system: s.Name, log: &log, guarantee: stated}, nil }, Put64, PutHalf)
	c.Systems = c.Systems[1:]
	_, err := RunCompare(t.Context(), c)
	require.NoError(t, err)
	assert.NotContains(t, strings.Join(log, ","), PutHalf)
}

func TestAFailureEndsTheRunAndTheTurn(t *testing.T) {
	var log []string
	c := config(t, func(s System) (Turn, error) {
		return &fakeTurn{system: s.Name, log: &log, guarantee: stated, fail: Put256}, nil
	})
	_, err := RunCompare(t.Context(), c)
	require.ErrorContains(t, err, "round 1, etcd: put-256: broken")
	assert.Equal(t, "etcd ends", log[len(log)-1])
	left, err := os.ReadDir(c.Dir)
	require.NoError(t, err)
	assert.Len(t, left, 1, "its logs may tell why")
}

// TestRatiosSayInWhatTheGuaranteesDiffer checks every format of the output.
func TestRatiosSayInWhatTheGuaranteesDiffer(t *testing.T) {
	wantFiveTimesEtcd(t)
	run := func(etcd Guarantee, failed uint64) (*Compare, string) {
		var log []string
		r, err := RunCompare(t.Context(), config(t, func(s System) (Turn, error) {
			f := &fakeTurn{system: s.Name, log: &log, guarantee: stated, perSecond: map[string]float64{Put64: 5000}}
			if s.Name == Etcd {
				f.guarantee, f.failed = etcd, failed
				f.perSecond = map[string]float64{Put64: 1000}
			}
			return f, nil
		}, Put64))
		require.NoError(t, err)
		var b bytes.Buffer
		require.NoError(t, errors.Join(r.WriteMarkdown(&b, "the command"), r.WriteText(&b), r.WriteJSON(&b)))
		return r, b.String()
	}
	_, text := run(stated, 0)
	assert.Contains(t, text, "5.00 (5.00–5.00) | ≥ 5 × | yes |")
	assert.NotContains(t, text, "nequal:")

	_, text = run(Guarantee{Copies: 3, Acknowledged: 2, Synced: 2, Sync: "a majority", Reads: Linearizable}, 0)
	assert.Contains(t, text, "| 5.00 (5.00–5.00), unequal: note 1 |", "Markdown")
	assert.Contains(t, text, "5.00 (5.00–5.00), unequal: note 1  ", "text")
	const note = "1. Unequal guarantees: copies that have an acknowledged write: kring 3, etcd 2; of those synced: kring 3, etcd 2."
	assert.Equal(t, 2, strings.Count(text, note))
	assert.Contains(t, text, `"of those synced: kring 3, etcd 2"`, "JSON")

	r, text := run(Guarantee{Copies: 3}, 0)
	assert.Nil(t, r.Comparisons[0].Ratio)
	assert.Contains(t, text, "| none: a side does not state its guarantee")

	r, text = run(stated, 7)
	assert.Nil(t, r.Comparisons[0].Ratio)
	assert.Contains(t, text, "| none: 7 operations of etcd failed in round 1 |")
}

func TestRatiosAreOfTheSameRound(t *testing.T) {
	side := func(rounds ...int) *MeasuredStep {
		s := &MeasuredStep{}
		for _, n := range rounds {
			s.Figures = append(s.Figures, TurnFigures{Round: n, Speed: Speed{Throughput: float64(100 * n)}})
		}
		return s
	}
	ratios, err := ratiosByRound(side(1, 2), side(2, 1), Throughput)
	require.NoError(t, err)
	assert.Equal(t, []float64{1, 1}, ratios)
	_, err = ratiosByRound(side(1, 2), side(1), Throughput)
	require.Error(t, err)
	_, err = ratiosByRound(side(1, 2), side(1, 3), Throughput)
	require.Error(t, err)
}

func TestARateThatWasNotHeldIsNotCompared(t *testing.T) {
	g := Goal{Of: Kring, Against: Etcd, Figure: P99}
	held := &MeasuredStep{Figures: []TurnFigures{{Round: 1, Speed: Speed{P99: 5}}}}
	late := &MeasuredStep{Figures: []TurnFigures{{Round: 1, Speed: Speed{P99: 5}}, {Round: 2, Speed: Speed{P99: 5, Unserved: 3}}}}
	assert.Empty(t, incomparableReason(held, held, g))
	assert.Equal(t, "etcd did not hold the rate in round 2", incomparableReason(held, late, g))
	assert.Equal(t, "kring has no such figure in round 1", incomparableReason(&MeasuredStep{Figures: []TurnFigures{{Round: 1}}}, held, g))
}

// Each operation writes 20 bytes for a user byte. In one round, the servers also prepare log files.
func TestDiskBytesDoNotDependOnTheRoundOfABurst(t *testing.T) {
	cell := func(rounds []TurnFigures) string {
		r := &Compare{Systems: []*Measured{{Name: Kring, Steps: []*MeasuredStep{{Name: Transfer64, Figures: rounds}}}}}
		row := r.tables()[1].Rows[0]
		return row[len(row)-1]
	}
	for burst := range 3 {
		var rounds []TurnFigures
		for _, rate := range []float64{1750, 250, 2000} {
			rounds = append(rounds, TurnFigures{Speed: Speed{Throughput: rate}, Disk: 20})
		}
		rounds[burst].Disk += 56000 / rounds[burst].Throughput
		assert.Equal(t, "34.0", cell(rounds), "burst in round %d", burst+1)
	}
	assert.Equal(t, "-", cell([]TurnFigures{{Speed: Speed{Throughput: 100}}}), "reads")
}

func TestSelect(t *testing.T) {
	all, err := SelectWithBaseline(Peers(), nil)
	require.NoError(t, err)
	require.Len(t, all, len(systems))
	assert.Equal(t, referenceSystem, all[0].Name, "its peak is the others' measure")
	own, err := Select(nil, []string{B64})
	require.NoError(t, err)
	require.Len(t, own, 1)
	assert.Equal(t, []string{B64}, own[0].Steps)
	_, err = Select([]string{"oracle"}, nil)
	require.ErrorContains(t, err, `unknown peer "oracle"`)
	_, err = Select(nil, []string{"scan"})
	require.ErrorContains(t, err, `unknown step "scan"`)
}

// TestGoalsAreMeasured checks that both systems of each goal run its step.
func TestGoalsAreMeasured(t *testing.T) {
	for _, g := range goals {
		for _, name := range []string{g.Of, g.Against} {
			found := false
			for _, s := range systems {
				for _, step := range s.Steps {
					found = found || s.Name == name && step == g.Step
				}
			}
			assert.True(t, found, "%s: %s does not take %s", g.Title, name, g.Step)
		}
	}
	assert.True(t, Goal{Figure: P99, Bound: 0.5}.Met(0.5))
	assert.False(t, Goal{Figure: P99, Bound: 0.5}.Met(0.6))
	assert.True(t, Goal{Figure: Throughput, Bound: 5}.Met(5))
}

func TestGoalsOfTransactions(t *testing.T) {
	r := &Compare{Systems: []*Measured{{Name: Kring, Info: Info{Guarantee: stated}, Steps: []*MeasuredStep{
		{Name: Put1, Figures: []TurnFigures{{Speed: Speed{P50: 1000}}}},
		{Name: Pair1, Figures: []TurnFigures{{Speed: Speed{P50: 3000}}}},
		{Name: TransferHot, Figures: []TurnFigures{{FewestOfAWorker: 9}, {FewestOfAWorker: 0}}},
		{Name: WideHot, Figures: []TurnFigures{{FewestOfAWorker: 1, Longest: 9e6}}},
		{Name: TransferKill, Figures: []TurnFigures{{FewestOfAWorker: 9, Longest: 1e6}, {FewestOfAWorker: 9, Longest: 3.1e6}}},
	}}}}
	require.NoError(t, r.computeRatios())
	require.Len(t, r.Comparisons, 1)
	assert.InDelta(t, 3, r.Comparisons[0].Ratio.Median, 0.01, "two keys against a PUT")
	var met []string
	for _, row := range r.progressTable().Rows {
		met = append(met, row[len(row)-1])
	}
	assert.Equal(t, []string{"no", "yes", "no"}, met, "the worst round decides")
}

// wantFiveTimesEtcd gives the first ratio a goal, until the test ends.
func wantFiveTimesEtcd(t *testing.T) {
	published := goals[0]
	t.Cleanup(func() { goals[0] = published })
	goals[0].Bound = 5
}
