package bench

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/seeded"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
)

// timeRange is a time since the start of the measured part.
type timeRange struct{ from, to time.Duration }

func (r timeRange) has(t time.Duration) bool { return r.from <= t && t < r.to }

// drawnRun is a run in stages, the troubles of its target, and those of its reader.
type drawnRun struct {
	*Memory
	stages                   Stages
	warmUp, interruptAt      time.Duration
	stalls, refuses, blocked timeRange
	workers                  int

	start      time.Time // of the measured part
	mu         sync.Mutex
	ended      []Observation // without the warm-up
	text, rows bytes.Buffer
}

// drawnLatency is that of a healthy target. It lets no answer arrive at the border of a second.
const drawnLatency = 1234567 * time.Nanosecond

func drawRun(seed uint64) *drawnRun {
	random := rand.New(rand.NewPCG(seed, 0))
	d := &drawnRun{warmUp: time.Duration(random.IntN(2)) * time.Second, interruptAt: time.Hour, workers: 256}
	for left := 1 + random.IntN(4); left > 0; left-- {
		s := Stage{Duration: time.Duration(2+random.IntN(6)) * time.Second / 2, From: float64(10 + random.IntN(30))}
		s.To = s.From
		switch random.IntN(4) {
		case 0:
			s.From = 0
		case 1:
			d.stages = append(d.stages, Stage{Duration: s.Duration})
		}
		d.stages = append(d.stages, s)
	}
	moment := func() time.Duration { return time.Duration(random.Int64N(int64(d.stages.duration()))) }
	for _, r := range []*timeRange{&d.stalls, &d.refuses, &d.blocked} {
		r.from = moment()
		r.to = r.from + time.Duration(min(1, random.IntN(3)))*moment()/2
	}
	if random.IntN(3) == 0 {
		d.interruptAt = moment()
	}
	if random.IntN(3) == 0 {
		d.workers = 4 // a stall leaves operations unsent
	}
	return d
}

func (d *drawnRun) Put(ctx context.Context, _, _ []byte) (uint64, error) {
	now, took := time.Since(d.start), drawnLatency
	if d.stalls.has(now) {
		took += d.stalls.to - now
	}
	select {
	case <-ctx.Done():
		return 0, kverr.New(kverr.Deadline, "")
	case <-time.After(took):
	}
	if d.refuses.has(now) {
		return 0, kverr.New(kverr.Busy, "")
	}
	return 0, nil
}

// Write is the file of the histograms. It blocks as long as the text does.
func (d *drawnRun) Write(p []byte) (int, error) {
	if now := time.Since(d.start); d.blocked.has(now) {
		<-time.After(d.blocked.to - now)
	}
	return len(p), nil
}

func (d *drawnRun) run(t *testing.T) (r *Result) {
	synctest.Test(t, func(t *testing.T) {
		d.Memory, d.start = NewMemory(), time.Now().Add(d.warmUp)
		ctx, cancel := context.WithDeadline(t.Context(), d.start.Add(d.interruptAt))
		defer cancel()
		printer, table := NewPrinter(&d.text), NewCSV(&d.rows)
		r = runMix(ctx, t, Config{
			Target: d, Workload: mixOf(t, "put", 10, 16), Stages: d.stages, WarmUp: d.warmUp, Unverified: true,
			Pace: Pace{Workers: d.workers, MaxLag: time.Second}, Histograms: NewHistogramLog(d),
			Thresholds: Thresholds{MinRate: 1},
			OnSecond: func(s Second) {
				_, err := d.Write(nil)
				if err == nil {
					printer.Second(s)
					table.Second(s)
				}
			},
			Observe: func(o Observation) {
				d.mu.Lock()
				defer d.mu.Unlock()
				if !o.Intended.Before(d.start) {
					d.ended = append(d.ended, o)
				}
			},
		})
		printer.Summary(r)
	})
	return r
}

// count returns the answered, the failed and the waiting operations whose time is in a period, which is in seconds.
func (d *drawnRun) count(from, to float64, timeOf func(Observation) time.Time) (n [3]uint64) {
	for _, o := range d.ended {
		switch at := timeOf(o).Sub(d.start).Seconds(); {
		case at < from || at >= to:
		case o.Err == nil:
			n[0]++
		case kverr.CodeOf(o.Err) == kverr.Busy:
			n[1]++
		default:
			n[2]++
		}
	}
	return n
}

