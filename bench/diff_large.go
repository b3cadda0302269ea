package bench

import (
	"math"

	"github.com/kringdb/kring/internal/stats"
)

// Student's interval takes the variation of both sets for chance. So a change that also makes the runs unsteady widens its own
// interval, and two or three runs show too little of the variation to prove even a doubled latency. The tests in this file find
// such large changes. They take the variation from the runs before the change alone.

const (
	// largeChange is the least factor between the typical seconds of two sets, and suddenChange that between two single runs whose
	// typical seconds are alike.
	largeChange, suddenChange = 1.5, 2
	// largeChance is how often each of these tests exceeds its margin by chance, in either direction. The least factors make false
	// alarms much rarer than that.
	largeChance = 0.04
	// usualSpread is the assumed standard deviation of a figure's logarithm between equal runs. It weighs as much as assumedRuns
	// further runs.
	usualSpread, assumedRuns = 0.1, 3
)

// leastWorse returns the logarithm of the factor by which b is certainly worse than a. It is 0 unless the change is large.
func leastWorse(f figure, a, b []*Result) float64 {
	badness := func(v float64) float64 {
		if f.higher {
			return -math.Log(v)
		}
		return math.Log(v)
	}
	typical := func(runs []*Result) (values []float64) {
		for _, r := range runs {
			values = append(values, stats.Median(secondsOr(r, f, badness)))
		}
		return values
	}
	each := secondsOr(a[0], f, badness)
	before, seconds := newSample(typical(a)), newSample(each)
	if len(a) == 1 {
		before.variance, before.freedom = usualSpread*usualSpread+min(seconds.variance, typicalVariance(each))/float64(seconds.runs), seconds.freedom
	}
	shift := stats.Median(typical(b)) - before.mean
	if half := ownMargin(before, usualSpread*usualSpread, len(b), largeChance); shift > max(half, math.Log(largeChange)) {
		return shift - half
	}
	if len(a) > 1 || len(b) > 1 || seconds.freedom == 0 {
		return 0
	}
	// A stall spoils the figure of the whole run, and leaves the typical second as it was.
	shift = badness(f.of(b[0])) - badness(f.of(a[0]))
	if half := student(seconds.freedom, largeChance/4) * math.Sqrt(2*seconds.variance); shift > max(half, math.Log(suddenChange)) {
		return shift - half
	}
	return 0
}

// typicalVariance estimates a variance from the median deviation. It ignores a few outliers, such as the first second of a run without
// a warm-up.
func typicalVariance(values []float64) float64 {
	const deviationsPerMedian = 1.4826 // of a normal distribution
	middle, deviations := stats.Median(values), make([]float64, len(values))
	for i, v := range values {
		deviations[i] = math.Abs(v - middle)
	}
	spread := deviationsPerMedian * stats.Median(deviations)
	return spread * spread
}

// ownMargin returns how far the mean of so many other runs may lie from that of s by chance. usual is the assumed variance of a run.
func ownMargin(s sample, usual float64, runs int, chance float64) float64 {
	freedom := s.freedom + assumedRuns
	variance := (float64(s.freedom)*s.variance + assumedRuns*usual) / float64(freedom)
	return student(freedom, chance) * math.Sqrt(variance/float64(s.runs)+variance/float64(runs))
}

// secondsOr returns a figure of each second on a scale, or that of the whole run if too few seconds have it.
func secondsOr(r *Result, f figure, scale func(float64) float64) []float64 {
	if values := secondsOf(r, f, scale); len(values) >= leastSeconds {
		return values
	}
	return []float64{scale(f.of(r))}
}
