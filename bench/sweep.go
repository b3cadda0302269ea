package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/kringdb/kring/proto/kverr"
)

// Sweep searches for the knee of throughput against latency: the highest rate of an open loop that the target holds.
//
// The rate grows by the factor Growth until the target does not hold it. Then the gap is halved Refine times. A rate is
// held if the Account of its step says so, and its p99 is at most Limit. A rate that is not held gets a second step,
// because other programs may have disturbed the first. If the generator was the bottleneck at the rate that ended the sweep,
// the knee is a lower bound, and the result says so.
type Sweep struct {
	// Config describes each step. Pace.Rate is the rate of the first step. If it is 0, a closed loop runs first for one
	// step, and the first rate is a tenth of its throughput.
	Config
	Growth float64 // must be above 1; default 1.5
	Steps  int     // maximum number of steps with a growing rate; default 20
	Refine int     // number of halvings; default 3, negative for none
	// Limit is the highest allowed p99. 0 means ten times the p99 of the first step.
	Limit time.Duration
	// Beyond continues past the knee with doubling rates, up to this multiple of it. 0: the sweep ends at the knee.
	Beyond float64
	OnStep func(SweepStep)

	// measure runs one step. Tests replace it.
	measure func(ctx context.Context, p Pace) (*Result, error)
}

const (
	defaultGrowth         = 1.5
	defaultSteps          = 20
	defaultBisections     = 3
	sweepInitialRateShare = 0.1 // share of the closed loop's throughput
	sweepP99LimitFactor   = 10  // multiple of the first step's p99
)

// SweepStep is the result of one rate. Times are in microseconds.
type SweepStep struct {
	Rate       float64 `json:"rate"` // scheduled operations a second
	Throughput float64 `json:"operations_per_second"`
	P50        float64 `json:"p50_us"`
	P99        float64 `json:"p99_us"`
	P999       float64 `json:"p999_us"`
	Failed     uint64  `json:"failed"`
	Unknown    uint64  `json:"outcome_unknown,omitempty"` // included in Failed
	Unsent     uint64  `json:"unsent"`                    // see Result.Dropped
	CPUShare   float64 `json:"generator_cpu_share"`
	Bottleneck bool    `json:"generator_bottleneck"`
	Held       bool    `json:"held"`
	Why        string  `json:"why,omitempty"` // reason why the rate was not held
}

// SweepResult is the result of a sweep.
type SweepResult struct {
	Format   int         `json:"format"`
	Started  time.Time   `json:"started"`
	Target   Description `json:"target"`
	Settings Settings    `json:"settings"`
	Machine  Machine     `json:"machine"`
	Versions Versions    `json:"versions"`
	LimitP99 float64     `json:"limit_p99_us"`
	Closed   *SweepStep  `json:"closed_loop,omitempty"` // its throughput determined the first rate
	Steps    []SweepStep `json:"steps"`                 // sorted by rate
	Knee     float64     `json:"knee"`                  // highest rate that was held; 0 if none was
	// LowerBound is true if the target may hold more: no higher rate was tried, or the generator could not produce it.
	LowerBound bool   `json:"lower_bound"`
	Verdict    string `json:"verdict"`

	Interrupted bool        `json:"interrupted,omitempty"` // the context ended the sweep early
	Events      []Event     `json:"events,omitempty"`      // events of all steps, in seconds since Started
	Notes       []string    `json:"notes,omitempty"`       // notes of all steps
	Thresholds  []Threshold `json:"thresholds,omitempty"`
}