// TestPartsOfARunAddUp draws runs with pauses, ramps, stalls, failures, interruptions and a blocked output. Each part
// of a result must have the operations that an observer has seen in its period, and the parts must add up to the whole.
func TestPartsOfARunAddUp(t *testing.T) {
	slowtest.Mark(t)
	for seed := range seeded.Each(t, 1, 40) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			d := drawRun(seed)
			r := d.run(t)
			t.Logf("stall %v, refusals %v, blocked %v\n%s", d.stalls, d.refuses, d.blocked, &d.text)
			d.checkSeconds(t, r)
			d.checkStages(t, r)

			trouble := max(d.stalls.to-d.stalls.from, 0) + max(d.refuses.to-d.refuses.from, 0)
			require.LessOrEqual(t, longestOutage(r), trouble.Seconds()+1, "a pause is no outage")
			require.LessOrEqual(t, r.Account.Outage, trouble.Seconds()+0.01)

			var operations, seconds, rate float64
			text := d.text.String()
			line := text[strings.LastIndex(text, fmt.Sprint("\n", r.Operations, " operations in")):]
			_, err := fmt.Sscanf(line, "\n%g operations in %g s: %g/s", &operations, &seconds, &rate)
			require.NoError(t, err)
			require.InDelta(t, operations, seconds*rate, 0.05*rate+0.5*seconds+0.1, "the summary divides")
		})
	}
}

func (d *drawnRun) checkSeconds(t *testing.T, r *Result) {
	rows, err := csv.NewReader(&d.rows).ReadAll()
	require.NoError(t, err)
	require.Len(t, rows, 1+len(r.Seconds))
	var sum Account
	from := 0.0
	for i, s := range r.Seconds {
		require.InDelta(t, from, s.At-s.Length, 1e-6)
		to := s.At
		if i == len(r.Seconds)-1 {
			to = math.Inf(1)
		} else {
			require.True(t, s.Length >= 0.5 && s.Length <= 2, "second %d lasts %g s", i, s.Length)
		}
		got := [3]uint64{s.Operations, s.Errors["busy"], s.CutOff}
		require.Equal(t, d.count(from, to, func(o Observation) time.Time { return o.End }), got, "second %d", i)
		require.InDelta(t, float64(s.Operations), s.PerSecond*s.Length, 1e-6)
		require.Equal(t, []string{fmt.Sprint(got[0]), strconv.FormatFloat(s.PerSecond, 'f', -1, 64),
			fmt.Sprint(got[1])},
			[]string{rows[i+1][2], rows[i+1][3], rows[i+1][8]})
		sum.add(got, s.Skipped+s.Unsent)
		from = s.At
	}
	sum.requireEqualCounts(t, r.Account)
}

func (d *drawnRun) checkStages(t *testing.T, r *Result) {
	var sum Account
	for i, s := range r.Stages {
		got, end := [3]uint64{s.Answered, s.Failed, s.Waiting}, s.At+d.stages[i].Duration.Seconds()
		require.Equal(t, d.count(s.At, end, func(o Observation) time.Time { return o.Intended }), got, "stage %d", i)
		require.Equal(t, s.Due, s.Answered+s.Failed+s.Waiting+s.Unsent)
		sum.add(got, s.Unsent)
	}
	sum.requireEqualCounts(t, r.Account)
	if i := r.firstMissedStage(); i >= 0 {
		own, _, _ := strings.Cut(r.Verdict(), ";")
		require.Contains(t, own, fmt.Sprintf("p99 %s, %d failed", formatMicros(r.Stages[i].Latency.P99),
			r.Stages[i].Failed))
	}
	var rate float64
	if _, err := fmt.Sscanf(r.Thresholds[0].Text, "%g/s held", &rate); err == nil {
		seconds := min(d.interruptAt, d.stages.duration()).Seconds()
		require.InDelta(t, float64(r.Account.Due), rate*seconds, 2+0.02*float64(r.Account.Due),
			"only the stages that ran")
	}
}

func (a *Account) add(ended [3]uint64, unsent uint64) {
	a.Answered += ended[0]
	a.Failed += ended[1]
	a.Waiting += ended[2]
	a.Unsent += unsent
}

func (a *Account) requireEqualCounts(t *testing.T, b *Account) {
	t.Helper()
	require.Equal(t, []uint64{b.Answered, b.Failed, b.Waiting, b.Unsent},
		[]uint64{a.Answered, a.Failed, a.Waiting, a.Unsent})
}

func TestPauseIsNoOutage(t *testing.T) {
	const second = time.Second
	run := func(d *drawnRun) *Result {
		d.stages, d.workers = Stages{{4 * second, 25, 25}, {5 * second, 0, 0}, {4 * second, 25, 25}}, 256
		return d.run(t)
	}
	r := run(&drawnRun{interruptAt: time.Hour, refuses: timeRange{second, second + 1}})
	require.EqualValues(t, 1, r.Failed)
	require.Less(t, longestOutage(r), 0.1)
	r = run(&drawnRun{interruptAt: time.Hour, refuses: timeRange{10 * second, 12 * second}})
	require.InDelta(t, 2, longestOutage(r), 0.1)
	r = run(&drawnRun{interruptAt: 11*second + 1, stalls: timeRange{5 * second, time.Hour}})
	require.InDelta(t, 2, r.Account.Outage, 0.01)
}

func TestLastAnswersMakeNoPeak(t *testing.T) {
	d := &drawnRun{stages: Stages{{3 * time.Second, 900, 900}}, interruptAt: time.Hour, workers: 8}
	r := d.run(t)
	require.Greater(t, r.Elapsed, 3.0)
	require.Len(t, r.Seconds, 3)
}

