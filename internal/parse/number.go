package parse

import (
	"math/big"
	"strconv"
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
	text := unquote(s)
	if len(text) > maxNumberBytes {
		return nil, errNotInteger
	}
	unsigned, negative := cutSign(text)
	if len(unsigned) > 2 && unsigned[0] == '0' && strings.ContainsRune("xXoObB", rune(unsigned[1])) {
		n, ok := new(big.Int).SetString(unsigned, 0)
		return applySign(n, negative), errUnless(ok, errNotInteger)
	}
	value, digits, rest, ok := cutNumber(unsigned)
	if ok && strings.HasPrefix(rest, ",") || hasThousandsSeparator(digits) {
		return nil, errThousandsSeparator
	}
	if !ok || rest != "" || !value.IsInt() {
		return nil, errNotInteger
	}
	return applySign(new(big.Int).Set(value.Num()), negative), nil
}

// hasThousandsSeparator reports whether text is ambiguous: 1.000 means a thousand in some countries and one in others.
func hasThousandsSeparator(text string) bool {
	before, after, found := strings.Cut(text, ".")
	return found && len(after) == 3 && before != "" && strings.Trim(after, "0123456789") == ""
}

func cutSign(s string) (rest string, negative bool) {
	if rest, ok := strings.CutPrefix(s, "-"); ok {
		return rest, true
	}
	return strings.TrimPrefix(s, "+"), false
}

func applySign(n *big.Int, negative bool) *big.Int {
	if negative && n != nil {
		n.Neg(n)
	}
	return n
}

func errUnless(ok bool, err error) error {
	if ok {
		return nil
	}
	return err
}

// Float parses a number that may have a fraction.
func Float(s string) (float64, error) {
	text := unquote(s)
	unsigned, _ := cutSign(text)
	if countDigits(unsigned) > 0 {
		text = strings.ReplaceAll(text, "_", "")
	}
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return 0, errFloat
	}
	return f, nil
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
