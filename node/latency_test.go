package node

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/proto/guard"
	"github.com/kringdb/kring/ring/client"
)

func TestVirtualHeartbeatsCountOnlyRequestsOfGoClients(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 3, one)
		v.healthy()
		gateway, err := client.Open(t.Context(), client.Config{
			Seeds: client.StaticSeeds(v.coordinator.address), Logger: slog.New(slog.DiscardHandler),
			DialOptions: append(v.via.dialOptions(clientHost), grpc.WithTransportCredentials(insecure.NewCredentials()), guard.AsGateway()),
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, gateway.Close()) }()
		// measured makes ten writes and a listing, and returns how many requests the heartbeats have counted since the
		// start.
		measured := func(cl *client.Client) uint64 {
			for range 10 {
				_, err := cl.Put(t.Context(), []byte("k"), nil)
				require.NoError(t, err)
			}
			_, err := cl.CountKeys(t.Context(), client.Range{Prefix: []byte("{k}")})
			require.NoError(t, err)
			v.pass(time.Second)
			v.coordinator.mu.Lock()
			defer v.coordinator.mu.Unlock()
			return v.coordinator.measured
		}
		require.Zero(t, measured(gateway), "the gateway reports them")
		require.EqualValues(t, 11, measured(v.client()))
	})
}

func TestWaits(t *testing.T) {
	for _, micros := range []uint64{0, 1, 7, 8, 15, 16, 17, 999, 1000, 123_456, 60_000_000} {
		above := bucketUpperBound(latencyBucket(micros))
		require.Greater(t, above, micros)
		require.LessOrEqual(t, float64(above), float64(micros)*1.126+1, micros)
	}
	require.Equal(t, latencyBuckets-1, latencyBucket(1<<62))

	var w latencyHistogram
	var window latencyWindow
	now := time.Unix(1000, 0)
	p50, p99 := window.quantiles(&w, now)
	require.Zero(t, p50+p99)
	for i := range 100 {
		w.observe(time.Duration(i+1)*time.Millisecond, 1)
	}
	p50, p99 = window.quantiles(&w, now.Add(time.Second))
	require.InEpsilon(t, 50_000, p50, 0.13)
	require.InEpsilon(t, 99_000, p99, 0.13)
	for i := range latencyWindowSeconds {
		p50, p99 = window.quantiles(&w, now.Add(time.Duration(i+2)*time.Second))
	}
	require.Zero(t, p50+p99, "old requests no longer count")
}
