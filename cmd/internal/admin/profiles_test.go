package admin

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
)

func TestProfiles(t *testing.T) {
	ask := func(allowed bool, host, from string) int {
		s := &Server{Registry: prometheus.NewRegistry(), Ready: func() bool { return true }, AllowRemoteProfiles: allowed}
		r := httptest.NewRequest(http.MethodGet, "http://"+host+"/debug/pprof/heap", nil)
		r.RemoteAddr = from
		w := httptest.NewRecorder()
		s.handler().ServeHTTP(w, r)
		return w.Code
	}
	require.Equal(t, http.StatusOK, ask(false, "localhost:7203", "127.0.0.1:4000"))
	require.Equal(t, http.StatusOK, ask(false, "127.0.0.1:7203", "[::1]:4000"))
	require.Equal(t, http.StatusForbidden, ask(false, "10.0.0.1:7203", "10.0.0.2:4000"))
	require.Equal(t, http.StatusForbidden, ask(false, "page.example:7203", "127.0.0.1:4000"), "DNS rebinding")
	require.Equal(t, http.StatusOK, ask(true, "n1.example:7203", "10.0.0.2:4000"))
}
