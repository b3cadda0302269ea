package web

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring/client"
)

func (h *harness) ttlOf(key string) string {
	return h.do(http.MethodGet, keyPathPrefix+key, nil).Header.Get("Kring-TTL")
}

func TestTouch(t *testing.T) {
	h := start(t)
	require.Equal(t, "not_found", h.do(http.MethodPatch, "/v1/kv/k?ttl=1m", nil).problem(t).Code)
	h.twin.put("k", "v", client.Attributes{})
	a := h.do(http.MethodPatch, "/v1/kv/k?ttl=1m", nil, `If-Match: "1"`, "Idempotency-Key: u")
	require.Equal(t, 204, a.StatusCode)
	require.Equal(t, `"2"`, a.Header.Get("ETag"))
	require.Equal(t, 422, h.do(http.MethodPatch, "/v1/kv/k?ttl=2m", nil, `If-Match: "1"`, "Idempotency-Key: u").StatusCode)
	require.Equal(t, 412, h.do(http.MethodPatch, "/v1/kv/k?ttl=2m", nil, `If-Match: "1"`).StatusCode)
	require.Equal(t, 400, h.do(http.MethodPatch, "/v1/kv/k?ttl=2m", []byte("value")).StatusCode)
	for _, query := range []string{"", "?ttl=", "?ttl=0", "?ttl=-1s", "?ttl=40000d", "?ttl=soon"} {
		require.Contains(t, h.do(http.MethodPatch, "/v1/kv/k"+query, nil).problem(t).Detail, `"none"`, query)
	}
	require.Equal(t, "60", h.ttlOf("k"))
	require.Equal(t, 204, h.do(http.MethodPatch, "/v1/kv/k?ttl=none", nil).StatusCode)
	require.Empty(t, h.ttlOf("k"))

	answers := h.batch("", `{"op":"touch","key":"k","ttl":30}`+"\n"+`{"op":"touch","key":"k"}`)
	require.Equal(t, []string{"", "bad_request"}, []string{answers[0].Code, answers[1].Code})
	require.Equal(t, "30", h.ttlOf("k"))
}

func TestIncrWithTTL(t *testing.T) {
	h := start(t)
	require.Equal(t, "1", string(h.do(http.MethodPost, "/v1/kv/n?incr=1&ttl=60s", nil, "Idempotency-Key: u").body))
	require.Equal(t, "60", h.ttlOf("n"))
	require.Equal(t, 422, h.do(http.MethodPost, "/v1/kv/n?incr=1", nil, "Idempotency-Key: u").StatusCode)
	require.Empty(t, h.batch("", `{"op":"incr","key":"m","ttl":"2m"}`)[0].Code)
	require.Equal(t, "120", h.ttlOf("m"))
}
