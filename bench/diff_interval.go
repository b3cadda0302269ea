package bench

import (
	"math"
	"sort"
)

// sample describes one figure of a set of runs.
type sample struct {
	runs           int
	mean, variance float64
	freedom        int // degrees of freedom of the variance; 0: it is not known
}

func newSample(values []float64) sample {
	s := sample{runs: len(values), freedom: len(values) - 1}
	for _, v := range values {
		s.mean += v / float64(len(values))
	}
	for _, v := range values {
		s.variance += (v - s.mean) * (v - s.mean) / float64(max(1, s.freedom))
	}
	return s
}

// margin returns half the width of Student's interval for the difference of two means. For equal sets, the interval misses with
// exactly the given chance. Welch's interval misses several times as often if one set is small and the other large.
func margin(a, b sample, chance float64) (half float64, known bool) {
	freedom := a.freedom + b.freedom
	if freedom == 0 {
		return 0, false
	}
	variance := (float64(a.freedom)*a.variance + float64(b.freedom)*b.variance) / float64(freedom)
	return student(freedom, chance) * math.Sqrt(variance/float64(a.runs)+variance/float64(b.runs)), true
}

// student returns the value that the magnitude of Student's t exceeds with the given chance.
func student(freedom int, chance float64) float64 {
	const steps = 1 << 30
	angle := func(i int) float64 { return math.Pi / 2 * float64(i) / steps }
	found := sort.Search(steps, func(i int) bool { return studentWithin(freedom, angle(i)) >= 1-chance })
	return math.Sqrt(float64(freedom)) * math.Tan(angle(found))
}

// studentWithin returns the chance that the magnitude of t is below √freedom × tan(angle). For whole degrees of freedom, that is a
// finite series in the cosine.
func studentWithin(freedom int, angle float64) float64 {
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
