package bench

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// capacityBounds is what a sweep shows of the capacity: it is at least held, and below missed.
type capacityBounds struct{ held, missed float64 }

// boundsAt returns the capacity for a limit of p99, which may be stricter than that of the sweep. missed is infinite
// if the sweep has not found the target's own limit.
func (r *SweepResult) boundsAt(limit float64) capacityBounds {
	b := capacityBounds{missed: math.Inf(1)}
	for _, s := range r.Steps {
		if !s.Held || s.P99 > limit {
			if s.Held || !s.Bottleneck {
				b.missed = s.Rate
			}
			break
		}
		b.held = s.Rate
	}
	return b
}

// capacityStats returns the logarithms of the rates that the sweeps held, and the mean logarithm of the factor by which
// the capacities may be higher.
func capacityStats(sweeps []*SweepResult, limit float64) (held sampleStats, gap float64) {
	var logs []float64
	for _, r := range sweeps {
		b := r.boundsAt(limit)
		logs, gap = append(logs, math.Log(b.held)), gap+math.Log(b.missed/b.held)/float64(len(sweeps))
	}
	return newSampleStats(logs), gap
}

const (
	// CapacityFigure is the Difference.Figure of a comparison of sweeps.
	CapacityFigure = "capacity (operations a second)"
	verdictBound   = "needs a higher rate"
	// normalCriticalValue is the value that the magnitude of a normal variable exceeds with maxFalseAlarmRate.
	normalCriticalValue = 1.96
)

// DiffSweeps is Diff for the capacity that sweeps have found. Its interval covers the gaps between their rates, and
// the variation between sweeps.
func DiffSweeps(a, b []*SweepResult, bound float64) (all []Difference, notes []string, err error) {
	if len(a) == 0 || len(b) == 0 || !(bound >= 0) {
		return nil, nil, errors.New("a comparison needs a sweep on each side, and a bound of 0 or more")
	}
	limit, notes, err := checkComparableSweeps(slices.Concat(a, b))
	if err != nil {
		return nil, nil, err
	}
	heldNothing := func(r *SweepResult) bool { return r.boundsAt(limit).held == 0 }
	before, gapBefore := capacityStats(a, limit)
	after, gapAfter := capacityStats(b, limit)
	d := Difference{Figure: CapacityFigure, HigherIsBetter: true, RunsA: len(a), RunsB: len(b)}
	d.A = math.Exp(before.mean)
	if slices.ContainsFunc(slices.Concat(a, b), heldNothing) {
		// Even the first rates bound the capacity, so they can prove a regression.
		d.Regression = !slices.ContainsFunc(b, func(r *SweepResult) bool {
			return !heldNothing(r) || !(r.boundsAt(limit).missed*(1+bound) < d.A)
		})
		if !d.Regression {
			return nil, nil, fmt.Errorf("a sweep held no rate with a p99 of at most %s: "+
				"repeat it with a lower --rate, or both with the same --p99-limit", formatMicros(limit))
		}
		d.Verdict = verdictWorse
		return []Difference{d}, notes, nil
	}
	d.B, d.Ratio = math.Exp(after.mean), math.Exp(after.mean-before.mean)
	half, known := confidenceMargin(before, after, maxFalseAlarmRate)
	if !known {
		half = normalCriticalValue * math.Sqrt2 * priorLogStdDev
		notes = append(notes, fmt.Sprintf("each side ran once, so the interval assumes that equal sweeps "+
			"vary by %.0f%%: measure that with --sweep --repeat 3", 100*priorLogStdDev))
	}
	d.Low = new(d.Ratio * math.Exp(-min(half+gapBefore, maxLogMargin)))
	d.High = new(d.Ratio * math.Exp(min(half+gapAfter, maxLogMargin)))
	d.setVerdict(bound, false)
	if math.IsInf(gapBefore+gapAfter, 0) {
		notes = append(notes, "a sweep ended before the cluster's limit, so its capacity is a lower bound: "+
			"give the generator more cores, or raise --outstanding")
		if *d.Low <= 1 && *d.High >= 1 {
			d.Verdict = verdictBound
		}
	} else if d.Verdict == verdictUnknown && known {
		notes = append(notes, "the interval is too wide to decide: raise --repeat, --duration or --sweep-refine")
	}
	if math.IsInf(gapBefore, 0) {
		d.Low = nil
	}
	if math.IsInf(gapAfter, 0) {
		d.High = nil
	}
	return []Difference{d}, notes, nil
}

// checkComparableSweeps is checkComparable for sweeps. It also returns the strictest of their limits of p99.
func checkComparableSweeps(sweeps []*SweepResult) (limit float64, notes []string, err error) {
	var runs []*Result
	limit = sweeps[0].LimitP99
	for _, r := range sweeps {
		if err := r.Err(); err != nil {
			return 0, nil, fmt.Errorf("%w: repeat it", err)
		}
		run := &Result{Format: r.Format, Target: r.Target, Settings: r.Settings, Machine: r.Machine}
		run.Settings.Rate = 0 // that of the last step
		runs, limit = append(runs, run), min(limit, r.LimitP99)
	}
	notes, err = checkComparable(runs)
	if slices.ContainsFunc(sweeps, func(r *SweepResult) bool { return r.LimitP99 != limit }) {
		notes = append(notes, fmt.Sprintf("the sweeps allowed different latencies, so all count only the rates "+
			"with a p99 of at most %s: give them the same --p99-limit", formatMicros(limit)))
	}
	return limit, notes, err
}
