package near

import (
	"context"
	"net"
	"sync/atomic"

	"github.com/kringdb/kring/internal/system"
)

// CountingDialer returns a dialer whose connections add the bytes that arrive to received. gRPC shows only whole messages, so nothing
// else tells a large answer that is arriving from a silent node.
func CountingDialer(received *atomic.Uint64) func(context.Context, string) (net.Conn, error) {
	dial := system.Dialer(&net.Dialer{Control: setUserTimeout})
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return countingConn{conn, received}, nil
	}
}

type countingConn struct {
	net.Conn
	received *atomic.Uint64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.received.Add(uint64(n))
	return n, err
}
