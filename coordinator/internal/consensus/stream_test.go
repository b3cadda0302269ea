package consensus

import (
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

func TestStreamRefusesForeignClusters(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := newStreamLayer(l, l.Addr().String(), "mine")
	defer func() { require.NoError(t, server.Close()) }()
	for cluster, welcome := range map[string]bool{"mine": true, "other": false, "mine too": false} {
		other, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		dialer := newStreamLayer(other, other.Addr().String(), cluster)
		conn, err := dialer.Dial(raft.ServerAddress(l.Addr().String()), time.Second)
		require.NoError(t, err)
		_, err = conn.Write([]byte("hello to you all"))
		require.NoError(t, err)
		accepted, err := server.Accept()
		require.NoError(t, err)
		buffer := make([]byte, 16)
		n, err := accepted.Read(buffer)
		if welcome {
			require.NoError(t, err)
			require.Equal(t, "hello to you all", string(buffer[:n]))
		} else {
			require.ErrorContains(t, err, "no coordinator of this cluster")
		}
		require.NoError(t, accepted.Close())
		require.NoError(t, dialer.Close())
	}
}
