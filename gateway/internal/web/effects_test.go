package web

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/client"
)

// These tests send a request with and without one more field, parameter or header. The addition must change the answer or the
// keys, or be refused. The pairs where it does neither are listed: there, it could not ask for another result.

// outcome sends a request to a cluster with the keys k and k2. It returns the answer and the keys afterwards.
func (h *harness) outcome(method, target, body string, headers ...string) (text string, refused bool) {
	h.twin.mu.Lock()
	clear(h.twin.values)
	clear(h.twin.answers)
	h.twin.version = 0
	h.twin.mu.Unlock()
	h.twin.put("k", "1", client.Attributes{})
	h.twin.put("k2", "2", client.Attributes{})
	a := h.do(method, target, []byte(body), append(headers, "Request-Id: same")...)
	h.twin.mu.Lock()
	defer h.twin.mu.Unlock()
	refused = a.StatusCode == http.StatusBadRequest || bytes.Contains(a.body, []byte(`"code":"bad_request"`))
	return fmt.Sprintf("%d %s %+v %d", a.StatusCode, a.body, h.twin.values, len(h.twin.answers)), refused
}

var fieldSamples = map[string]any{
	"key": "k2", "key_base64": "azI", "prefix": "k2", "prefix_base64": "azI", "value": "7", "value_base64": "Nw",
	"content_type": "text/plain", "content_encoding": "gzip", "meta": map[string]string{"a": "b"}, "meta_base64": map[string]string{"a": "_w"},
	"ttl": "5m", "expires": "2099-01-01T00:00:00Z", "by": 5, "if_version": 99, "if_exists": true, "if_absent": true,
	"version": 99, "bytes": 1, "complete": true, "keys": 2,
}

func TestEachFieldOfALineHasItsEffectOrIsRefused(t *testing.T) {
	const attributes = "content_type content_encoding meta meta_base64 "
	require.Len(t, fieldSamples, reflect.TypeFor[api.BatchLine]().NumField()-1, "a sample for each field but op")
	h := start(t)
	for _, test := range []struct{ line, queries, idle string }{
		{`{"op":"put","value":"5"}`, "?atomic=false ?atomic=true", "version bytes"},
		{`{"op":"get"}`, "?atomic=false ?atomic=true", attributes + "expires version bytes"},
		{`{"op":"delete"}`, "?atomic=false ?atomic=true", attributes + "bytes"},
		{`{"op":"incr"}`, "?atomic=false", "bytes"},
		{`{"op":"touch","ttl":"1h"}`, "?atomic=false", "bytes"},
		{`{"op":"check","if_exists":true}`, "?atomic=true", attributes + "bytes if_exists"},
		{`{"op":"delete_prefix","prefix":"k"}`, "?atomic=false", attributes + "bytes"},
	} {
		for query := range strings.FieldsSeq(test.queries) {
			var idle []string
			for field, sample := range fieldSamples {
				differs := func(key string) bool {
					line := map[string]any{}
					require.NoError(t, json.Unmarshal([]byte(test.line), &line))
					if line["prefix"] == nil {
						line["key"] = key
					}
					without, refused := h.outcome(http.MethodPost, api.BatchPath+query, string(encodeLine(line)))
					require.False(t, refused, without)
					line[field] = sample
					with, _ := h.outcome(http.MethodPost, api.BatchPath+query, string(encodeLine(line)))
					require.NotContains(t, with, "the body is empty", "%s was skipped", encodeLine(line))
					require.NotContains(t, with, "200  ", "%s was skipped", encodeLine(line))
					return with != without
				}
				if !differs("k") && !differs("absent") {
					idle = append(idle, field)
				}
			}
			assert.ElementsMatch(t, strings.Fields(test.idle), idle, "%s%s", test.line, query)
		}
	}
}

