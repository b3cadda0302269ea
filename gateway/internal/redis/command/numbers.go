package command

import (
	"math"
	"math/big"
	"strconv"
	"strings"

	"github.com/kringdb/kring/internal/counter"
)

// parseFloat accepts decimal and hexadecimal numbers and infinities. It refuses NaN, and numbers that a float64 cannot hold.
func parseFloat(s string) (float64, bool) {
	f, ok := parseBound(s)
	mantissa, _, _ := strings.Cut(strings.ToLower(s), "e")
	overflow := math.IsInf(f, 0) && !strings.Contains(mantissa, "inf")
	underflow := f == 0 && strings.ContainsAny(mantissa, "123456789") && !strings.Contains(mantissa, "x")
	return f, ok && !overflow && !underflow
}

// parseBound is parseFloat for the end of a range. A number that is too large is infinite.
func parseBound(s string) (float64, bool) {
	if strings.ContainsAny(s, "xX") && !strings.ContainsAny(s, "pP") {
		s += "p0" // Go requires the exponent, and C does not
	}
	f, err := strconv.ParseFloat(s, 64)
	return f, (err == nil || math.IsInf(f, 0)) && !math.IsNaN(f) && !strings.Contains(s, "_")
}

func addInts(a, b int64) int64 {
	sum, ok := counter.Add(a, b)
	require(ok, errOverflow)
	return sum
}

// INCRBYFLOAT calculates with C's long double of x86. These are its limits.
const (
	longDoubleMantissaBits = 64
	longDoubleMaxExponent  = 16384
	longDoubleMaxText      = 5 << 10
)

func parseLongDouble(s string, otherwise errorReply) *big.Float {
	_, ok := parseBound(s)
	require(ok && len(s) < longDoubleMaxText, otherwise)
	lower := strings.ToLower(s)
	if strings.Contains(lower, "inf") {
		return new(big.Float).SetInf(s[0] == '-')
	}
	base := 10
	if strings.Contains(lower, "x") {
		base = 0
	}
	f, _, err := big.ParseFloat(s, base, longDoubleMantissaBits, big.ToNearestEven)
	require(err == nil && !f.IsInf(), otherwise)
	exponent := f.MantExp(nil)
	require(exponent <= longDoubleMaxExponent && exponent > -longDoubleMaxExponent-longDoubleMantissaBits, otherwise)
	return f
}

// addLongDoubles returns the sum as text, with at most 17 decimals and no exponent.
func addLongDoubles(a, b *big.Float) string {
	const errInfinite = errorReply("ERR increment would produce NaN or Infinity")
	require(!a.IsInf() && !b.IsInf(), errInfinite)
	sum := new(big.Float).SetPrec(longDoubleMantissaBits).Add(a, b)
	require(sum.MantExp(nil) <= longDoubleMaxExponent, errInfinite)
	text := strings.TrimSuffix(strings.TrimRight(sum.Text('f', 17), "0"), ".")
	if text == "-0" {
		return "0"
	}
	return text
}
