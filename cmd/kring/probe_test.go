package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/exit"
)

func TestProbe(t *testing.T) {
	serve := func(start func(http.Handler) *httptest.Server, status int) string {
		s := start(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/livez" {
				return
			}
			w.WriteHeader(status)
		}))
		t.Cleanup(s.Close)
		return s.Listener.Addr().String()
	}
	ready, secure := serve(httptest.NewServer, http.StatusOK), serve(httptest.NewTLSServer, http.StatusOK)
	starting := serve(httptest.NewServer, http.StatusServiceUnavailable)
	closed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("exclude") != "restore" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer closed.Close()
	gone := httptest.NewServer(nil)
	gone.Close()
	silent := gone.Listener.Addr().String()

	for _, c := range []struct {
		args []string
		code int
	}{
		{[]string{"probe", ready}, exit.OK},
		{[]string{"probe", "http://" + ready + "/"}, exit.OK},
		{[]string{"probe", secure}, exit.OK},
		{[]string{"probe", "https://" + secure}, exit.OK},
		{[]string{"probe", closed.URL}, exit.OK}, // a restore has closed all keys
		{[]string{"probe", starting}, exit.Failed},
		{[]string{"probe", "--live", starting}, exit.OK},
		{[]string{"probe", silent}, exit.Failed},
		{[]string{"probe", "8080"}, exit.Usage},
		{[]string{"probe", "--timeout", "0s", ready}, exit.Usage},
	} {
		var out, problems bytes.Buffer
		require.Equal(t, c.code, run(c.args, nil, &out, &problems), "%v: %s", c.args, &problems)
	}

	var out bytes.Buffer
	require.NoError(t, probeAll(t.Context(), &out, []string{silent, secure}, "/readyz"), "one member runs, at one of the default ports")
	require.Contains(t, out.String(), "https://"+secure)
	require.Error(t, probeAll(t.Context(), &out, []string{ready, starting}, "/readyz"))
}
