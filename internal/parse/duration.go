package parse

import (
	"math"
	"math/big"
	"strings"
	"time"
	"unicode"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// units maps the unit names of durations, in lower case, to their lengths.
var units = map[string]time.Duration{
	"ns": time.Nanosecond, "nanosecond": time.Nanosecond,
	"us": time.Microsecond, "µs": time.Microsecond, "μs": time.Microsecond, "usec": time.Microsecond, "microsecond": time.Microsecond,
	"ms": time.Millisecond, "msec": time.Millisecond, "milli": time.Millisecond, "millisecond": time.Millisecond,
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": day, "day": day,
	"w": week, "wk": week, "week": week,
}

// Duration parses a duration such as 250ms, 1h30m, 5 min or 2 days. A number alone is in seconds. If the value is too
// long for a time.Duration, Duration returns the longest one, which is 292 years.
func Duration(s string) (time.Duration, error) {
	if isAmbiguous(s) {
		return 0, errAmbiguous
	}
	return RequestDuration(s)
}

// RequestDuration is Duration for the parameters of requests. Programs compute them, so 1.125 is a number of seconds.
func RequestDuration(s string) (time.Duration, error) {
	text := unquote(s)
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	rest, negative := cutSign(text)
	if rest == "" {
		return 0, errDuration
	}
	var sum time.Duration
	for first := true; rest != ""; first = false {
		d, after, err := cutDuration(rest, first)
		if err != nil {
			return 0, err
		}
		sum, rest = saturatingAdd(sum, d), after
	}
	if negative {
		sum = -sum
	}
	return sum, nil
}

// cutDuration removes a number and its unit from the front of s. The unit may be missing only if the number is the
// whole value.
func cutDuration(s string, first bool) (d time.Duration, rest string, err error) {
	value, number, rest, ok := cutNumber(s)
	if !ok || strings.ContainsAny(number, "eE") {
		return 0, "", errDuration
	}
	rest = strings.TrimLeftFunc(rest, unicode.IsSpace)
	end := strings.IndexFunc(rest, func(r rune) bool { return !unicode.IsLetter(r) })
	if end < 0 {
		end = len(rest)
	}
	word := rest[:end]
	rest = strings.TrimLeftFunc(rest[end:], unicode.IsSpace)
	if word == "" && first && rest == "" {
		word = "s"
	}
	unit, ok := units[strings.ToLower(word)]
	if !ok && !strings.HasSuffix(word, "ss") {
		unit, ok = units[strings.TrimSuffix(strings.ToLower(word), "s")]
	}
	if !ok || word == "M" { // M could also mean months
		return 0, "", errDuration
	}
	value.Mul(value, new(big.Rat).SetInt64(int64(unit)))
	whole := new(big.Int).Quo(value.Num(), value.Denom())
	if !whole.IsInt64() {
		return math.MaxInt64, rest, nil
	}
	return time.Duration(whole.Int64()), rest, nil
}

// saturatingAdd returns a+b, or the longest duration if the sum overflows.
func saturatingAdd(a, b time.Duration) time.Duration {
	if a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}