func TestFieldsThatContradictEachOther(t *testing.T) {
	const listed = `"key":"k","version":1,"bytes":1,"content_type":"text/plain","expires":"2099-01-01T00:00:00Z"`
	h := start(t)
	for line, want := range map[string]bool{
		`{"key":"k","value":"1","ttl":"1h","expires":"2099-01-01T00:00:00Z"}`: true,
		`{"key":"k","value":"1","meta":{"a":"1","A":"2"}}`:                    true,
		`{"key":"k","value":"1","meta":{"a":"1"},"meta_base64":{"a":"_w"}}`:   true,
		`{"complete":true,"keys":2}`:                                          false,
		`{"op":"delete",` + listed + `}`:                                      false,
		`{"op":"touch","ttl":"1h",` + listed + `}`:                            false,
		`{"value":"1","ttl":"1h",` + listed + `}`:                             false,
	} {
		text, refused := h.outcome(http.MethodPost, api.BatchPath, line)
		assert.Equal(t, want, refused, "%s: %s", line, text)
	}
	text, _ := h.outcome(http.MethodPost, api.BatchPath, `{"key":"k","value":"1","ttl":"none","expires":"2099-01-01T00:00:00Z"}`)
	assert.Contains(t, text, "2099", "none only exempts from a default TTL")
}

// The samples of the parameters and headers of all data routes. Those for time limits only show with a slow cluster.
var (
	parameterSamples = strings.Fields(`ttl=5m incr=3 ID=x consistency=any wait=x prefix=k2 prefix_base64=azI start=k2 start_base64=azI end=k2
		end_base64=azI reverse=true limit=1 cursor=x values=true count=true summary=true atomic=x quiet=true key=k2 key_base64=azI from=x initial=true since=x`)
	headerSamples = []string{
		`If-Match: "99"`, "If-None-Match: *", "Idempotency-Key: x", "Kring-Meta-A: b", "Kring-TTL: 5", "Content-Type: text/plain",
		"Content-Encoding: gzip", "Content-Range: bytes 0-0/2", "Range: bytes=0-0", "Request-Timeout: x",
	}
)

func TestEachParameterAndHeaderHasItsEffectOrIsRefused(t *testing.T) {
	const (
		types  = "Content-Type Content-Encoding Range "
		values = types + "Kring-Meta-A Kring-TTL Content-Range Idempotency-Key "
		reads  = values + "If-Match If-None-Match "
		stream = "Accept: " + ndjson
		line   = `{"key":"k","value":"5"}`
	)
	h := start(t)
	for _, test := range []struct{ method, target, body, header, idle string }{
		{"GET", "/v1/kv/k?", "", "", strings.Replace(values, " Range", "", 1)},
		{"HEAD", "/v1/kv/k?", "", "", values},
		{"PUT", "/v1/kv/k?", "5", "", "Range ID"}, // the key is not locked
		{"POST", "/v1/kv/k?", "5", "", "Range ID"},
		{"POST", "/v1/kv/absent?incr=1&", "", "", types + "If-None-Match"},
		{"PATCH", "/v1/kv/k?ttl=1h&", "", "", types},
		{"DELETE", "/v1/kv/k?", "", "", types + "Kring-Meta-A Kring-TTL"},
		{"LOCK", "/v1/kv/k?", `{"ID":"a"}`, "", types + "Kring-Meta-A Content-Range Idempotency-Key"},
		{"UNLOCK", "/v1/kv/k?", `{"ID":"a"}`, "", types + "Kring-Meta-A Content-Range Idempotency-Key"},
		{"GET", "/v1/kv?", "", "", reads + "summary"},
		{"GET", "/v1/kv?", "", stream, reads},
		{"GET", "/v1/kv?count=true&", "", "", reads + "summary reverse values limit"},
		{"DELETE", "/v1/kv?prefix=k&", "", "", types + "Kring-Meta-A Kring-TTL Content-Range"},
		{"GET", "/v1/elements?key=k&", "", "", reads + "limit"}, // the key has no elements
		{"POST", "/v1/batch?", line, "", types},
		{"POST", "/v1/batch?atomic=true&", line, "", types},
	} {
		usual := slices.DeleteFunc([]string{test.header}, func(header string) bool { return header == "" })
		without, refused := h.outcome(test.method, test.target, test.body, usual...)
		require.False(t, refused, without)
		idle := map[string]bool{}
		for _, sample := range parameterSamples {
			name, _, _ := strings.Cut(sample, "=")
			with, _ := h.outcome(test.method, test.target+sample, test.body, usual...)
			idle[name] = with == without
		}
		for _, sample := range headerSamples {
			name, _, _ := strings.Cut(sample, ":")
			with, _ := h.outcome(test.method, test.target, test.body, append(usual, sample)...)
			idle[name] = with == without
		}
		maps.DeleteFunc(idle, func(_ string, is bool) bool { return !is })
		assert.ElementsMatch(t, strings.Fields(test.idle), slices.Collect(maps.Keys(idle)), "%s %s %s", test.method, test.target, test.header)
	}
}
