package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/node/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestSnapshotsReuseConnections(t *testing.T) {
	c := fetchConnections{dial: func(address string) (*grpc.ClientConn, error) {
		return grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())) // connects only for a call
	}}
	now := time.Now()
	take := func(address string) *grpc.ClientConn {
		conn, err := c.take(address)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	first := take("127.0.0.1:1")
	c.keep("127.0.0.1:1", first, now)
	require.NotSame(t, first, take("127.0.0.1:2"))
	require.Same(t, first, take("127.0.0.1:1"))
	require.NotSame(t, first, take("127.0.0.1:1"), "it is in use")

	c.keep("127.0.0.1:1", first, now)
	require.True(t, c.closeIdle(spareFor, now.Add(spareFor-1)))
	require.False(t, c.closeIdle(spareFor, now.Add(spareFor)))
	require.Equal(t, connectivity.Shutdown, first.GetState())
}

func TestFetchesAreSpreadAndLimited(t *testing.T) {
	n := newCluster(t, 3, one).members[0].node
	n.pacer.tell(&kringv1.TransferLimits{Transfers: 2, FetchesApartMicros: 5000})
	f, now := newFetcher(n), time.Now()
	f.add([]replica.Fetch{{Partition: 1}, {Partition: 2}, {Partition: 3}})
	starts := func(after time.Duration) bool {
		_, in, _ := f.next(t.Context(), now.Add(after))
		return in != nil
	}
	require.True(t, starts(0))
	require.False(t, starts(4*time.Millisecond))
	require.True(t, starts(5*time.Millisecond))
	require.False(t, starts(time.Second), "both places are taken")
	f.storing = 1
	require.True(t, starts(time.Second))
}
