package bench

import (
	"math"
	"sort"
)

// sampleStats describes one figure of a set of runs.
type sampleStats struct {
	runs             int
	mean, variance   float64
	degreesOfFreedom int // 0 if the variance is not known
}

func newSampleStats(values []float64) sampleStats {
	s := sampleStats{runs: len(values), degreesOfFreedom: len(values) - 1}
	for _, v := range values {
		s.mean += v / float64(len(values))
	}
	for _, v := range values {
		s.variance += (v - s.mean) * (v - s.mean) / float64(max(1, s.degreesOfFreedom))
	}
	return s
}

// confidenceMargin returns half the width of Student's interval for the difference of two means. For equal sets, the
// interval misses with exactly the given chance. Welch's interval misses several times as often if one set is small
// and the other large.
func confidenceMargin(a, b sampleStats, chance float64) (half float64, known bool) {
	freedom := a.degreesOfFreedom + b.degreesOfFreedom
	if freedom == 0 {
		return 0, false
	}
	variance := (float64(a.degreesOfFreedom)*a.variance + float64(b.degreesOfFreedom)*b.variance) / float64(freedom)
	return studentCriticalValue(freedom, chance) * math.Sqrt(variance/float64(a.runs)+variance/float64(b.runs)), true
}

// studentCriticalValue returns the value that the magnitude of Student's t exceeds with the given chance.
func studentCriticalValue(freedom int, chance float64) float64 {
	const steps = 1 << 30
	angle := func(i int) float64 { return math.Pi / 2 * float64(i) / steps }
	found := sort.Search(steps, func(i int) bool { return studentProbabilityWithin(freedom, angle(i)) >= 1-chance })
	return math.Sqrt(float64(freedom)) * math.Tan(angle(found))
}

// studentProbabilityWithin returns the chance that the magnitude of t is below √freedom × tan(angle). For whole
// degrees of freedom, that is a finite series in the cosine.
func studentProbabilityWithin(freedom int, angle float64) float64 {
	sin, cos := math.Sincos(angle)
	odd := freedom % 2
	sum, term := 0.0, math.Pow(cos, float64(odd))
	for power := odd; power <= freedom-2; power += 2 {
		sum += term
		term *= cos * cos * float64(power+1) / float64(power+2)
	}
	if odd == 1 {
		return 2 / math.Pi * (angle + sin*sum)
	}
	return sin * sum
}
