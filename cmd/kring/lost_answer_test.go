package main

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// lossyGateway forwards reads and dry runs, and breaks the connection of each request that changes something.
func lossyGateway(t *testing.T, address string) string {
	target, err := url.Parse(address)
	require.NoError(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		r.Body = io.NopCloser(bytes.NewReader(body))
		readsState := len(body) == 0 && r.URL.Path == api.RestoreProgressPath
		if r.Method != http.MethodGet && !readsState && !r.URL.Query().Has("dry_run") {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// lossyCoordinator lists no tokens, and fails each other call as a broken connection does. The retry of a revocation of
// "twice" finds the token gone.
func lossyCoordinator(t *testing.T) string {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	revoked := make(chan struct{}, 1)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		var req kringv1.RevokeTokenRequest
		switch method, _ := grpc.MethodFromServerStream(stream); {
		case method == kringv1.AccessService_ListTokens_FullMethodName:
			return stream.SendMsg(new(kringv1.ListTokensResponse))
		case method == kringv1.AccessService_RevokeToken_FullMethodName && stream.RecvMsg(&req) == nil &&
			req.GetName() == "twice":
			select {
			case revoked <- struct{}{}:
			default:
				return stream.SendMsg(new(kringv1.RevokeTokenResponse))
			}
		}
		return status.Error(codes.Unavailable, "the connection broke")
	}))
	go func() { assert.NoError(t, server.Serve(listener)) }()
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func TestALostAnswerIsAnUnknownOutcome(t *testing.T) {
	slowtest.Mark(t)
	gateway, coordinator := "--addr="+lossyGateway(t, startCluster(t, 3, 16)), "--coordinator="+lossyCoordinator(t)
	var running sync.WaitGroup
	for route, commands := range map[string][]string{
		gateway: {
			"put k v", "del k", "del --prefix k", "incr k", "touch k --ttl 1h", "txn put a 1 put b 2",
			"default-ttl set k 1h", "default-ttl remove k", "readonly on", "level raise",
			"drain n1 --force", "undrain n1", "remove n1 --yes --force", "weight n1 200", "zone n1 a", "sideline n1",
			"operation pause 1", "operation resume 1", "operation cancel 1",
			"rebalance pause", "rebalance resume", "rebalance limits --node-rate 1M", "primaries a",
		},
		coordinator: {
			"token create shop --admin", "token revoke shop", "coordinator add c2", "coordinator remove c2",
			"coordinator replace c1 c2", "coordinator accept-missing n1 --yes",
		},
	} {
		for _, command := range commands {
			running.Go(func() { // most retry until their timeout, so all run at once
				code, _, errs := kring(append(strings.Fields(command), route, "--timeout=15s")...)
				assert.Equal(t, exit.OutcomeUnknown, code, "%s: %s", command, errs)
			})
		}
	}
	running.Wait()
	code, _, errs := kring("token", "revoke", "twice", coordinator)
	require.Equal(t, exit.OK, code, errs)
}
