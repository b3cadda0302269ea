package parse

import (
	"math/big"
	"strings"
)

// prefixes lists the prefixes of byte units. Each is 1024 times the one before.
var prefixes = []struct{ letter, word, binary string }{
	{"k", "kilo", "kibi"}, {"m", "mega", "mebi"}, {"g", "giga", "gibi"}, {"t", "tera", "tebi"}, {"p", "peta", "pebi"},
}

// Bytes parses a size in bytes. The number may have a suffix K, M, G, T or P, which are powers of 1024, with or without
// B or iB. Bytes drops fractions of a byte.
func Bytes(s string) (uint64, error) {
	if isAmbiguous(s) {
		return 0, errThousandsSeparator
	}
	value, _, rest, ok := cutNumber(strings.TrimPrefix(unquote(s), "+"))
	if !ok {
		return 0, errBytes
	}
	shift, ok := unitShift(strings.ToLower(strings.TrimSpace(rest)))
	if !ok {
		return 0, errBytes
	}
	n := new(big.Int).Lsh(value.Num(), shift)
	n.Quo(n, value.Denom())
	if !n.IsUint64() {
		return 0, errTooLarge
	}
	return n.Uint64(), nil
}

// Rate parses a rate in bytes per second. It accepts the values of Bytes, and /s may follow.
func Rate(s string) (uint64, error) {
	text := strings.TrimSpace(unquote(s))
	for _, second := range []string{"/s", "/sec", "/second"} {
		if before, found := strings.CutSuffix(strings.ToLower(text), second); found {
			return Bytes(before)
		}
	}
	return Bytes(text)
}

// unitShift returns the exponent of the power of two that a unit stands for.
func unitShift(unit string) (uint, bool) {
	for _, bytes := range []string{"bytes", "byte", "b"} {
		if before, found := strings.CutSuffix(unit, bytes); found {
			unit = before
			break
		}
	}
	if unit == "" || unit == "i" {
		return 0, true
	}
	for i, p := range prefixes {
		if unit == p.letter || unit == p.letter+"i" || unit == p.word || unit == p.binary {
			return uint(10 * (i + 1)), true
		}
	}
	return 0, false
}
