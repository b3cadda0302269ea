package bench

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/wording"
)

// Difference compares one figure between two sets of runs.
type Difference struct {
	Figure         string  `json:"figure"`
	HigherIsBetter bool    `json:"higher_is_better"`
	A              float64 `json:"a"` // geometric mean over the runs; for failures the mean, and for outages the longest
	B              float64 `json:"b"`
	RunsA          int     `json:"runs_a"`
	RunsB          int     `json:"runs_b"`
	Ratio          float64 `json:"ratio"` // B ÷ A; 0 for failures and outages
	// Low and High are the confidence interval of Ratio, from Student's interval on the logarithms. The intervals of all figures
	// hold together with a confidence of 95%. They are null if nothing shows how much the figure varies by chance. If B is much
	// worse, the variation of A alone gives the end that is nearer to 1.
	Low  *float64 `json:"low"`
	High *float64 `json:"high"`
	// Regression is true if B is worse by more than the bound. If there is an interval, it must also exclude 1.
	Regression bool   `json:"regression"`
	Verdict    string `json:"verdict"`
}

// Values of Difference.Verdict.
const (
	verdictWorse         = "WORSE" // worse beyond the bound
	verdictSlightlyWorse = "worse" // worse, but within the bound
	verdictBetter        = "better"
	verdictSame          = "no change seen"
	verdictUnknown       = "not known"
)

// metric is one measured quantity of a run. runValue returns 0 if the run does not have it.
type metric struct {
	name           string
	higherIsBetter bool
	runValue       func(*Result) float64
	perSecondValue func(*Second) float64 // nil if the seconds lack it
}

// p999MetricName depends on so few operations that equal runs differ by large factors.
const p999MetricName = "p99.9 (µs)"

func metricsOf(all []*Result) []metric {
	fs := []metric{
		{"operations a second", true, func(r *Result) float64 { return r.Throughput }, func(s *Second) float64 { return s.PerSecond }},
		{"p50 (µs)", false, func(r *Result) float64 { return r.Latency.P50 }, func(s *Second) float64 { return s.P50 }},
		{"p99 (µs)", false, func(r *Result) float64 { return r.Latency.P99 }, func(s *Second) float64 { return s.P99 }},
		{p999MetricName, false, func(r *Result) float64 { return r.Latency.P999 }, func(s *Second) float64 { return s.P999 }},
	}
	kinds := map[string]bool{}
	for _, r := range all {
		for kind := range r.Kinds {
			kinds[kind] = true
		}
	}
	if len(kinds) > 1 {
		for _, kind := range slices.Sorted(maps.Keys(kinds)) {
			fs = append(fs,
				metric{kind + " p50 (µs)", false, func(r *Result) float64 { return r.Kinds[kind].Latency.P50 }, nil},
				metric{kind + " p99 (µs)", false, func(r *Result) float64 { return r.Kinds[kind].Latency.P99 }, nil})
		}
	}
	return append(fs,
		metric{"CPU seconds a million", false, func(r *Result) (sum float64) {
			for _, p := range r.Processes {
				sum += p.PerMillion
			}
			return sum
		}, nil},
		metric{"peak memory (bytes)", false, func(r *Result) (sum float64) {
			for _, p := range r.Processes {
				sum += float64(p.PeakMemory)
			}
			return sum
		}, nil},
		metric{"disk bytes a user byte", false, func(r *Result) float64 { return r.DiskPerUserByte }, nil})
}

const (
	// maxFalseAlarmRate is the highest chance that any interval of a comparison misses the truth. Each figure gets an
	// equal part of it.
	maxFalseAlarmRate = 0.05
	// minSecondsForVariance is how many seconds of a single run can stand in for repeats.
	minSecondsForVariance = 3
	suggestedRepeats      = 5
)

