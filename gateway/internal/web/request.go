package web

import (
	"context"
	"encoding/base64"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// This file parses the parts of a request in the order in which handlers need them: the key, the query, the time limit
// and the attributes.

const (
	keyPrefix       = "/v1/kv/"
	keyBase64Prefix = "/v1/kv-base64/"
)

// MaxAttributeBytes is explained at gateway.MaxAttributeBytes.
const MaxAttributeBytes = 8 << 10

var (
	errBadBase64 = kverr.New(kverr.BadRequest,
		"the key is not base64url (RFC 4648: A-Z a-z 0-9 - _, with or without padding)")
	errPrefix = kverr.New(kverr.BadRequest, "the part of the path before the key must not be percent-encoded")
)

// keyFromPath returns the key in a request's URL: the rest of the path after the prefix, unescaped once.
//
// net/url has unescaped the path exactly once into Path. The path as it was sent is RawPath, or Path if RawPath is
// empty. Unescaping does not change the prefixes. So if the sent path begins with a prefix, Path begins with the same
// bytes, and the rest of Path is the key. The key is a copy, so it may outlive the request.
func keyFromPath(u *url.URL) ([]byte, error) {
	sent := u.RawPath
	if sent == "" {
		sent = u.Path
	}
	switch {
	case strings.HasPrefix(sent, keyPrefix):
		return core.CheckKey([]byte(u.Path[len(keyPrefix):]))
	case strings.HasPrefix(sent, keyBase64Prefix):
		key, err := decodeBase64(u.Path[len(keyBase64Prefix):])
		if err != nil {
			return nil, err
		}
		return core.CheckKey(key)
	}
	return nil, errPrefix
}

// decodeBase64 decodes base64url with or without padding. It refuses line breaks and stray bits after the last byte,
// which the standard decoder ignores. So each key has one spelling with padding and one without.
func decodeBase64(s string) ([]byte, error) {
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

// encodeBase64 encodes b in base64url, without padding.
func encodeBase64(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// query is a request's parsed query; the zero value is an empty one.
type query struct{ values url.Values }

// later lists reserved parameters that are not supported yet. The gateway refuses them, so that clients notice.
var later = map[string]bool{
	"max_staleness": true,
}

// parseQuery refuses a malformed query, a repeated parameter, and a parameter that is not in allowed. If the gateway
// ignored a misspelled parameter, the client would expect it to work.
func parseQuery(raw string, allowed ...string) (query, error) {
	if raw == "" {
		return query{}, nil
	}
	values, err := url.ParseQuery(raw)
	if err != nil {
		return query{}, kverr.Newf(kverr.BadRequest, "the query is malformed: %v", err)
	}
	names := make([]string, 0, len(values))
	for name := range values {
		names = append(names, name)
	}
	sort.Strings(names)
	for _, name := range names {
		switch {
		case later[name]:
			return query{}, kverr.Newf(kverr.BadRequest, "%s= is not yet supported", name)
		case !slices.Contains(allowed, name):
			return query{}, kverr.Newf(kverr.BadRequest, "unknown query parameter %q: here are known %s",
				name, strings.Join(allowed, ", "))
		case len(values[name]) > 1:
			return query{}, kverr.Newf(kverr.BadRequest, "%s= is given twice", name)
		}
	}
	return query{values}, nil
}

func (q *query) get(name string) (string, bool) {
	v, ok := q.values[name]
	if !ok {
		return "", false
	}
	return v[0], true
}

func boolOf(q *query, name string) (bool, error) {
	text, given := q.get(name)
	if !given || text == "" {
		return given, nil
	}
	b, err := parse.Bool(text)
	if err != nil {
		return false, kverr.Newf(kverr.BadRequest, "%s must be true or false", name)
	}
	return b, nil
}

// parseTimeout parses a positive duration. It reduces longer ones to most.
func parseTimeout(name, s string, most time.Duration) (time.Duration, error) {
	d, err := parse.Duration(s)
	if err != nil || d <= 0 {
		return 0, kverr.Newf(kverr.BadRequest, `%s must be a positive duration such as "2s", "250ms", or seconds such as "2"`, name)
	}
	return min(d, most), nil
}

// timeoutOf returns the timeout that the request sets with timeout= or else with Request-Timeout. 0 means that it sets
// none.
func (srv *Server) timeoutOf(r *http.Request, q *query) (time.Duration, error) {
	if s, ok := q.get("timeout"); ok {
		return parseTimeout("timeout=", s, srv.core.Limits.MaxTimeout)
	}
	if lines := r.Header["Request-Timeout"]; len(lines) > 0 {
		return parseTimeout("Request-Timeout", lines[0], srv.core.Limits.MaxTimeout)
	}
	return 0, nil
}

func nothing() {}

// limit returns the context for the request's calls to the cluster. The timeout starts now. If neither the request nor
// the configuration sets one, the Go client applies its own. limit then returns the context of the request, which needs
// no timer and no goroutine.
func (srv *Server) limit(r *http.Request, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		timeout = srv.core.Limits.DefaultTimeout
	}
	if timeout == 0 {
		return r.Context(), nothing
	}
	return context.WithTimeout(r.Context(), timeout)
}

const metaPrefix = "Kring-Meta-" // in the canonical form of http.Header

// parseAttributes reads the attributes that are stored with a value from the request's header. It joins repeated lines
// as RFC 9110 says. The second result is false if there are no attributes.
func parseAttributes(h http.Header) (client.Attributes, bool, error) {
	a := client.Attributes{
		ContentType:     strings.Join(h["Content-Type"], ", "),
		ContentEncoding: strings.Join(h["Content-Encoding"], ", "),
	}
	size := len(a.ContentType) + len(a.ContentEncoding)
	for name, lines := range h {
		if !strings.HasPrefix(name, metaPrefix) {
			continue
		}
		short := strings.ToLower(name[len(metaPrefix):])
		if short == "" {
			return a, false, kverr.New(kverr.BadRequest, "Kring-Meta- needs a name after it, such as Kring-Meta-Owner")
		}
		if a.Metadata == nil {
			a.Metadata = make(map[string]string)
		}
		value := strings.Join(lines, ", ")
		a.Metadata[short] = value
		size += len(short) + len(value)
	}
	if size > MaxAttributeBytes {
		return a, false, kverr.Newf(kverr.BadRequest,
			"Content-Type, Content-Encoding and Kring-Meta-* have %d bytes together: at most %d are kept", size, MaxAttributeBytes)
	}
	return a, size > 0, nil
}

var defaultContentType = []string{"application/octet-stream"}

// setAttributes adds the stored attributes to the header of an answer. Other clients may have stored names and values
// that HTTP does not allow. net/http drops such names, and replaces line breaks in values with spaces.
func setAttributes(h http.Header, a *client.Attributes) {
	if a.ContentType == "" {
		h["Content-Type"] = defaultContentType
	} else {
		h["Content-Type"] = []string{printable(a.ContentType)}
	}
	if a.ContentEncoding != "" {
		h["Content-Encoding"] = []string{printable(a.ContentEncoding)}
	}
	for name, value := range a.Metadata {
		h[metaPrefix+textproto.CanonicalMIMEHeaderKey(name)] = []string{printable(value)}
	}
}

// printable replaces control characters with spaces. Members of older releases accepted them, and strict clients refuse an
// answer that has one in its header.
func printable(value string) string {
	isControl := func(c byte) bool { return c < ' ' && c != '\t' || c == 0x7f }
	if !slices.ContainsFunc([]byte(value), isControl) {
		return value
	}
	clean := []byte(value)
	for i, c := range clean {
		if isControl(c) {
			clean[i] = ' '
		}
	}
	return string(clean)
}
