package lua

import "math"

// Package math can be wrong in the last bits: its Log10(1000) is below 3, and its Pow(10, 308) is not 1e308. C's library rounds
// these functions correctly, with rare exceptions. So this file computes them with twice the precision, and then rounds.

// doubleDouble is a number with about 106 bits: the sum of two float64 (Dekker, 1971).
type doubleDouble struct{ high, low float64 }

var (
	ln2     = doubleDouble{math.Ln2, math.Ln2 - 0x1.62e42fefa39efp-1}
	invLn10 = doubleDouble{math.Log10E, math.Log10E - 0x1.bcb7b1526e50ep-2}
)

// exactSum returns a + b with its rounding error.
func exactSum(a, b float64) doubleDouble {
	sum := a + b
	part := sum - a
	return doubleDouble{sum, a - (sum - part) + (b - part)}
}

func (d doubleDouble) plus(b doubleDouble) doubleDouble {
	sum := exactSum(d.high, b.high)
	return exactSum(sum.high, sum.low+d.low+b.low)
}

func (d doubleDouble) times(b doubleDouble) doubleDouble {
	product := float64(d.high * b.high)
	return exactSum(product, math.FMA(d.high, b.high, -product)+d.high*b.low+d.low*b.high)
}

func (d doubleDouble) dividedBy(b doubleDouble) doubleDouble {
	quotient := d.high / b.high
	return exactSum(quotient, d.plus(b.times(doubleDouble{high: -quotient})).high/b.high)
}

// doubleDoubleLog needs a finite x above 0. It sums the series of 2 artanh((x-1)/(x+1)), for a mantissa near 1.
func doubleDoubleLog(x float64) doubleDouble {
	mantissa, exponent := math.Frexp(x)
	if mantissa < math.Sqrt2/2 {
		mantissa, exponent = 2*mantissa, exponent-1
	}
	z := doubleDouble{high: mantissa - 1}.dividedBy(exactSum(mantissa, 1))
	square, sum := z.times(z), doubleDouble{}
	for n := 37.0; n > 0; n -= 2 {
		sum = sum.times(square).plus(doubleDouble{high: 2}.dividedBy(doubleDouble{high: n}))
	}
	return sum.times(z).plus(ln2.times(doubleDouble{high: float64(exponent)}))
}

// roundedExp sums Taylor's series for what remains of x after the powers of two.
func roundedExp(x doubleDouble) float64 {
	exponent := math.Round(x.high / math.Ln2)
	rest, sum := x.plus(ln2.times(doubleDouble{high: -exponent})), doubleDouble{high: 1}
	for n := 21.0; n > 0; n-- {
		sum = sum.times(rest).dividedBy(doubleDouble{high: n}).plus(doubleDouble{high: 1})
	}
	return math.Ldexp(sum.high, int(exponent))
}

// isFiniteNonzero reports whether x is finite and not 0.
func isFiniteNonzero(x float64) bool { return x != 0 && math.Abs(x) <= math.MaxFloat64 }

func exp(x float64) float64 {
	if math.Abs(x) < 750 {
		return roundedExp(doubleDouble{high: x})
	}
	return math.Exp(x)
}

func log(x float64) float64 {
	if x > 0 && isFiniteNonzero(x) {
		return doubleDoubleLog(x).high
	}
	return math.Log(x)
}

func log10(x float64) float64 {
	if x > 0 && isFiniteNonzero(x) {
		return doubleDoubleLog(x).times(invLn10).high
	}
	return math.Log(x)
}

func pow(x, y float64) float64 {
	rough, whole := math.Pow(x, y), y == math.Trunc(y)
	exact := whole && (x == 2 || y == 2 || y >= 0 && x == math.Trunc(x) && math.Abs(rough) < 1<<53)
	if exact || !isFiniteNonzero(rough) || !isFiniteNonzero(x) || math.Abs(x) == 1 || !isFiniteNonzero(y) {
		return withSignOfNaN(rough, negativeNaN, x, y)
	}
	return math.Copysign(roundedExp(doubleDoubleLog(math.Abs(x)).times(doubleDouble{high: y})), rough)
}