// Diff compares runs b with runs a. bound is the fraction by which b may be worse, such as 0.05. Diff skips figures
// that a run lacks, but always ends with the failures and the outages. notes lists what weakens the comparison.
// Diff fails if the runs have different settings, or if one ended in an error.
func Diff(a, b []*Result, bound float64) (all []Difference, notes []string, err error) {
	if len(a) == 0 || len(b) == 0 || !(bound >= 0) {
		return nil, nil, errors.New("a comparison needs a run on each side, and a bound of 0 or more")
	}
	runs := slices.Concat(a, b)
	if notes, err = checkComparable(runs); err != nil {
		return nil, nil, err
	}
	for _, r := range runs {
		if err := r.Err(); err != nil {
			return nil, nil, fmt.Errorf("a run ended in an error: %w", err)
		}
		if r.Interrupted && r.Settings.Stages != "" { // its figures are those of other rates
			return nil, nil, errors.New("a run was interrupted before the end of its --stages: repeat it")
		}
	}
	compared := slices.DeleteFunc(metricsOf(runs), func(f metric) bool {
		return slices.ContainsFunc(runs, func(r *Result) bool { return !(f.runValue(r) > 0) })
	})
	chance := maxFalseAlarmRate / float64(len(compared)+1) // one more for the failures
	single := len(runs) == 2
	blind := single && min(len(wholeSeconds(a[0])), len(wholeSeconds(b[0]))) < minSecondsForVariance
	if blind {
		notes = append(notes, "two short runs cannot tell a change from chance, so the ratio alone decides: use --repeat")
	}
	for _, f := range compared {
		d := compareSamples(f, sampleStatsOf(a, f, math.Log, single), sampleStatsOf(b, f, math.Log, single), chance)
		if f.perSecondValue != nil && f.name != p999MetricName {
			d.narrowInterval(minLogRegression(f, a, b))
		}
		d.setVerdict(bound, blind)
		all = append(all, d)
	}
	all = append(all, compareFailures(a, b), compareOutages(a, b))
	if slices.ContainsFunc(all, func(d Difference) bool { return d.Verdict == verdictUnknown }) && !blind {
		notes = append(notes, fmt.Sprintf("%q: %s before and %d after cannot tell a change from chance; "+
			"measure each side with --repeat %d", verdictUnknown, wording.Plural(len(a), "run"), len(b),
			max(suggestedRepeats, 2*min(len(a), len(b)))))
	}
	regressed := slices.ContainsFunc(all, func(d Difference) bool { return d.Regression })
	if !regressed && (!slices.ContainsFunc(a, isComplete) || !slices.ContainsFunc(b, isComplete)) {
		return nil, nil, errors.New("every run of one side was interrupted before its --duration ended: repeat it")
	}
	return all, notes, nil
}

// isComplete reports whether a run has lasted as long as planned. A part of it can show a regression, but not that
// there is none.
func isComplete(r *Result) bool { return !r.Interrupted || r.Settings.Duration == 0 }

// checkComparable returns an error if the runs differ in their settings or the format is wrong. It returns a note for
// anything else that weakens the comparison.
func checkComparable(runs []*Result) (notes []string, err error) {
	note := func(text string) {
		if !slices.Contains(notes, text) {
			notes = append(notes, text)
		}
	}
	first := runs[0]
	asked := func(r *Result) Settings {
		s := r.Settings
		s.Hot, s.Seed, s.Connections = nil, 0, 0 // Hot and Connections are compared below; repeats may have different seeds
		s.Verified = false                       // earlier releases did not verify short values
		return s
	}
	connections := 0 // earlier releases and some targets do not record them
	for _, r := range runs {
		connections = cmp.Or(connections, r.Settings.Connections)
		if own := r.Settings.Connections; own != 0 && own != connections && r.Settings.Workers == first.Settings.Workers {
			return nil, fmt.Errorf("the runs were not asked for the same: %d and %d connections", connections, own)
		}
		if (r.Account == nil) != (first.Account == nil) {
			note("a run is of an earlier release, which had 64 connections by default and counted the rate at the end differently")
		}
		if r.Format != ResultFormat {
			return nil, fmt.Errorf("a result has format %d, this program reads %d", r.Format, ResultFormat)
		}
		if x, y := asked(first), asked(r); x != y {
			return nil, fmt.Errorf("the runs were not asked for the same: %s", describeMismatch(x, y))
		}
		if (first.Settings.Hot == nil) != (r.Settings.Hot == nil) || first.Settings.Hot != nil && *first.Settings.Hot != *r.Settings.Hot {
			return nil, errors.New("the runs had different hotspots")
		}
		if r.Settings.Verified != first.Settings.Verified {
			note("only some of the runs verified their answers, which takes the generator's time")
		}
		if r.Target.Name != first.Target.Name {
			note(fmt.Sprintf("the targets differ: %s and %s", first.Target.Name, r.Target.Name))
		}
		if x, y := first.MeanReadBytes, r.MeanReadBytes; min(x, y) > 0 && max(x, y) > maxUnchangedFactor*min(x, y) {
			note("the runs read values of different sizes: give both sides --load")
		}
		if r.Machine != first.Machine {
			note("the runs are from different machines, or kernels")
		}
		if r.Generator.Bottleneck {
			note("the generator was the bottleneck of a run: its figures say more of it than of the target")
		}
		if r.Settings.Loop == "closed" {
			note(closedLoopNote)
		}
		if r.Interrupted {
			note("a run was interrupted")
		}
	}
	return notes, nil
}

