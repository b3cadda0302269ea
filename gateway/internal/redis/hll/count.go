package hll

import "math"

// Count estimates the number of different elements, with a standard error of 0.81%. Like Redis, it uses algorithm 6 of
// Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017).
//
// The conversions to float64 forbid fused operations, so all machines compute the same count.
func (c *Counter) Count() int64 {
	const m, alpha = float64(registerCount), 0.5 / math.Ln2
	var histogram [registerMask + 1]int
	for _, r := range &c.registers {
		histogram[r]++
	}
	z := float64(m * tau(1-float64(histogram[rankBits+1])/m))
	for rank := rankBits; rank > 0; rank-- {
		z = float64((z + float64(histogram[rank])) / 2)
	}
	z += float64(m * sigma(float64(histogram[0])/m))
	if count := math.Round(alpha * m * m / z); count < 1<<63 {
		return int64(count)
	}
	return math.MaxInt64 // a client can store any registers
}

// sigma corrects for the share x of registers that are 0. It sums its series until the sum stays the same.
func sigma(x float64) float64 {
	if x == 1 {
		return math.Inf(1)
	}
	sum := x
	for weight, before := 1.0, -1.0; sum != before; weight *= 2 {
		x *= x
		before, sum = sum, sum+float64(x*weight)
	}
	return sum
}

// tau corrects for saturated registers. x is the share of the others.
func tau(x float64) float64 {
	if x == 0 || x == 1 {
		return 0
	}
	sum := 1 - x
	for weight, before := 0.5, -1.0; sum != before; weight /= 2 {
		x = math.Sqrt(x)
		before, sum = sum, sum-float64((1-x)*(1-x)*weight)
	}
	return sum / 3
}
