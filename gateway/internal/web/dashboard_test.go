package web

import (
	"encoding/json"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestIndexByClient(t *testing.T) {
	h := start(t)
	for _, accept := range []string{"", "*/*", "application/json"} {
		a := h.do(http.MethodGet, "/", nil, "Accept: "+accept)
		require.Equal(t, "application/json", a.Header.Get("Content-Type"), accept)
		require.Equal(t, "Accept", a.Header.Get("Vary"))
		var v indexView
		require.NoError(t, json.Unmarshal(a.body, &v))
		require.Contains(t, v.Calls, "GET, HEAD /v1/cluster")
	}
	a := h.do(http.MethodGet, "/", nil, "Accept: text/html,application/xhtml+xml,*/*;q=0.8")
	require.Equal(t, "text/html; charset=utf-8", a.Header.Get("Content-Type"))
	require.Equal(t, "Accept", a.Header.Get("Vary"))
	require.Contains(t, a.Header.Get("Content-Security-Policy"), "default-src 'none'")
	require.Equal(t, "nosniff", a.Header.Get("X-Content-Type-Options"))
	require.Contains(t, string(a.body), "<title>Kring</title>")
	require.Equal(t, 304, h.do(http.MethodGet, "/", nil, "Accept: text/html", "If-None-Match: "+a.Header.Get("ETag")).StatusCode)
	require.Empty(t, h.do(http.MethodHead, "/", nil, "Accept: text/html").body)
}
