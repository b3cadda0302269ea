package web

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// This file parses the parts of a request in the order in which handlers need them: the key, the query, the time limit,
// the conditions, the attributes and the idempotency key.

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
		case !contains(allowed, name):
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

func contains(set []string, s string) bool {
	for _, have := range set {
		if have == s {
			return true
		}
	}
	return false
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

// maxTags bounds the number of tags in one If-Match or If-None-Match.
const maxTags = 256

// tagList is a parsed If-Match or If-None-Match.
type tagList struct {
	present bool
	any     bool     // "*"
	strong  []uint64 // versions that strong tags name
	weak    []uint64 // versions that strong and weak tags name
}

// parseTags parses "*" or a list of entity tags (1#entity-tag in RFC 9110). It drops tags that no version has, such as
// `"abc"` and `"05"`, because they match nothing. Malformed text is an error: if the gateway ignored a condition, the
// write would be unconditional.
func parseTags(name string, lines []string) (tagList, error) {
	list := tagList{present: len(lines) > 0}
	if !list.present {
		return list, nil
	}
	rest := strings.Join(lines, ",")
	if strings.Trim(rest, " \t") == "*" {
		list.any = true
		return list, nil
	}
	for count := 0; ; {
		rest = strings.TrimLeft(rest, " \t,") // RFC 9110 allows empty elements
		if rest == "" {
			if count == 0 {
				return tagList{}, badTags(name)
			}
			return list, nil
		}
		count++
		if count > maxTags {
			return tagList{}, kverr.Newf(kverr.BadRequest, "%s names more than %d entity tags", name, maxTags)
		}
		weak, opaque, after, ok := cutTag(rest)
		after = strings.TrimLeft(after, " \t")
		if !ok || after != "" && after[0] != ',' {
			return tagList{}, badTags(name)
		}
		rest = after
		if version, ours := versionOfTag(opaque); ours {
			list.weak = append(list.weak, version)
			if !weak {
				list.strong = append(list.strong, version)
			}
		}
	}
}

func badTags(name string) error {
	return kverr.Newf(kverr.BadRequest, `%s must be * or a list of entity tags in double quotes, such as "17"`, name)
}

// cutTag cuts one entity tag off the front of s.
func cutTag(s string) (weak bool, opaque, rest string, ok bool) {
	s, weak = strings.CutPrefix(s, "W/")
	s, ok = strings.CutPrefix(s, `"`)
	if !ok {
		return false, "", "", false
	}
	end := strings.IndexByte(s, '"')
	if end < 0 {
		return false, "", "", false
	}
	for i := range end {
		if c := s[i]; c < 0x21 || c == 0x7f {
			return false, "", "", false
		}
	}
	return weak, s[:end], s[end+1:], true
}

// versionOfTag returns the version that a tag names. Versions start at 1 and have no sign and no leading zeros.
func versionOfTag(opaque string) (uint64, bool) {
	version, err := strconv.ParseUint(opaque, 10, 64)
	return version, err == nil && version != 0 && opaque[0] != '0' && opaque[0] != '+'
}

func has(versions []uint64, version uint64) bool {
	for _, v := range versions {
		if v == version {
			return true
		}
	}
	return false
}

// conditions are the preconditions of one request.
type conditions struct {
	ifMatch, ifNoneMatch tagList
}

func parseConditions(h http.Header) (c conditions, err error) {
	if c.ifMatch, err = parseTags("If-Match", h["If-Match"]); err != nil {
		return c, err
	}
	c.ifNoneMatch, err = parseTags("If-None-Match", h["If-None-Match"])
	return c, err
}

// forMutation returns the condition that the node checks. The second result is false if the request has none.
func (c *conditions) forMutation() (client.Condition, bool) {
	var out client.Condition
	switch {
	case c.ifMatch.any:
		out.IfExists = true
	case c.ifMatch.present:
		out.IfVersions = c.ifMatch.strong
		if len(out.IfVersions) == 0 {
			// No key has version 0. So the condition fails, and the error contains the current version.
			out.IfVersions = []uint64{0}
		}
	}
	switch {
	case c.ifNoneMatch.any:
		out.IfAbsent = true
	case c.ifNoneMatch.present:
		out.IfNotVersions = c.ifNoneMatch.weak
	}
	return out, c.ifMatch.present || c.ifNoneMatch.present
}

// forRead checks the conditions for an existing key at version. It returns 0 to continue, or the status 304 or 412.
func (c *conditions) forRead(version uint64) int {
	if c.ifMatch.present && !c.ifMatch.any && !has(c.ifMatch.strong, version) {
		return http.StatusPreconditionFailed
	}
	if c.ifNoneMatch.present && (c.ifNoneMatch.any || has(c.ifNoneMatch.weak, version)) {
		return http.StatusNotModified
	}
	return 0
}

// unmatchable explains an If-Match that fails because of the form of its tags, and otherwise returns "". Proxies that
// compress answers change the tags: nginx marks them as weak, and Apache adds to them.
func unmatchable(h http.Header, version uint64) string {
	list, err := parseTags("If-Match", h["If-Match"])
	switch {
	case err != nil || !list.present || list.any || has(list.strong, version):
		return ""
	case has(list.weak, version):
		return fmt.Sprintf(`; If-Match never matches a weak tag such as W/"%d": send it without W/, as "%d"`, version, version)
	case len(list.strong) == 0 && len(list.weak) > 0:
		return `; If-Match never matches a weak tag (W/): send tags without W/`
	case len(list.strong) == 0:
		return fmt.Sprintf(`; no version has the tag in If-Match: send the ETag as Kring gave it, such as "%d"`, version)
	}
	return ""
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

// checkIdempotencyKey refuses an Idempotency-Key that the cluster would refuse, before the gateway reads the body.
func checkIdempotencyKey(lines []string) error {
	switch {
	case len(lines) == 0:
		return nil
	case len(lines) > 1:
		return kverr.New(kverr.BadRequest, "Idempotency-Key is given twice")
	case lines[0] == "" || len(lines[0]) > client.MaxIdempotencyKeyBytes:
		return kverr.Newf(kverr.BadRequest, "Idempotency-Key must have 1 to %d bytes; a UUID will do", client.MaxIdempotencyKeyBytes)
	}
	return nil
}

// identify adds the request's Idempotency-Key, if there is one, and a hash of the request. The cluster remembers the
// mutation under both. The hash covers the method, the conditions and what rest adds. It leaves out the key in the
// path, because the Go client keeps the Idempotency-Keys of different keys apart.
func (m *mutation) identify(r *http.Request, rest func(*fingerprint)) {
	lines := r.Header["Idempotency-Key"]
	if len(lines) == 0 {
		return
	}
	h := &fingerprint{hash: sha256.New()}
	h.text(r.Method)
	h.condition(&m.conditions)
	rest(h)
	m.options = append(m.options, client.IdempotencyKey(lines[0], h.hash.Sum(nil)))
}

// fingerprint is a hash over several parts, written so that no part can run into the next.
type fingerprint struct{ hash hash.Hash }

func (h *fingerprint) number(n int64) {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(n))
	h.hash.Write(b[:]) // writing to a hash never fails
}

func (h *fingerprint) bytes(b []byte) {
	h.number(int64(len(b)))
	h.hash.Write(b)
}

func (h *fingerprint) text(s string) { h.bytes([]byte(s)) }

func (h *fingerprint) flag(set bool) {
	if set {
		h.number(1)
	} else {
		h.number(0)
	}
}

func (h *fingerprint) versions(versions []uint64) {
	h.number(int64(len(versions)))
	for _, v := range versions {
		h.number(int64(v))
	}
}

func (h *fingerprint) condition(c *client.Condition) {
	h.flag(c.IfExists)
	h.flag(c.IfAbsent)
	h.versions(c.IfVersions)
	h.versions(c.IfNotVersions)
}

func (h *fingerprint) attributes(a *client.Attributes) {
	h.text(a.ContentType)
	h.text(a.ContentEncoding)
	names := make([]string, 0, len(a.Metadata))
	for name := range a.Metadata {
		names = append(names, name)
	}
	sort.Strings(names)
	h.number(int64(len(names)))
	for _, name := range names {
		h.text(name)
		h.text(a.Metadata[name])
	}
}