// Run sweeps until it finds the knee. If a step fails or ctx ends, Run returns the error with the result so far.
func (s Sweep) Run(ctx context.Context) (*SweepResult, error) {
	if err := s.setDefaults(); err != nil {
		return nil, err
	}
	r := &SweepResult{Format: ResultFormat, Started: time.Now().UTC(), LimitP99: nanosToMicros(int64(s.Limit))}
	err := s.searchKnee(ctx, r)
	slices.SortFunc(r.Steps, func(a, b SweepStep) int {
		if a.Rate < b.Rate {
			return -1
		}
		return 1
	})
	r.setKneeAndVerdict()
	r.Interrupted = ctx.Err() != nil
	if err != nil && len(r.Steps) > 0 {
		r.Verdict += cutShortSuffix
	}
	if least := s.Thresholds.MinRate; least > 0 {
		r.Thresholds = []Threshold{{Name: "min_rate", Met: r.Knee >= least, Text: fmt.Sprintf("%.1f/s held, at least %g/s required", r.Knee, least)}}
	}
	return r, err
}

// cutShortSuffix ends the verdict of a sweep that an error or an interruption has ended.
const cutShortSuffix = "; the sweep was cut short"

// Err returns an error if the sweep ended before it had found the capacity. It also works for a saved result.
func (r *SweepResult) Err() error {
	switch {
	case hasWrongAnswer(r.Notes):
		return errors.New("a sweep ended at a wrong answer, which its notes describe")
	case r.Interrupted || len(r.Steps) == 0 || strings.HasSuffix(r.Verdict, cutShortSuffix):
		return errors.New("a sweep ended before it had found the capacity")
	}
	return nil
}

// Check returns the error with which Run would refuse the settings.
func (s Sweep) Check() error { return s.setDefaults() }

func (s *Sweep) setDefaults() error {
	if s.Growth == 0 {
		s.Growth = defaultGrowth
	}
	s.Steps = orDefault(s.Steps, defaultSteps)
	if s.Refine == 0 {
		s.Refine = defaultBisections
	}
	if s.measure == nil {
		s.measure = s.runAtPace
	}
	switch {
	case !(s.Growth > 1) || math.IsInf(s.Growth, 0):
		return fmt.Errorf("rates that grow by %g: it must be above 1, such as 1.5", s.Growth)
	case s.Beyond != 0 && !(s.Beyond > 1), math.IsInf(s.Beyond, 0):
		return fmt.Errorf("a sweep up to %g times the knee: it must be above 1, such as 3", s.Beyond)
	case s.Limit < 0:
		return errors.New("the limit of p99 must not be negative")
	case s.Duration <= 0 || s.Operations > 0:
		return errors.New("a sweep needs the duration of a step, and no number of operations")
	}
	return s.Validate()
}

func (s *Sweep) runAtPace(ctx context.Context, p Pace) (*Result, error) {
	c := s.Config
	c.Pace = p
	runner, err := NewRunner(c)
	if err != nil {
		return nil, err
	}
	return runner.Run(ctx)
}

func (s *Sweep) searchKnee(ctx context.Context, r *SweepResult) error {
	rate := s.Pace.Rate
	if rate == 0 {
		res, err := s.runStep(ctx, r, Pace{})
		if err != nil {
			return err
		}
		closed := stepOf(0, res)
		r.Closed = &closed
		if rate = sweepInitialRateShare * closed.Throughput; rate == 0 {
			return errors.New("a closed loop got no answer")
		}
	}
	var held, missed float64
	for n := 0; n < s.Steps && missed == 0 && rate <= maxRate; n++ {
		step, err := s.tryRate(ctx, r, rate)
		switch {
		case err != nil:
			return err
		case step.Held:
			held, rate = rate, rate*s.Growth
		default:
			missed = rate
		}
	}
	for n := 0; n < s.Refine && held > 0 && missed > 0; n++ {
		rate = (held + missed) / 2
		step, err := s.tryRate(ctx, r, rate)
		switch {
		case err != nil:
			return err
		case step.Held:
			held = rate
		default:
			missed = rate
		}
	}
	return s.runOverloadSteps(ctx, r, held, missed)
}

