package exchange

import (
	"encoding/base64"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

var errBadBase64 = kverr.New(kverr.BadRequest,
	"the key is not base64url (RFC 4648: A-Z a-z 0-9 - _, with or without padding)")

// DecodeBase64 decodes base64url with or without padding. It refuses line breaks and stray bits after the last byte,
// which the standard decoder ignores. So each key has one spelling with padding and one without.
func DecodeBase64(s string) ([]byte, error) {
	if strings.ContainsAny(s, "\r\n") {
		return nil, errBadBase64
	}
	encoding := base64.RawURLEncoding
	if strings.HasSuffix(s, "=") {
		encoding = base64.URLEncoding
	}
	key, err := encoding.Strict().DecodeString(s)
	if err != nil {
		return nil, errBadBase64
	}
	return key, nil
}

// EncodeBase64 encodes b in base64url, without padding.
func EncodeBase64(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// TextOrBase64 returns b as text if it is UTF-8, and otherwise in base64url.
func TextOrBase64(name []byte) (text, encoded string) {
	if utf8.Valid(name) {
		return string(name), ""
	}
	return "", EncodeBase64(name)
}

// Query is a request's parsed query; the zero value is an empty one.
type Query struct {
	url.Values
	raw string
}

// ParseQuery refuses a malformed query, a parameter with two values, and a parameter that is not in allowed. If the gateway
// ignored a misspelled parameter, the client would expect it to work.
func ParseQuery(raw string, allowed ...string) (Query, error) {
	if raw == "" {
		return Query{}, nil
	}
	values, err := url.ParseQuery(raw)
	if err != nil {
		return Query{}, kverr.Newf(kverr.BadRequest, "the query is malformed: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		switch {
		case name == "max_staleness": // reserved
			return Query{}, kverr.Newf(kverr.BadRequest, "%s= is not yet supported", name)
		case !slices.Contains(allowed, name):
			return Query{}, kverr.Newf(kverr.BadRequest, "unknown query parameter %q: here are known %s",
				name, strings.Join(allowed, ", "))
		case valuesDiffer(values[name]):
			return Query{}, kverr.Newf(kverr.BadRequest, "%s= is given twice, with different values", name)
		}
	}
	return Query{values, raw}, nil
}

// valuesDiffer reports whether the repeats of a parameter or a header contradict each other.
func valuesDiffer(values []string) bool {
	return slices.ContainsFunc(values, func(v string) bool { return v != values[0] })
}

// Lookup returns a parameter, and whether the query has it.
func (q Query) Lookup(name string) (string, bool) {
	v, ok := q.Values[name]
	if !ok {
		return "", false
	}
	return v[0], true
}

// Bool returns a parameter that is true or false. Its name alone means true. An empty value is refused, because some
// clients send it for an option that is not set, and others for the name alone.
func (q Query) Bool(name string) (bool, error) {
	text, given := q.Lookup(name)
	if !given || text == "" && slices.Contains(strings.Split(q.raw, "&"), name) {
		return given, nil
	}
	b, err := parse.Bool(text)
	if err != nil {
		return false, kverr.Newf(kverr.BadRequest, "%s must be true or false, or be left out", name)
	}
	return b, nil
}

// Key returns the bytes of name= or of name_base64=.
func (q Query) Key(name string) (key []byte, given bool, err error) {
	text, plain := q.Lookup(name)
	encoded, other := q.Lookup(name + "_base64")
	key = []byte(text)
	if other {
		key, err = DecodeBase64(encoded)
	}
	if plain && string(key) != text {
		return nil, false, kverr.Newf(kverr.BadRequest, "%s= and %[1]s_base64= differ: give one, not both", name)
	}
	if len(key) > core.MaxKeyBytes {
		err = kverr.Newf(kverr.KeyTooLong, "%s= is longer than a key can be: %d bytes", name, core.MaxKeyBytes)
	}
	return key, plain || other, err
}

// Number returns the whole number in a parameter, or fallback if the query lacks it.
func (q Query) Number(name string, lowest, highest, fallback int) (int, error) {
	text, given := q.Lookup(name)
	if !given {
		return fallback, nil
	}
	n, err := parse.Int(text, 64)
	if err != nil || n < int64(lowest) || n > int64(highest) {
		return 0, kverr.Newf(kverr.BadRequest, "%s= must be a whole number from %d to %d", name, lowest, highest)
	}
	return int(n), nil
}

// ParseTimeout parses a positive duration. It reduces longer ones to highest.
func ParseTimeout(name, s string, highest time.Duration) (time.Duration, error) {
	d, err := parse.RequestDuration(s)
	if err != nil || d <= 0 {
		return 0, kverr.Newf(kverr.BadRequest, `%s must be a positive duration such as "2s", "250ms", or seconds such as "2"`, name)
	}
	return min(d, highest), nil
}

// Timeout returns the timeout that the request sets with timeout= or else with Request-Timeout. 0 means that it sets
// none.
func (x *Exchange) Timeout(q Query) (time.Duration, error) {
	if s, ok := q.Lookup("timeout"); ok {
		return ParseTimeout("timeout=", s, x.pool.core.Limits.MaxTimeout)
	}
	if lines := x.Request.Header["Request-Timeout"]; len(lines) > 0 {
		return ParseTimeout("Request-Timeout", lines[0], x.pool.core.Limits.MaxTimeout)
	}
	return 0, nil
}

// QueryAndTimeout returns the results of ParseQuery and Timeout.
func (x *Exchange) QueryAndTimeout(allowed ...string) (q Query, timeout time.Duration, err error) {
	if q, err = ParseQuery(x.Request.URL.RawQuery, allowed...); err == nil {
		timeout, err = x.Timeout(q)
	}
	return q, timeout, err
}

// ParseTTL reports whether s is a duration from 1 ms to core.MaxTTL.
func ParseTTL(s string) (time.Duration, bool) {
	d, err := parse.RequestDuration(s)
	return d, err == nil && d >= time.Millisecond && d <= core.MaxTTL
}

// ParseNewTTL parses the TTL of a touch, and returns 0 for api.NoTTL. It refuses "0": other stores delete the key then.
func ParseNewTTL(s string) (time.Duration, error) {
	if strings.EqualFold(s, api.NoTTL) {
		return 0, nil
	}
	ttl, ok := ParseTTL(s)
	if !ok {
		return 0, kverr.New(kverr.BadRequest,
			`give ttl: a duration from 1ms to 100 years, such as "30m", or "none" to keep the key permanently`)
	}
	return ttl, nil
}

// CheckExpires refuses a time of expiry that lies further ahead than a TTL may reach.
func CheckExpires(t time.Time) error {
	if time.Until(t) > core.MaxTTL {
		return kverr.New(kverr.BadRequest, `expires is more than 100 years ahead: give an earlier time, or ttl "none"`)
	}
	return nil
}

// CheckIdempotencyKey refuses an Idempotency-Key that the cluster would refuse, before the gateway reads the body.
func CheckIdempotencyKey(lines []string) error {
	switch {
	case len(lines) == 0:
		return nil
	case valuesDiffer(lines):
		return kverr.New(kverr.BadRequest, "Idempotency-Key is given twice, with different values")
	case lines[0] == "" || len(lines[0]) > client.MaxIdempotencyKeyBytes:
		return kverr.Newf(kverr.BadRequest, "Idempotency-Key must have 1 to %d bytes; a UUID will do", client.MaxIdempotencyKeyBytes)
	}
	return nil
}
