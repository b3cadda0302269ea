package main

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestCoordinatorsAreFound checks that the default address is used if a coordinator listens there. If none does, a
// gateway is asked.
func TestCoordinatorsAreFound(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"coordinators": [{"id": "c1", "address": "10.0.0.1:7100"}, {"id": "c2", "address": "10.0.0.2:7100", "alive": true}]}`)
	}))
	defer gateway.Close()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	local := []string{l.Addr().String()}

	flags := coordinatorClientFlags{addresses: local, gateways: []string{gateway.URL}}
	require.Equal(t, local, flags.find(t.Context()))
	require.NoError(t, l.Close())
	require.Equal(t, []string{"10.0.0.2:7100", "10.0.0.1:7100"}, flags.find(t.Context()), "the live one first")
	gateway.Close()
	require.Equal(t, local, flags.find(t.Context()), "nobody knows better")
}