// runOverloadSteps offers multiples of the knee. Each rate gets one step, because the target is not expected to hold
// it.
func (s *Sweep) runOverloadSteps(ctx context.Context, r *SweepResult, knee, missed float64) error {
	for times := 1.5; knee > 0 && missed > 0 && s.Beyond > 0; times *= 2 {
		p := s.Pace
		p.Rate = min(min(times, s.Beyond)*knee, maxRate)
		if p.Rate > missed {
			res, err := s.runStep(ctx, r, p)
			if err != nil {
				return err
			}
			s.recordStep(r, evaluateStep(p.Rate, res, r.LimitP99))
		}
		if times >= s.Beyond || p.Rate == maxRate {
			break
		}
	}
	return nil
}

func (s *Sweep) recordStep(r *SweepResult, step SweepStep) {
	r.Steps = append(r.Steps, step)
	if s.OnStep != nil {
		s.OnStep(step)
	}
}

// tryRate runs one step of an open loop, and adds it to the result.
func (s *Sweep) tryRate(ctx context.Context, r *SweepResult, rate float64) (SweepStep, error) {
	p := s.Pace
	p.Rate = rate
	var step SweepStep
	for range 2 {
		res, err := s.runStep(ctx, r, p)
		if err != nil {
			return step, err
		}
		if r.LimitP99 == 0 { // all other rates are compared with this one, so it gets two steps
			again, err := s.runStep(ctx, r, p)
			if err != nil {
				return step, err
			}
			if again.Latency.P99 < res.Latency.P99 {
				res = again
			}
			r.LimitP99 = sweepP99LimitFactor * res.Latency.P99
		}
		step = evaluateStep(rate, res, r.LimitP99)
		if step.Held {
			break
		}
	}
	s.recordStep(r, step)
	return step, nil
}

func (s *Sweep) runStep(ctx context.Context, r *SweepResult, p Pace) (*Result, error) {
	res, err := s.measure(ctx, p)
	if err != nil {
		return nil, err
	}
	r.addEventsAndNotes(res)
	if r.Settings.Workload != "" { // the seed of the first step replays the sweep
		res.Settings.Seed = r.Settings.Seed
	}
	r.Target, r.Settings, r.Machine, r.Versions = res.Target, res.Settings, res.Machine, res.Versions
	if err := ctx.Err(); err != nil { // an incomplete step says nothing
		return nil, fmt.Errorf("the sweep was cut short: %w", err)
	}
	// Above a rate that was measured, a step in which everything fails is a result.
	isWrong := res.Errors[kverr.Name(kverr.Corrupt)] > 0 || hasWrongAnswer(res.Notes)
	if err := res.Err(); err != nil && (len(r.Steps) == 0 || isWrong) {
		return nil, err
	}
	return res, nil
}

func stepOf(rate float64, res *Result) SweepStep {
	return SweepStep{
		Rate: rate, Throughput: res.Throughput, P50: res.Latency.P50, P99: res.Latency.P99, P999: res.Latency.P999, Failed: res.Failed,
		Unsent: res.Dropped(), CPUShare: res.Generator.CPUShare, Bottleneck: res.Generator.Bottleneck,
		Unknown: res.Errors[kverr.Name(kverr.OutcomeUnknown)],
	}
}

// addEventsAndNotes adds the events and the new notes of a step. If the generator has missed a rate, a note says why.
func (r *SweepResult) addEventsAndNotes(step *Result) {
	for _, e := range step.Events {
		r.Events = append(r.Events, Event{At: step.Started.Sub(r.Started).Seconds() + e.At, Label: e.Label})
	}
	notes := step.Notes
	if rate := step.Settings.Rate; step.Generator.Bottleneck && !step.Held() {
		prefix := fmt.Sprintf("at %s/s, ", formatCount(rate))
		if !slices.ContainsFunc(r.Notes, func(note string) bool { return strings.HasPrefix(note, prefix) }) {
			notes = append(slices.Clone(notes), prefix+strings.Join(step.Generator.Notes, "; "))
		}
	}
	for _, note := range notes {
		if note != closedLoopNote && !slices.Contains(r.Notes, note) { // a sweep reports no latency of its closed loop
			r.Notes = append(r.Notes, note)
		}
	}
}

