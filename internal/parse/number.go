package parse

import (
	"math/big"
	"strings"
)

// Int parses an integer that fits into the given number of bits. Leading zeros have no meaning: 0100 is one hundred.
// The prefixes 0x, 0o and 0b select other bases.
func Int(s string, bits int) (int64, error) {
	n, err := parseInteger(s)
	if err != nil {
		return 0, err
	}
	limit := new(big.Int).Lsh(big.NewInt(1), uint(bits-1))
	if n.Cmp(limit) >= 0 || n.Cmp(new(big.Int).Neg(limit)) < 0 {
		return 0, errRange
	}
	return n.Int64(), nil
}

// Uint is Int for unsigned integers.
func Uint(s string, bits int) (uint64, error) {
	n, err := parseInteger(s)
	if err != nil {
		return 0, err
	}
	if n.Sign() < 0 || n.BitLen() > bits {
		return 0, errRange
	}
	return n.Uint64(), nil
}

func parseInteger(s string) (*big.Int, error) {
	value, ok := parseNumber(s)
	switch {
	case !ok && strings.Contains(s, ","), isAmbiguous(s):
		return nil, errThousandsSeparator
	case !ok || !value.IsInt():
		return nil, errNotInteger
	}
	return value.Num(), nil
}

// parseNumber returns the exact value of a number with a sign. Callers decide whether it is ambiguous.
func parseNumber(s string) (value *big.Rat, ok bool) {
	text := unquote(s)
	if len(text) > maxNumberBytes {
		return nil, false
	}
	unsigned, negative := cutSign(text)
	if len(unsigned) > 2 && unsigned[0] == '0' && strings.ContainsRune("xXoObB", rune(unsigned[1])) {
		n, ok := new(big.Int).SetString(unsigned, 0)
		if !ok {
			return nil, false
		}
		value = new(big.Rat).SetInt(n)
	} else {
		var rest string
		if value, _, rest, ok = cutNumber(unsigned); !ok || rest != "" {
			return nil, false
		}
	}
	if negative {
		value.Neg(value)
	}
	return value, true
}

// isAmbiguous reports whether s is a number such as 1.000, which means a thousand in some countries and one in others.
// Settings refuse it, unless a unit follows: programs print 1.234s and 9.091%.
func isAmbiguous(s string) bool {
	unsigned, _ := cutSign(unquote(s))
	before, after, _ := strings.Cut(unsigned, ".")
	return countDigits(before) == len(before) && len(before) <= 3 && strings.Trim(before, "0") != "" &&
		len(after) == 3 && strings.Trim(after, "0123456789") == ""
}

func cutSign(s string) (rest string, negative bool) {
	if rest, ok := strings.CutPrefix(s, "-"); ok {
		return rest, true
	}
	return strings.TrimPrefix(s, "+"), false
}

// Float parses a finite number that may have a fraction.
func Float(s string) (float64, error) {
	f, isPercent, err := FloatOrPercent(s)
	if isPercent {
		return 0, errFloat
	}
	return f, err
}

// FloatOrPercent is Float for a number that a percent sign may follow. It returns 5 for 5%.
func FloatOrPercent(s string) (f float64, isPercent bool, err error) {
	if isAmbiguous(s) {
		return 0, false, errAmbiguous
	}
	number, isPercent := strings.CutSuffix(unquote(s), "%")
	value, ok := parseNumber(number)
	if !ok {
		return 0, false, errFloat
	}
	f, _ = value.Float64() // maxNumberBytes and countExponent keep it finite
	return f, isPercent, nil
}

// Bool parses true, yes, on, y, t and 1, and their opposites, in upper and lower case.
func Bool(s string) (bool, error) {
	switch strings.ToLower(unquote(s)) {
	case "true", "yes", "on", "y", "t", "1":
		return true, nil
	case "false", "no", "off", "n", "f", "0":
		return false, nil
	}
	return false, errBool
}
