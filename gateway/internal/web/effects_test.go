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
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/client"
)

// These tests send a request with and without one more field, parameter or header. The addition must change the answer or the
// keys, or be refused. The pairs where it does neither are listed: there, it could not ask for another result.

// outcome sends a request to a cluster with the keys k and k2. It returns the answer and the keys afterwards.
func (h *harness) outcome(method, target, body string, headers ...string) (text string, refused bool) {
	h.twin.Mu.Lock()
	clear(h.twin.values)
	clear(h.twin.answers)
	h.twin.version = 0
	h.twin.Mu.Unlock()
	h.twin.put("k", "1", client.Attributes{})
	h.twin.put("k2", "2", client.Attributes{})
	a := h.do(method, target, []byte(body), append(headers, "Request-Id: same")...)
	h.twin.Mu.Lock()
	defer h.twin.Mu.Unlock()
	refused = a.StatusCode == http.StatusBadRequest || bytes.Contains(a.body, []byte(`"code":"bad_request"`))
	return fmt.Sprintf("%d %s %+v %d", a.StatusCode, a.body, h.twin.values, len(h.twin.answers)), refused
}

var fieldSamples = map[string]any{
	"key": "k2", "key_base64": "azI", "prefix": "k2", "prefix_base64": "azI", "value": "7", "value_base64": "Nw",
	"content_type": "text/plain", "content_encoding": "gzip", "meta": map[string]string{"a": "b"}, "meta_base64": map[string]string{"a": "_w"},
	"ttl": "5m", "expires": "2099-01-01T00:00:00Z", "by": 5, "if_version": 99, "if_exists": true, "if_absent": true,
	"version": 99, "bytes": 1, "complete": true, "keys": 2, "return_value": true,
}

