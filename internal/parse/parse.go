// Package parse parses values in the spellings that users write. Flags, environment variables, configuration and
// scenario files and REST parameters all use it. So they all accept the same spellings.
package parse

import (
	"errors"
	"math/big"
	"strings"
)

var (
	errDuration           = errors.New("write a duration such as 250ms, 30s, 5m, 1h30m or 1d; a number alone is seconds")
	errBytes              = errors.New("write a size such as 20M, 512K or 4GiB; a number alone is bytes")
	errTooLarge           = errors.New("the size is too large: write a smaller one, such as 20M")
	errNotInteger         = errors.New("write a number without a fraction, such as 1000")
	errThousandsSeparator = errors.New("write a number without separators for thousands, such as 1000")
	errAmbiguous          = errors.New("the dot may separate thousands: write 1125 or 1.1250 in place of 1.125")
	errRange              = errors.New("the number is too large or too small here: write a number in range")
	errFloat              = errors.New("write a number such as 300 or 0.5")
	errBool               = errors.New("write true or false")
)

// maxNumberBytes bounds the length of a number, and so the work to parse it.
const maxNumberBytes = 64

// IsNull reports whether an unquoted value means null: it is empty, or one of YAML's spellings of null.
func IsNull(s string) bool {
	switch strings.TrimSpace(s) {
	case "", "~", "null", "Null", "NULL":
		return true
	}
	return false
}

// unquote removes surrounding white space, and quotes that a shell, a template or an env file left around the value.
func unquote(s string) string {
	s = strings.TrimSpace(s)
	if n := len(s); n >= 2 && (s[0] == '"' || s[0] == '\'') && s[n-1] == s[0] {
		return strings.TrimSpace(s[1 : n-1])
	}
	return s
}

// cutNumber removes an unsigned decimal number from the front of s: digits, which underscores may separate, a fraction
// and an exponent. The returned value is exact.
func cutNumber(s string) (value *big.Rat, text, rest string, ok bool) {
	end := countDigits(s)
	digits := end
	if end < len(s) && s[end] == '.' {
		fraction := countDigits(s[end+1:])
		digits += fraction
		end += 1 + fraction
	}
	if digits == 0 {
		return nil, "", s, false
	}
	end += countExponent(s[end:])
	if end > maxNumberBytes {
		return nil, "", s, false
	}
	text = strings.ReplaceAll(s[:end], "_", "")
	value, ok = new(big.Rat).SetString(text)
	return value, text, s[end:], ok
}

// countDigits returns the length of the digits at the front of s. An underscore counts only between two digits.
func countDigits(s string) int {
	n := 0
	for n < len(s) {
		if s[n] == '_' && n > 0 && s[n-1] != '_' && n+1 < len(s) && isDigit(s[n+1]) {
			n++
			continue
		}
		if !isDigit(s[n]) {
			break
		}
		n++
	}
	return n
}

// countExponent returns the length of an exponent such as e+06, which templates write for large numbers. It ignores
// exponents of more than two digits, because no valid value is that large.
func countExponent(s string) int {
	if s == "" || s[0] != 'e' && s[0] != 'E' {
		return 0
	}
	sign := 1
	if len(s) > 1 && (s[1] == '+' || s[1] == '-') {
		sign = 2
	}
	digits := 0
	for sign+digits < len(s) && isDigit(s[sign+digits]) {
		digits++
	}
	if digits == 0 || digits > 2 {
		return 0
	}
	return sign + digits
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }
