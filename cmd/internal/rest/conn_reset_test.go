package rest

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/internal/testkit/await"
)

// TestAbandonedBatchResetsItsConnection has a gateway that reads nothing, as in an outage.
func TestAbandonedBatchResetsItsConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	c := clientOf(t, "http://"+l.Addr().String())
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		_, err := c.SendBatch(ctx, make([]byte, 1<<20))
		ended <- err
	}()
	conn, err := l.Accept()
	require.NoError(t, err)
	defer conn.Close()
	await.Until(t, "the request to begin", func() bool { return socket.Readable(socket.TCPConnOf(conn)) })
	cancel()
	require.Error(t, <-ended)
	await.Until(t, "the reset", func() bool { return socket.Broken(socket.TCPConnOf(conn)) })
}
