package bench

import (
	"math"

	"github.com/kringdb/kring/internal/stats"
)

// Student's interval takes the variation of both sets for chance. So a change that also makes the runs unsteady widens its own
// interval, and two or three runs show too little of the variation to prove even a doubled latency. The tests in this file find
// such large changes. They take the variation from the runs before the change alone.

const (
	// minLargeChangeFactor is the minimum factor between the typical seconds of two sets, and minStallChangeFactor
	// that between two single runs whose typical seconds are alike.
	minLargeChangeFactor, minStallChangeFactor = 1.5, 2
	// largeChangeSignificance is how often each of these tests exceeds its margin by chance, in either direction. The
	// minimum factors make false alarms much rarer than that.
	largeChangeSignificance = 0.04
	// priorLogStdDev is the assumed standard deviation of a figure's logarithm between equal runs. It weighs as much
	// as priorWeightRuns further runs.
	priorLogStdDev, priorWeightRuns = 0.1, 3
)

// minLogRegression returns the logarithm of the factor by which b is certainly worse than a. It is 0 unless the change
// is large.
func minLogRegression(f metric, a, b []*Result) float64 {
	badness := func(v float64) float64 {
		if f.higherIsBetter {
			return -math.Log(v)
		}
		return math.Log(v)
	}
	typical := func(runs []*Result) (values []float64) {
		for _, r := range runs {
			values = append(values, stats.Median(perSecondOrRunValues(r, f, badness)))
		}
		return values
	}
	each := perSecondOrRunValues(a[0], f, badness)
	before, seconds := newSampleStats(typical(a)), newSampleStats(each)
	if len(a) == 1 {
		before.variance, before.degreesOfFreedom = priorLogStdDev*priorLogStdDev+min(seconds.variance, robustVariance(each))/float64(seconds.runs), seconds.degreesOfFreedom
	}
	shift := stats.Median(typical(b)) - before.mean
	if half := baselineMargin(before, priorLogStdDev*priorLogStdDev, len(b), largeChangeSignificance); shift > max(half, math.Log(minLargeChangeFactor)) {
		return shift - half
	}
	if len(a) > 1 || len(b) > 1 || seconds.degreesOfFreedom == 0 {
		return 0
	}
	// A stall spoils the figure of the whole run, and leaves the typical second as it was.
	shift = badness(f.runValue(b[0])) - badness(f.runValue(a[0]))
	if half := studentCriticalValue(seconds.degreesOfFreedom, largeChangeSignificance/4) * math.Sqrt(2*seconds.variance); shift > max(half, math.Log(minStallChangeFactor)) {
		return shift - half
	}
	return 0
}

// robustVariance estimates a variance from the median deviation. It ignores a few outliers, such as the first second
// of a run without a warm-up.
func robustVariance(values []float64) float64 {
	const deviationsPerMedian = 1.4826 // holds for a normal distribution
	middle, deviations := stats.Median(values), make([]float64, len(values))
	for i, v := range values {
		deviations[i] = math.Abs(v - middle)
	}
	spread := deviationsPerMedian * stats.Median(deviations)
	return spread * spread
}

// baselineMargin returns how far the mean of so many other runs may lie from that of s by chance. usual is the assumed
// variance of a run.
func baselineMargin(s sampleStats, usual float64, runs int, chance float64) float64 {
	freedom := s.degreesOfFreedom + priorWeightRuns
	variance := (float64(s.degreesOfFreedom)*s.variance + priorWeightRuns*usual) / float64(freedom)
	return studentCriticalValue(freedom, chance) * math.Sqrt(variance/float64(s.runs)+variance/float64(runs))
}

// perSecondOrRunValues returns a figure of each second on a scale, or that of the whole run if too few seconds have it.
func perSecondOrRunValues(r *Result, f metric, scale func(float64) float64) []float64 {
	if values := perSecondValues(r, f, scale); len(values) >= minSecondsForVariance {
		return values
	}
	return []float64{scale(f.runValue(r))}
}
