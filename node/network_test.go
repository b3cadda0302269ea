package node

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/flow"
)

// network connects the members of a test cluster.
type network interface {
	listen(t testing.TB, host string) net.Listener
	dialOptions(host string) []grpc.DialOption // options for connections from host
	dialer(host string) func(context.Context, string) (net.Conn, error)
}

// loopback is the loopback network of this machine.
type loopback struct{}

func (loopback) listen(t testing.TB, _ string) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	return l
}

func (loopback) dialOptions(string) []grpc.DialOption { return nil }

func (loopback) dialer(string) func(context.Context, string) (net.Conn, error) { return flow.TCP() }

// clientHost is the host of all clients.
const clientHost = "client"
