package diagnosis

import (
	"archive/zip"
	"bytes"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
)

// TestCollectKeepsWhatItGets asks a gateway that has an odd name, no REST API, and a node without the call.
func TestCollectKeepsWhatItGets(t *testing.T) {
	mux := http.NewServeMux()
	server := httptest.NewServer(mux)
	defer server.Close()
	client, err := rest.NewWithOptions([]string{server.URL}, rest.Options{})
	require.NoError(t, err)
	defer client.Close()
	config := Config{Gateway: client, Timeout: time.Minute, Progress: func(string) {}}
	var b bytes.Buffer
	_, err = Collect(t.Context(), &b, config)
	require.Error(t, err)

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	bare, served := grpc.NewServer(), make(chan error)
	go func() { served <- bare.Serve(listener) }()
	defer func() {
		bare.Stop()
		require.NoError(t, <-served)
	}()
	self := Member{Role: "gateway", ID: "../g1"}
	(&Relay{
		Self: self, Source: &Source{Metrics: prometheus.NewRegistry()},
		Members: func() []Member {
			return []Member{self, {Role: "node", ID: "n1", Address: listener.Addr().String()}}
		},
		Table:       func() *ring.Table { return nil },
		DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
	}).RegisterRoutes(mux)
	summary, err := Collect(t.Context(), &b, config)
	require.NoError(t, err)
	require.Equal(t, []int{2, 1}, []int{summary.Members, summary.Answered})
	require.Regexp(t, `node/n1: .*unknown service(?s:.*)status.json: `, strings.Join(summary.Missing, "\n"))
	archive, err := zip.NewReader(bytes.NewReader(b.Bytes()), int64(b.Len()))
	require.NoError(t, err)
	require.Equal(t, "kring-debug/gateway/_._g1/goroutines.txt", archive.File[0].Name)
	require.Equal(t, "kring-debug/missing.txt", archive.File[len(archive.File)-1].Name)

	mux.HandleFunc(api.MembersPath, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"nodes": []}`)
	})
	summary, err = Collect(t.Context(), new(bytes.Buffer), config)
	require.NoError(t, err)
	require.Equal(t, []int{1, 1}, []int{summary.Members, summary.Answered}, "a removed node is not missing")
	require.NotContains(t, strings.Join(summary.Missing, "\n"), "n1")

	for _, profile := range []string{"", "-1s", "1h", "soon"} {
		answer := httptest.NewRecorder()
		mux.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, reportPath+"?profile="+profile, http.NoBody))
		require.Equal(t, http.StatusBadRequest, answer.Code, profile)
	}
}