func TestEachFieldOfALineHasItsEffectOrIsRefused(t *testing.T) {
	const attributes = "content_type content_encoding meta meta_base64 "
	require.Len(t, fieldSamples, reflect.TypeFor[api.BatchLine]().NumField()-1, "a sample for each field but op")
	h := start(t)
	for _, test := range []struct{ line, queries, idle string }{
		{`{"op":"put","value":"5"}`, "?atomic=false ?atomic=true", "version bytes keys"},
		{
			`{"op":"get"}`, "?atomic=false ?atomic=true",
			attributes + "expires version bytes keys value value_base64 by return_value",
		},
		{`{"op":"delete"}`, "?atomic=false ?atomic=true", attributes + "expires bytes keys"},
		{`{"op":"incr"}`, "?atomic=false ?atomic=true", "bytes keys"},
		{`{"op":"touch","ttl":"1h"}`, "?atomic=false", "bytes keys"},
		{`{"op":"check","if_exists":true}`, "?atomic=true", attributes + "expires bytes keys if_exists"},
		{`{"op":"delete_prefix","prefix":"k"}`, "?atomic=false", attributes + "expires bytes keys"},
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
	h, inAnHour := start(t), `"expires":"`+time.Now().Add(time.Hour).Format(time.RFC3339)+`"`
	for line, want := range map[string]bool{
		`{"key":"k","value":"1","ttl":"1h",` + inAnHour + `}`:                 false,
		`{"op":"incr","key":"k","ttl":"1h",` + inAnHour + `}`:                 false,
		`{"op":"incr","key":"k","ttl":"2h",` + inAnHour + `}`:                 true,
		`{"key":"k","value":"1","meta":{"a":"1","A":"1"}}`:                    false,
		`{"key":"k","key_base64":"aw","value":"7","value_base64":"Nw"}`:       false,
		`{"op":"delete","complete":true,"keys":2}`:                            false,
		`{"op":"touch","ttl":"1h","complete":true}`:                           false,
		`{"key":"renamed/","complete":true,"keys":2}`:                         false,
		`{"op":"delete","key":"k","complete":true,"keys":2}`:                  true,
		`{"op":"delete","value":"1",` + listed + `}`:                          false,
		`{"op":"delete","key":"k","value":"1"}`:                               true,
		`{"op":"delete","key":"k","value":"","ttl":0,"by":0}`:                 false,
		`{"op":"touch","ttl":"1h","key":"k","bytes":1,"meta":{"a":"b"}}`:      false,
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
		end_base64=azI reverse=true limit=1 cursor=x values=true count=true summary=true atomic=x quiet=true key=k2
		key_base64=azI from=x initial=true since=x expires=2099-01-01T00:00:00Z return_value=true`)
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
		{"POST", "/v1/kv/absent?incr=1&", "", "", types + "If-None-Match Kring-Meta-A Content-Range"},
		{"PATCH", "/v1/kv/k?ttl=1h&", "", "", types + "Kring-Meta-A Content-Range"},
		{"DELETE", "/v1/kv/k?", "", "", types + "Kring-Meta-A Kring-TTL"},
		{"LOCK", "/v1/kv/k?", `{"ID":"a"}`, "", types + "If-None-Match Kring-Meta-A Content-Range Idempotency-Key"},
		{"UNLOCK", "/v1/kv/k?", `{"ID":"a"}`, "", types + "Kring-TTL Kring-Meta-A Content-Range Idempotency-Key"},
		{"GET", "/v1/kv?", "", "", reads + "summary"},
		{"GET", "/v1/kv?", "", stream, reads},
		{"GET", "/v1/kv?count=true&", "", "", reads + "summary reverse values limit count"},
		{"DELETE", "/v1/kv?prefix=k&", "", "", types + "Kring-Meta-A Kring-TTL Content-Range"},
		{"GET", "/v1/elements?key=k&", "", "", reads + "limit"}, // the key has no elements
		{"POST", "/v1/batch?", `{"op":"get","key":"k"}`, "", reads},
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

func TestAHeaderIsRefusedOnlyIfTheResultWouldDiffer(t *testing.T) {
	h := start(t)
	for _, test := range []struct{ method, target, body, passes, refused string }{
		{"PUT", "/v1/kv/k?ttl=1h", "5", "Kring-TTL: 3600", "Kring-TTL: 60"},
		{"PUT", "/v1/kv/k?ttl=59.5s", "5", "Kring-TTL: 60", "Kring-TTL: soon"},
		{"PUT", "/v1/kv/k", "5", "Kring-TTL: 0", "Kring-TTL: 60"},
		{"PUT", "/v1/kv/k", "12345", "Content-Range: bytes 0-4/5", "Content-Range: bytes 0-4/10"},
		{"PUT", "/v1/kv/k", "", "Content-Range: bytes */0", "Content-Range: bytes 0-4/5"},
		{"POST", "/v1/kv/k?incr=1&ttl=60", "", "Kring-TTL: 60", "Kring-TTL: 6"},
		{"PATCH", "/v1/kv/k?ttl=60", "", "Kring-TTL: 60", "Kring-TTL: 6"},
		{"DELETE", "/v1/kv/k", "", "Content-Range: bytes 0-0/1", "Content-Range: bytes 0-0/2"},
		{"LOCK", "/v1/kv/k", `{"ID":"a"}`, "If-None-Match: *", "If-Match: *"},
		{"POST", "/v1/batch", `{"key":"k","value":"5","ttl":60}`, "Kring-TTL: 60", "Kring-TTL: 6"},
		{"POST", "/v1/batch", `{"op":"delete","key":"k"}`, "Kring-TTL: 60", "If-Match: *"},
		{"POST", "/v1/batch", `{"op":"incr","key":"k"}`, "Kring-Meta-A: b", "Kring-TTL: 60"},
		{"POST", "/v1/batch", `{"key":"new","value":"5","if_absent":true}`, "If-None-Match: *", "If-Match: *"},
		{"POST", "/v1/batch?atomic=true", `{"key":"k","value":"5","if_version":1}`, `If-Match: "1", "2"`, `If-Match: "2"`},
		{"POST", "/v1/batch?atomic=true", `{"key":"k","value":"5","if_version":1}`, `If-None-Match: "2"`, `If-None-Match: "1"`},
	} {
		without, refused := h.outcome(test.method, test.target, test.body)
		require.False(t, refused, without)
		with, _ := h.outcome(test.method, test.target, test.body, test.passes)
		assert.Equal(t, without, with, "%+v", test)
		with, refused = h.outcome(test.method, test.target, test.body, test.refused)
		assert.True(t, refused, "%+v: %s", test, with)
		assert.Equal(t, "1", string(h.do("GET", "/v1/kv/k", nil).body), "%+v", test)
	}
}

func TestRepeatsPassUnlessTheyDiffer(t *testing.T) {
	h := start(t)
	for _, test := range []struct {
		target, header string
		refused        bool
	}{
		{"/v1/kv?prefix=k&prefix=k&prefix_base64=aw", "A: b", false}, {"/v1/kv?prefix=k&prefix=k2", "A: b", true}, {"/v1/kv?prefix=k2&prefix_base64=aw", "A: b", true},
		{"/v1/kv/k", "Idempotency-Key: a", false}, {"/v1/kv/k", "Idempotency-Key: b", true},
	} {
		text, refused := h.outcome(map[bool]string{true: "GET", false: "DELETE"}[test.header == "A: b"], test.target, "", "Idempotency-Key: a", test.header)
		assert.Equal(t, test.refused, refused, "%+v: %s", test, text)
	}
	for second, want := range map[string]bool{"If-Match: *": false, `If-Match: "1"`: true} {
		text, refused := h.outcome("DELETE", "/v1/kv/k", "", "If-Match: *", second)
		assert.Equal(t, want, refused, text)
	}
}

func TestThePutsOfABatchStoreTheMetadataOfItsHeaders(t *testing.T) {
	h := start(t)
	for _, query := range []string{"", "?atomic=true"} {
		h.outcome("POST", api.BatchPath+query, `{"key":"k","value":"5","meta":{"own":"line"}}`, "Kring-Meta-Writer: billing", "Kring-Meta-Own: header")
		stored := h.do("GET", "/v1/kv/k", nil).Header
		assert.Equal(t, []string{"billing", "line"}, []string{stored.Get("Kring-Meta-Writer"), stored.Get("Kring-Meta-Own")}, query)
	}
}

func TestDeletingListedKeysSparesOnlyNewerVersions(t *testing.T) {
	for _, query := range []string{"?quiet=true", "?quiet=true&atomic=true"} {
		h, keys := start(t), []string{"a", "b", "c", "d"}
		cleanUp := func() string {
			for _, key := range keys {
				h.twin.put(key, "1", client.Attributes{})
			}
			listing := h.do("GET", "/v1/kv?summary=true&values=true", nil, "Accept: "+ndjson)
			return strings.ReplaceAll(string(listing.body), "{", `{"op":"delete",`)
		}
		send := func(lines string) string { return string(h.do("POST", api.BatchPath+query, []byte(lines)).body) }
		lines := cleanUp()
		h.do("DELETE", "/v1/kv/b", nil)
		h.do("DELETE", "/v1/kv/d", nil)
		for range 2 {
			require.JSONEq(t, `{"lines":4,"failed":0}`, send(lines), query)
			require.Empty(t, h.twin.values, query)
		}
		require.Contains(t, send(strings.ReplaceAll(lines, `"version"`, `"if_version"`)), "precondition_failed", query)
		require.Contains(t, send(strings.ReplaceAll(lines, `"version"`, `"if_exists":true,"version"`)), "precondition_failed", query)

		lines = cleanUp()
		h.do("DELETE", "/v1/kv/a", nil)
		h.twin.put("c", "newer", client.Attributes{})
		require.Contains(t, send(lines), "precondition_failed", query)
		require.Equal(t, "newer", string(h.do("GET", "/v1/kv/c", nil).body), query)
	}
}

func TestEachKeyTakesOneLineForEveryReader(t *testing.T) {
	const ends = "\u0085\u2028\u2029"
	h := start(t)
	h.twin.put("k"+ends, "…"+ends, client.Attributes{Metadata: map[string]string{"a": ends}})
	get := []byte(`{"op":"get","key":"k` + ends + `"}`)
	for _, a := range []*answer{
		h.do("GET", "/v1/kv?values=true", nil, "Accept: "+ndjson), h.do("POST", api.BatchPath, get), h.do("POST", api.BatchPath+"?atomic=true", get),
	} {
		var k api.Key
		require.NoError(t, json.Unmarshal(a.body, &k))
		assert.Equal(t, "…"+ends, *k.Value)
		assert.False(t, bytes.ContainsAny(a.body, ends), "%s", a.body)
		assert.Contains(t, string(a.body), "…", "other characters stay as they are")
	}
}
