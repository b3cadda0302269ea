package bench

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOneNameReachesAllItsGateways(t *testing.T) {
	var requests [2]atomic.Int64
	port := "0"
	for i, ip := range []string{"127.0.0.1", "127.0.0.2"} {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", net.JoinHostPort(ip, port))
		if err != nil && i > 0 {
			t.Skipf("this machine has no second loopback address: %v", err)
		}
		require.NoError(t, err)
		_, port, err = net.SplitHostPort(listener.Addr().String())
		require.NoError(t, err)
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			requests[i].Add(1)
		}))
		require.NoError(t, server.Listener.Close())
		server.Listener = listener
		server.Start()
		t.Cleanup(server.Close)
	}
	for _, test := range []struct {
		ips  []string
		want [2]int64
	}{
		{[]string{"127.0.0.2", "::1", "127.0.0.1"}, [2]int64{6, 6}},
		{[]string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}, [2]int64{8, 4}}, // the third refuses connections
	} {
		target, err := NewREST(RESTConfig{
			Addresses:  []string{"http://localhost:" + port},
			LookupHost: func(context.Context, string) ([]string, error) { return test.ips, nil },
		})
		require.NoError(t, err)
		for range 12 {
			_, err := target.Put(t.Context(), []byte("key"), nil)
			require.NoError(t, err)
		}
		require.NoError(t, target.Close())
		require.Equal(t, test.want, [2]int64{requests[0].Swap(0), requests[1].Swap(0)})
	}
}
