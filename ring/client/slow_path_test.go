package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/await"
	"github.com/kringdb/kring/ring"
)

func TestOnlyANodeThatStandsOutIsRaced(t *testing.T) {
	const ms = time.Millisecond
	races := func(means func(second int) map[ring.NodeID]time.Duration) (seconds []int) {
		suspects := map[ring.NodeID]*suspicion{}
		for second := range 30 {
			if id := suspect(suspects, means(second), time.Unix(int64(second), 0)); id != "" {
				require.EqualValues(t, "n3", id)
				seconds = append(seconds, second)
			}
		}
		return seconds
	}
	require.Empty(t, races(func(int) map[ring.NodeID]time.Duration {
		return map[ring.NodeID]time.Duration{"n1": 90 * ms, "n2": 100 * ms, "n3": 150 * ms}
	}), "all are far away")
	require.Empty(t, races(func(second int) map[ring.NodeID]time.Duration {
		return map[ring.NodeID]time.Duration{"n1": ms, "n3": ms + time.Duration(max(second%10-8, 0))*time.Second}
	}), "single delays")
	require.Equal(t, []int{1, 5, 13, 29}, races(func(int) map[ring.NodeID]time.Duration {
		return map[ring.NodeID]time.Duration{"n1": ms, "n2": ms, "n3": 100 * ms}
	}))
}

// distantConn delays what it sends while far is set.
type distantConn struct {
	net.Conn
	far *atomic.Bool
}

func (c distantConn) Write(b []byte) (int, error) {
	if c.far.Load() {
		<-time.After(150 * time.Millisecond)
	}
	return c.Conn.Write(b)
}

func TestSlowPathIsAvoided(t *testing.T) {
	b := newBrokenPath(t)
	var far atomic.Bool
	far.Store(true)
	c := open(t, Config{DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil || address != b.relay.to.address {
			return conn, err
		}
		return distantConn{conn, &far}, nil
	})}}, b.coordinator)
	via := func(id ring.NodeID) func() bool {
		return func() bool {
			_, err := c.Get(t.Context(), []byte("k"))
			require.NoError(t, err)
			return (*c.pool.nodes.Load())["n1"].via == id
		}
	}
	await.Until(t, "n2 relays", via("n2"))
	far.Store(false)
	await.Until(t, "the direct path is used again", via(""))
}
