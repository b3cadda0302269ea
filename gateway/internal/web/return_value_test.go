package web

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/ring/client"
)

func TestWritesReturnTheValue(t *testing.T) {
	h := start(t)
	h.twin.put("k", "<p>", client.Attributes{ContentType: "text/html", Metadata: map[string]string{"a": "b"}})
	for _, call := range [][2]string{{http.MethodPatch, "?ttl=1m&return_value"}, {http.MethodDelete, "?return_value"}} {
		method, target := call[0], "/v1/kv/k"+call[1]
		require.Equal(t, 400, h.do(method, target+"=", nil).StatusCode, "an option that is not set")
		require.Equal(t, 400, h.do(method, target, nil, `If-Match: "1"`).StatusCode)
		a := h.do(method, target, nil)
		require.Equal(t, "<p>", string(a.body))
		for name, want := range map[string]string{
			"ETag": `"2"`, "Kring-TTL": "60", "Content-Type": "text/html", "Kring-Meta-A": "b",
			"Cache-Control": "no-store", "Content-Security-Policy": "sandbox",
		} {
			require.Equal(t, want, a.Header.Get(name), "%s of %s", name, method)
		}
	}
	require.Equal(t, "not_found", h.do(http.MethodDelete, "/v1/kv/k?return_value", nil).problem(t).Code)
}

func TestABatchDropsNoReturnedValue(t *testing.T) {
	h := start(t)
	h.twin.put("k", "v", client.Attributes{})
	const line = `{"op":"delete","key":"k","return_value":true}`
	for query, line := range map[string]string{
		"?quiet=true": line, "?atomic=true": line, "": strings.Replace(line, "{", `{"version":1,`, 1),
	} {
		require.Contains(t, string(h.post(api.BatchPath+query, line).body), "bad_request", query)
	}
	answers := h.batch("", `{"op":"touch","key":"k","ttl":1,"return_value":true}`+"\n"+line+"\n"+line)
	require.Equal(t, []string{"v", "v", "not_found"}, []string{*answers[0].Value, *answers[1].Value, answers[2].Code})
}

// The values need many times the gateway's memory. A line that ran again after its wait would find its key deleted.
func TestDeletesReturnTheirValuesWithLittleMemory(t *testing.T) {
	const batches, keys, size = 8, 4, 200_000
	h := start(t, func(c *settings) { c.MaxAnswerBytes = 2 * size })
	var all sync.WaitGroup
	for b := range batches {
		var body bytes.Buffer
		for k := range keys {
			h.twin.put(fmt.Sprintf("%d/%d", b, k), strings.Repeat("v", size), client.Attributes{})
			fmt.Fprintf(&body, `{"op":"delete","key":"%d/%d","return_value":true}`+"\n", b, k)
		}
		all.Go(func() { assert.Greater(t, len(h.post(api.BatchPath, body.String()).body), keys*size) })
	}
	all.Wait()
	await.Until(t, "nothing is held", func() bool {
		c := h.server.core
		return c.AnswerMemory.Used() == 0 && c.ReadAheadMemory.Used() == 0 && c.HeldMemory.Used() == 0
	})
}

func TestTimesOfExpiry(t *testing.T) {
	h := start(t)
	const text = "2099-01-01T02:00:00+02:00"
	expect := func(key string) {
		t.Helper()
		v, err := h.twin.Get(t.Context(), []byte(key))
		require.NoError(t, err)
		require.Equal(t, "2099-01-01T00:00:00Z", v.Attributes.Expires.UTC().Format(time.RFC3339), key)
	}
	h.twin.put("PATCH", "1", client.Attributes{})
	for method, query := range map[string]string{"PUT": "?", "POST": "?incr=1&", "PATCH": "?"} {
		target := "/v1/kv/" + method + query + "expires="
		for _, wrong := range []string{
			"", "null", "60", "0001-01-01T00:00:00Z", "2999-01-01T00:00:00Z", text + "&ttl=1",
		} {
			require.Equal(t, 400, h.do(method, target+wrong, nil).StatusCode, target+wrong)
		}
		require.Less(t, h.do(method, target+text, nil, "Idempotency-Key: u").StatusCode, 300)
		require.Equal(t, 422, h.do(method, target+"2098-01-01T00:00:00Z", nil, "Idempotency-Key: u").StatusCode)
		expect(method)
	}
	h.twin.put("touch", "1", client.Attributes{})
	for _, op := range []string{"incr", "touch"} {
		require.Empty(t, h.batch("", fmt.Sprintf(`{"op":%q,"key":%[1]q,"expires":%q}`, op, text))[0].Code)
		expect(op)
	}
	for _, fields := range []string{`null`, `""`, `"0001-01-01T00:00:00Z"`, `"` + text + `","ttl":"none"`} {
		require.Equal(t, "bad_request", h.batch("", `{"op":"touch","key":"touch","expires":`+fields+"}")[0].Code)
		expect("touch")
	}
}

func TestTheRightToReadAllowsNoWriteThatReads(t *testing.T) {
	h, tokens := start(t), newHolders(t)
	for _, token := range tokens.list.Tokens {
		token.Read = [][]byte{[]byte("prices/")}
	}
	tokens.use(h.server)
	for key, allowed := range map[string]bool{"shop/a": true, "prices/a": false, "other": false} {
		for _, call := range [][3]string{
			{http.MethodDelete, "/v1/kv/" + key + "?return_value"},
			{http.MethodPatch, "/v1/kv/" + key + "?ttl=1&return_value"},
			{http.MethodPost, api.BatchPath, `{"op":"delete","return_value":true,"key":"` + key + `"}`},
			{http.MethodPost, api.BatchPath + "?atomic", `{"op":"incr","by":0,"key":"` + key + `"}`},
		} {
			const secret = "7007007007"
			h.twin.put(key, secret, client.Attributes{})
			header := "Authorization: Bearer " + tokens.secrets["narrow"]
			body := string(h.do(call[0], call[1], []byte(call[2]), header).body)
			require.Equal(t, allowed, strings.Contains(body, secret), "%s: %s", call, body)
			require.Equal(t, !allowed, strings.Contains(body, "forbidden"), "%s: %s", call, body)
		}
	}
}