func TestPeriodsOfAChangeStayInTheirStage(t *testing.T) {
	stages, err := ParseStages("3s:0-20,8s:20,1s:0,3s:60")
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		c := &scriptedCluster{Memory: NewMemory(), began: time.Now(), script: []scriptedOperation{{"join", "n4",
			5.4, 7.4}}}
		r := runMix(t.Context(), t, Config{
			Target: c, Events: c, Workload: mixOf(t, "put", 10, 16), Stages: stages, Pace: Pace{Workers: 8},
		})
		require.Equal(t, []float64{3, 5}, bordersOf(r.Changes[0].Before))
		require.Equal(t, []float64{8, 11}, bordersOf(r.Changes[0].After))
	})
}

func TestSeedOfASummaryReplaysItsRun(t *testing.T) {
	run := func(mix *Mix, workers int) (operations []string, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			r := runMix(t.Context(), t, Config{
				Target: NewMemory(), Workload: mix, Pace: Pace{Rate: 50, Workers: workers}, Duration: time.Second,
				Observe: func(o Observation) {
					mu.Lock()
					defer mu.Unlock()
					operations = append(operations, fmt.Sprintf("%v %v %s", o.Intended, o.Kind, o.Key))
				},
			})
			seed = r.Settings.Seed
		})
		return operations, seed
	}
	mix := mixOf(t, "put,delete,incr", 100_000, 16)
	first, firstSeed := run(mix, 16)
	repeat, repeatSeed := run(mix, 16)
	require.NotEqual(t, first, repeat)
	for seed, want := range map[uint64][]string{firstSeed: first, repeatSeed: repeat} {
		again := mixOf(t, mix.Name(), 100_000, 16)
		again.Seed = seed
		got, _ := run(again, 3)
		require.Equal(t, want, got)
	}
}

func TestSummaryOfAMixFitsOneScreen(t *testing.T) {
	r := runOnFaultyStore(t, mixOf(t, strings.Join(kindNames[:], ","), 25, 64), "true conflict")
	r.Settings.Loop, r.Notes, r.Generator.Notes = "open", nil, nil
	var text bytes.Buffer
	NewPrinter(&text).Summary(r)
	require.LessOrEqual(t, strings.Count(text.String(), "\n"), 24, text.String())
}

// saved returns v as a later command reads it from a file.
func saved[T any](t *testing.T, v *T) (read *T) {
	text, err := json.Marshal(v)
	require.NoError(t, err)
	require.NoError(t, json.Unmarshal(text, &read))
	return read
}

func TestDiffRefusesWhatEndedInAnError(t *testing.T) {
	for why, change := range map[string]func(*Result){
		"read back wrong": func(r *Result) { r.Errors = map[string]uint64{"corrupt": 1} },
		"in the warm-up":  func(r *Result) { r.Notes = []string{"the first wrong answer: key"} },
		"all of 5":        func(r *Result) { r.Operations, r.Failed = 0, 5 },
		"its --stages":    func(r *Result) { r.Interrupted = true },
	} {
		runs := repeats(100, 100, 100)
		for _, r := range runs {
			r.Settings.Stages = "1s:5,1s:50"
		}
		change(runs[2])
		runs[2] = saved(t, runs[2])
		_, _, err := Diff(runs[:1], runs[1:], 0.05)
		require.ErrorContains(t, err, why)
		_, _, err = Diff(runs[1:], runs[:1], 0.05)
		require.ErrorContains(t, err, why)
	}
	for why, failure := range map[string]error{"wrong answer": nil, "before it had found": kverr.New(kverr.Busy, "")} {
		r, err := Sweep{
			Config: Config{Target: NewMemory(), Workload: mixOf(t, "put", 1, 16), Pace: Pace{Rate: 10}, Duration: 1},
			Limit:  time.Second,
			measure: func(_ context.Context, p Pace) (*Result, error) {
				r := repeats(p.Rate)[0]
				r.Latency.P99 = 1
				if p.Rate == 10 {
					return r, nil
				}
				r.Notes = []string{"the first wrong answer: key"}
				return r, failure
			},
		}.Run(t.Context())
		require.Error(t, err)
		_, _, err = DiffSweeps([]*SweepResult{saved(t, r)}, []*SweepResult{r}, 0.05)
		require.ErrorContains(t, err, why)
	}
}

func TestDiffDoesNotKnowWhatItsIntervalLeavesOpen(t *testing.T) {
	d := diff(t, repeats(50, 200), repeats(51, 201), 0.05)["operations a second"]
	require.Equal(t, "not known", d.Verdict, "%g to %g", *d.Low, *d.High)

	runs := repeats(100, 100, 100, 100)
	for i, failed := range []uint64{40, 280, 250, 270} {
		runs[i].Operations, runs[i].Failed = 1000-failed, failed
	}
	require.Equal(t, "not known", diff(t, runs[:2], runs[2:], 0.05)["share that failed"].Verdict)
}
