package lua

import "math"

// Package math can be wrong in the last bits: its Log10(1000) is below 3, and its Pow(10, 308) is not 1e308. C's library rounds
// these functions correctly, with rare exceptions. So this file computes them with twice the precision, and then rounds.

// wide is a number with about 106 bits: the sum of two float64 (Dekker, 1971).
type wide struct{ high, low float64 }

var (
	ln2     = wide{math.Ln2, math.Ln2 - 0x1.62e42fefa39efp-1}
	perLn10 = wide{math.Log10E, math.Log10E - 0x1.bcb7b1526e50ep-2}
)

// exactSum returns a + b with its rounding error.
func exactSum(a, b float64) wide {
	sum := a + b
	part := sum - a
	return wide{sum, a - (sum - part) + (b - part)}
}

func (a wide) plus(b wide) wide {
	sum := exactSum(a.high, b.high)
	return exactSum(sum.high, sum.low+a.low+b.low)
}

func (a wide) times(b wide) wide {
	product := float64(a.high * b.high)
	return exactSum(product, math.FMA(a.high, b.high, -product)+a.high*b.low+a.low*b.high)
}

func (a wide) over(b wide) wide {
	quotient := a.high / b.high
	return exactSum(quotient, a.plus(b.times(wide{high: -quotient})).high/b.high)
}

// wideLog needs a finite x above 0. It sums the series of 2 artanh((x-1)/(x+1)), for a mantissa near 1.
func wideLog(x float64) wide {
	mantissa, exponent := math.Frexp(x)
	if mantissa < math.Sqrt2/2 {
		mantissa, exponent = 2*mantissa, exponent-1
	}
	z := wide{high: mantissa - 1}.over(exactSum(mantissa, 1))
	square, sum := z.times(z), wide{}
	for n := 37.0; n > 0; n -= 2 {
		sum = sum.times(square).plus(wide{high: 2}.over(wide{high: n}))
	}
	return sum.times(z).plus(ln2.times(wide{high: float64(exponent)}))
}

// roundedExp sums Taylor's series for what remains of x after the powers of two.
func roundedExp(x wide) float64 {
	exponent := math.Round(x.high / math.Ln2)
	rest, sum := x.plus(ln2.times(wide{high: -exponent})), wide{high: 1}
	for n := 21.0; n > 0; n-- {
		sum = sum.times(rest).over(wide{high: n}).plus(wide{high: 1})
	}
	return math.Ldexp(sum.high, int(exponent))
}

// ordinary reports whether x is finite and not 0.
func ordinary(x float64) bool { return x != 0 && math.Abs(x) <= math.MaxFloat64 }

func exp(x float64) float64 {
	if math.Abs(x) < 750 {
		return roundedExp(wide{high: x})
	}
	return math.Exp(x)
}

func log(x float64) float64 {
	if x > 0 && ordinary(x) {
		return wideLog(x).high
	}
	return math.Log(x)
}

func log10(x float64) float64 {
	if x > 0 && ordinary(x) {
		return wideLog(x).times(perLn10).high
	}
	return math.Log(x)
}

func pow(x, y float64) float64 {
	rough, whole := math.Pow(x, y), y == math.Trunc(y)
	exact := whole && (x == 2 || y == 2 || y >= 0 && x == math.Trunc(x) && math.Abs(rough) < 1<<53)
	if exact || !ordinary(rough) || !ordinary(x) || math.Abs(x) == 1 || !ordinary(y) {
		return withSignOfNaN(rough, invalid, x, y)
	}
	return math.Copysign(roundedExp(wideLog(math.Abs(x)).times(wide{high: y})), rough)
}
