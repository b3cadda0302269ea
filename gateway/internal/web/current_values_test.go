package web

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring/client"
)

func TestCurrentValueOfAWrite(t *testing.T) {
	h := start(t)
	h.twin.put("k", "7", clientAttributes("text/plain"))
	want := []api.CheckedKey{{Line: 1, Key: "k", Version: 1, Failed: true, Value: new("7"), ContentType: "text/plain"}}
	for method, query := range map[string]string{"PUT": "", "DELETE": "", "PATCH": "&ttl=1m", "POST": "&incr=1"} {
		for _, condition := range []string{`If-Match: "9"`, `If-Match: W/"1"`, "If-None-Match: *", `If-None-Match: "1"`} {
			a := h.do(method, "/v1/kv/k?current=true"+query, nil, condition)
			require.Equal(t, want, a.problem(t).Keys, "%s %s", method, condition)
			require.Equal(t, `"1"`, a.Header.Get("ETag"))
			require.Empty(t, h.do(method, "/v1/kv/k?current=false"+query, nil, condition).problem(t).Keys)
		}
	}
	absent := h.do(http.MethodPut, "/v1/kv/none?current=true", nil, "If-Match: *").problem(t)
	require.Equal(t, []api.CheckedKey{{Line: 1, Key: "none", Failed: true}}, absent.Keys)
	require.Equal(t, 204, h.do(http.MethodPut, "/v1/kv/k?current=true", nil, `If-Match: "1"`).StatusCode)
}

func TestCurrentValuesOfATransaction(t *testing.T) {
	h := start(t)
	h.twin.put("a", "\xff", client.Attributes{})
	h.twin.put("b", "", client.Attributes{})
	const target, lines = "/v1/batch?atomic=true&current=true", `{"key":"a","value":1,"if_version":1}
{"key":"unconditional","value":1}
{"op":"check","key":"b","if_absent":true}
{"op":"delete","key":"gone","version":5}`
	require.Equal(t, []api.CheckedKey{
		{Line: 1, Key: "a", Version: 1, ValueBase64: "_w"},
		{Line: 3, Key: "b", Version: 2, Failed: true, Value: new("")},
		{Line: 4, Key: "gone"},
	}, h.post(target, lines).problem(t).Keys)
	require.Contains(t, h.post("/v1/batch?current=true", lines).problem(t).Detail, "add atomic=true")
	h.twin.put("b", strings.Repeat("v", int(h.server.core.Limits.MaxValueBytes)), client.Attributes{})
	require.Contains(t, h.post(target, lines).problem(t).Detail, "leave out current=")
}

// A 412 must not show a state in which its conditions hold.
func TestAWriteRunsAgainIfItsConditionHoldsByThen(t *testing.T) {
	h := start(t)
	h.twin.Mu.Lock()
	h.twin.before = func(_ context.Context, op string, _ []byte) error {
		if op == "atomic" {
			h.twin.put("k", "created meanwhile", client.Attributes{})
		}
		return nil
	}
	h.twin.Mu.Unlock()
	require.Equal(t, 204, h.do(http.MethodPut, "/v1/kv/k?current=true", []byte("new"), "If-Match: *").StatusCode)
	require.Equal(t, "new", string(h.do(http.MethodGet, "/v1/kv/k", nil).body))
}

func TestCurrentValueHasItsTTLAndMetadata(t *testing.T) {
	h, value := start(t), strings.Repeat("\x01", 100_000)
	h.do(http.MethodPut, "/v1/kv/k?ttl=1h", []byte(value), "Kring-Meta-Value: ann", "Kring-Meta-Raw: \xff")
	k := h.do(http.MethodPut, "/v1/kv/k?current=true", nil, "If-None-Match: *").problem(t).Keys[0]
	require.True(t, *k.Value == value)
	require.Equal(t, &map[string]string{"value": "ann"}, k.Meta)
	require.Equal(t, &map[string]string{"raw": "_w"}, k.MetaBase64)
	require.InDelta(t, 3600, k.TTL, 600)
	expires := time.Now().Add(time.Hour).UTC().Truncate(time.Second)
	h.twin.put("k", "v", client.Attributes{Expires: expires})
	require.Equal(t, &expires, h.do(http.MethodPut, "/v1/kv/k?current=true", nil, "If-None-Match: *").problem(t).Keys[0].Expires)
}
