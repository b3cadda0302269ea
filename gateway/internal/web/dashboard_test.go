package web

import (
	"encoding/json"
	"net/http"
	"regexp"
	"strings"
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
	require.Equal(t, dashboardPolicy, a.Header.Get("Content-Security-Policy"))
	require.Equal(t, "nosniff", a.Header.Get("X-Content-Type-Options"))
	require.Contains(t, string(a.body), "<title>Kring</title>")
	require.Equal(t, 304, h.do(http.MethodGet, "/", nil, "Accept: text/html", "If-None-Match: "+a.Header.Get("ETag")).StatusCode)
	require.Empty(t, h.do(http.MethodHead, "/", nil, "Accept: text/html").body)
}

var (
	linked    = regexp.MustCompile(`(?:href|src)="([^"#]+)"|from '\./([^']+)'`)
	elsewhere = regexp.MustCompile(`https?://[^\s'"$]+`)
)

// TestDashboardFiles checks that the gateway serves every file that the page names. The only address of another host
// may be the namespace of SVG.
func TestDashboardFiles(t *testing.T) {
	h := start(t)
	files, err := dashboard()
	require.NoError(t, err)
	require.Greater(t, len(files), 5)
	for name, file := range files {
		if name != dashboardPage {
			a := h.do(http.MethodGet, dashboardPath+name, nil)
			require.Equal(t, 200, a.StatusCode, name)
			require.Equal(t, string(file.body), string(a.body))
			require.Equal(t, dashboardPolicy, a.Header.Get("Content-Security-Policy"))
		}
		for _, link := range linked.FindAllStringSubmatch(string(file.body), -1) {
			require.Contains(t, files, strings.TrimPrefix(link[1]+link[2], dashboardPath[1:]), "%s names it", name)
		}
		for _, address := range elsewhere.FindAllString(string(file.body), -1) {
			require.Equal(t, "http://www.w3.org/2000/svg", address, name)
		}
	}
	for _, none := range []string{dashboardPath, dashboardPath + "none.js", dashboardPath + dashboardPage, dashboardPath + "..%2fdoc.go"} {
		require.Equal(t, 404, h.do(http.MethodGet, none, nil).StatusCode, none)
	}
}