// evaluateStep returns the step for the result of an open loop. limit is the highest allowed p99.
func evaluateStep(rate float64, res *Result, limit float64) SweepStep {
	s := stepOf(rate, res)
	p99, known := res.p99()
	switch held := res.sustainedRate(rate); {
	case held && known && p99 <= limit:
		s.Held = true
	case s.Bottleneck:
		s.Why = "the generator was the bottleneck"
	case !held:
		s.Why = fmt.Sprintf("only %.0f%% succeeded in time", 100*min(s.Throughput/rate, minInTimeShare))
	case !known:
		s.Why = "over 1% got no answer"
	default:
		s.Why = "p99 above " + formatMicros(limit)
	}
	return s
}

// setKneeAndVerdict finds the knee in the sorted steps: the highest rate below the first one that was not held. It
// ignores higher rates, even if they were held.
func (r *SweepResult) setKneeAndVerdict() {
	var missed *SweepStep
	for i := range r.Steps {
		if !r.Steps[i].Held {
			missed = &r.Steps[i]
			break
		}
		r.Knee = r.Steps[i].Rate
	}
	r.LowerBound = missed == nil || missed.Bottleneck
	switch {
	case missed == nil && r.Knee == 0:
		r.Verdict = "nothing was measured"
	case missed == nil:
		r.Verdict = fmt.Sprintf("%s/s held: every rate that was tried", formatCount(r.Knee))
	case r.Knee == 0:
		r.Verdict = fmt.Sprintf("no rate held: the first was %s/s, and %s; try a lower --rate", formatCount(missed.Rate), missed.Why)
	case missed.Bottleneck:
		r.Verdict = fmt.Sprintf("%s/s held; the target may hold more, but the load generator could not send %s/s", formatCount(r.Knee), formatCount(missed.Rate))
	default:
		r.Verdict = fmt.Sprintf("%s/s held; not %s/s: %s", formatCount(r.Knee), formatCount(missed.Rate), missed.Why)
	}
}

// WriteJSON writes the result as indented JSON.
func (r *SweepResult) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	if err := e.Encode(r); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	return nil
}

// Step prints one line of a sweep. It can serve as Sweep.OnStep.
func (p *Printer) Step(s SweepStep) {
	if !p.wroteHeader {
		p.wroteHeader = true
		p.printf("%9s %9s %9s %9s %9s %9s %9s  %s\n", "rate/s", "ops/s", "p50", "p99", "p99.9", "failed", "generator", "held")
	}
	held := "yes"
	if !s.Held {
		held = "no: " + s.Why
	}
	if s.Unknown > 0 {
		held += fmt.Sprintf("; %d outcomes unknown", s.Unknown)
	}
	p.printf("%9.0f %9.0f %9s %9s %9s %9d %8.0f%%  %s\n", s.Rate, s.Throughput, formatMicros(s.P50), formatMicros(s.P99), formatMicros(s.P999),
		s.Failed, 100*s.CPUShare, held)
}

// SweepFigures prints the summary of a sweep without the verdict.
func (p *Printer) SweepFigures(r *SweepResult) {
	p.wroteHeader = false // a further sweep has its own
	if r.Closed != nil {
		p.printf("\na closed loop of %d workers reached %.0f/s", defaultWorkers, r.Closed.Throughput)
		if r.Closed.Bottleneck {
			p.printf(", held back by the generator")
		}
	}
	p.printf("\n")
	if r.LimitP99 > 0 {
		p.printf("p99 may be at most %s\n", formatMicros(r.LimitP99))
	}
	for _, e := range r.Events {
		p.printf("%7.1f  -- %s\n", e.At, e.Label)
	}
	for _, n := range r.Notes {
		p.printf("note: %s\n", n)
	}
	p.printThresholds(r.Thresholds)
}
