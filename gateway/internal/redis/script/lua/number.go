package lua

import (
	"math"
	"strconv"
	"strings"
)

const (
	spaces    = " \t\r\n\v\f"
	digits    = "0123456789"
	hexDigits = digits + "abcdefABCDEF"
)

var (
	// notANumber is C's NAN. That of package math has another bit set, which the library bit would show.
	notANumber = math.Float64frombits(0x7ff8 << 48)
	// negativeNaN is the result of an invalid operation on x86-64. It prints as -nan.
	negativeNaN = math.Copysign(notANumber, -1)
)

// FormatNumber prints a number as C does with %.Ng.
func FormatNumber(f float64, precision int) string {
	text := "inf"
	switch {
	case math.IsNaN(f):
		text = "nan"
	case !math.IsInf(f, 0):
		return strconv.FormatFloat(f, 'g', precision, 64)
	}
	if math.Signbit(f) {
		return "-" + text
	}
	return text
}

// ToInteger drops the decimals of a number. Like x86-64, it returns the lowest integer for a number that does not fit.
func ToInteger(f float64) int64 {
	if f >= -1<<63 && f < 1<<63 {
		return int64(f)
	}
	return math.MinInt64
}

// TruncateAtNUL returns the part of s that a function of C sees.
func TruncateAtNUL(s string) string {
	s, _, _ = strings.Cut(s, "\x00")
	return s
}

// parseNumber accepts a number between spaces.
func parseNumber(s string) (float64, bool) {
	s = strings.Trim(TruncateAtNUL(s), spaces)
	f, length := ScanNumber(s)
	return f, length > 0 && length == len(s)
}

// ScanNumber reads the longest number at the beginning of s, as C's strtod does. Without one, the length is 0.
func ScanNumber(s string) (f float64, length int) {
	sign, start := 1.0, 0
	if strings.HasPrefix(s, "-") {
		sign = -1
	}
	if sign < 0 || strings.HasPrefix(s, "+") {
		start = 1
	}
	f, length = scanMagnitude(s[start:])
	if length == 0 {
		return 0, 0
	}
	return math.Copysign(f, sign), start + length
}

func scanMagnitude(s string) (f float64, length int) {
	switch {
	case hasPrefixFold(s, "infinity"):
		return math.Inf(1), len("infinity")
	case hasPrefixFold(s, "inf"):
		return math.Inf(1), len("inf")
	case hasPrefixFold(s, "nan"):
		return notANumber, len("nan")
	}
	var text string
	if hasPrefixFold(s, "0x") && mantissaLength(s[2:], hexDigits) > 0 {
		length = 2 + mantissaLength(s[2:], hexDigits)
		exponent := exponentLength(s[length:], "p")
		length += exponent
		text = s[:length]
		if exponent == 0 {
			text += "p0" // Go requires it
		}
	} else if length = mantissaLength(s, digits); length > 0 {
		length += exponentLength(s[length:], "e")
		text = s[:length]
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil && !math.IsInf(f, 0) {
		return 0, 0
	}
	return f, length
}

func hasPrefixFold(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}

// prefixLenIn returns how many bytes at the beginning of s are in set.
func prefixLenIn(s, set string) int { return len(s) - len(strings.TrimLeft(s, set)) }

func mantissaLength(s, set string) int {
	whole := prefixLenIn(s, set)
	if !strings.HasPrefix(s[whole:], ".") {
		return whole
	}
	if fraction := prefixLenIn(s[whole+1:], set); whole+fraction > 0 {
		return whole + 1 + fraction
	}
	return 0
}

func exponentLength(s, letter string) int {
	if !hasPrefixFold(s, letter) {
		return 0
	}
	head := 1 + min(prefixLenIn(s[1:], "+-"), 1)
	if n := prefixLenIn(s[head:], digits); n > 0 {
		return head + n
	}
	return 0
}

// toNumber converts a number or a string.
func (s *State) toNumber(v Value) (float64, bool) {
	switch v := v.(type) {
	case float64:
		return v, true
	case string:
		s.CountSteps(len(v) / 8)
		return parseNumber(v)
	}
	return 0, false
}
