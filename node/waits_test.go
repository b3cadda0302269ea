package node

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/proto/guard"
	"github.com/kringdb/kring/ring/client"
)

func TestVirtualHeartbeatsCountOnlyRequestsOfGoClients(t *testing.T) {
	bubble(t, func(t *testing.T) {
		v := newVirtual(t, 3, one)
		v.healthy()
		gateway, err := client.Open(t.Context(), client.Config{
			Seeds: client.StaticSeeds(v.coordinator.address), Logger: slog.New(slog.DiscardHandler),
			DialOptions: append(v.via.dialOptions(clientHost), grpc.WithTransportCredentials(insecure.NewCredentials()), guard.AsGateway()),
		})
		require.NoError(t, err)
		defer func() { require.NoError(t, gateway.Close()) }()
		// measured makes ten writes, and returns how many requests the heartbeats have counted since the start.
		measured := func(cl *client.Client) uint64 {
			for range 10 {
				_, err := cl.Put(t.Context(), []byte("k"), nil)
				require.NoError(t, err)
			}
			v.pass(time.Second)
			v.coordinator.mu.Lock()
			defer v.coordinator.mu.Unlock()
			return v.coordinator.measured
		}
		require.Zero(t, measured(gateway), "the gateway reports them")
		require.EqualValues(t, 10, measured(v.client()))
	})
}