// describeMismatch names the settings that differ, as in "keys 100 and 200".
func describeMismatch(a, b Settings) string {
	var parts []string
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	for field := range x.Type().Fields() {
		if first, second := x.FieldByIndex(field.Index), y.FieldByIndex(field.Index); !first.Equal(second) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			parts = append(parts, fmt.Sprintf("%s %q and %q", name, fmt.Sprint(first), fmt.Sprint(second)))
		}
	}
	return strings.Join(parts, "; ")
}

// Format returns A or B as text.
func (d *Difference) Format(value float64) string {
	switch {
	case strings.HasSuffix(d.Figure, "(bytes)"):
		return wording.Size(uint64(math.Round(value)))
	case math.Round(value) >= 1000:
		return formatCount(value)
	}
	const significantDigits = 4
	decimals := significantDigits - 1 - int(math.Floor(math.Log10(cmp.Or(value, 1))))
	return strings.TrimSuffix(strings.TrimRight(fmt.Sprintf("%.*f", max(1, decimals), value), "0"), ".")
}

// wholeSeconds returns the seconds of a run without a short one at its end.
func wholeSeconds(r *Result) []Second {
	return slices.DeleteFunc(slices.Clone(r.Seconds), func(s Second) bool { return s.Length < 0.5 })
}

// sampleStatsOf returns a figure of the runs on a scale. If single is set, there are no repeats, and a run is taken to
// vary as much as one of its seconds.
func sampleStatsOf(runs []*Result, f metric, scale func(float64) float64, single bool) sampleStats {
	var values []float64
	for _, r := range runs {
		values = append(values, scale(f.runValue(r)))
	}
	s := newSampleStats(values)
	if !single || f.perSecondValue == nil {
		return s
	}
	if seconds := perSecondValues(runs[0], f, scale); len(seconds) >= minSecondsForVariance {
		within := newSampleStats(seconds)
		s.variance, s.degreesOfFreedom = within.variance, within.degreesOfFreedom
	}
	return s
}

// perSecondValues returns a figure on a scale, for each whole second that has it.
func perSecondValues(r *Result, f metric, scale func(float64) float64) (values []float64) {
	for _, second := range wholeSeconds(r) {
		if v := scale(f.perSecondValue(&second)); !math.IsInf(v, 0) {
			values = append(values, v)
		}
	}
	return values
}

// compareSamples returns the ratio of two samples of logarithms, and its interval.
func compareSamples(f metric, a, b sampleStats, chance float64) Difference {
	d := Difference{
		Figure: f.name, HigherIsBetter: f.higherIsBetter, A: math.Exp(a.mean), B: math.Exp(b.mean), RunsA: a.runs, RunsB: b.runs,
		Ratio: math.Exp(b.mean - a.mean),
	}
	if half, known := confidenceMargin(a, b, chance); known {
		half = min(half, maxLogMargin)
		d.Low, d.High = new(d.Ratio*math.Exp(-half)), new(d.Ratio*math.Exp(half))
	}
	return d
}

// narrowInterval moves one end of the interval, if B is certainly worse by the factor whose logarithm is least.
func (d *Difference) narrowInterval(least float64) {
	switch {
	case least <= 0 || d.Low == nil:
	case d.HigherIsBetter:
		*d.High = min(*d.High, max(d.Ratio, math.Exp(-least)))
	default:
		*d.Low = max(*d.Low, min(d.Ratio, math.Exp(least)))
	}
}

// maxLogMargin keeps an interval finite, as JSON needs it.
const maxLogMargin = 20

// maxUnchangedFactor is the largest ratio of repeated runs that counts as no change if its interval includes 1.
const maxUnchangedFactor = 1.25

// setVerdict sets the verdict. If blind is set, a ratio without an interval counts as a change.
func (d *Difference) setVerdict(bound float64, blind bool) {
	worse := d.Ratio // factor by which b is worse; below 1 it is better
	if d.HigherIsBetter {
		worse = 1 / d.Ratio
	}
	switch {
	case d.Low != nil && *d.Low <= 1 && *d.High >= 1:
		d.Verdict = verdictSame
		small := 1 + bound
		if min(d.RunsA, d.RunsB) > 1 {
			small = max(small, maxUnchangedFactor)
		}
		// That the runs cannot show a change does not mean that there is none.
		if max(worse, 1/worse) > small || max(*d.High, 1 / *d.Low) > max(1+bound, minLargeChangeFactor) {
			d.Verdict = verdictUnknown
		}
	case worse == 1:
		d.Verdict = verdictSame
	case d.Low == nil && !blind:
		d.Verdict = verdictUnknown
	case worse > 1+bound:
		d.Verdict, d.Regression = verdictWorse, true
	case worse > 1:
		d.Verdict = verdictSlightlyWorse
	default:
		d.Verdict = verdictBetter
	}
}
