package socket

import (
	"math"
	"net"
	"sync/atomic"
	"time"
)

// counted is a socket that knows how many bytes its reader has dealt with.
type counted struct {
	*net.TCPConn
	read atomic.Uint64
	done atomic.Uint64 // read, when the last Read began
}

// Count prepares a socket for Quiet. It must precede the first read. It returns any other connection unchanged.
func Count(c net.Conn) net.Conn {
	if socket, ok := c.(*net.TCPConn); ok {
		return &counted{TCPConn: socket}
	}
	return c
}

// Read implements net.Conn.
func (c *counted) Read(p []byte) (int, error) {
	c.done.Store(c.read.Load())
	n, err := c.TCPConn.Read(p)
	c.read.Add(uint64(n)) //nolint:gosec // it is not negative
	return n, err
}

// NetConn returns the socket, as tls.Conn does.
func (c *counted) NetConn() net.Conn { return c.TCPConn }

// Quiet returns how long a reader has waited for the peer since the last write. It is 0 while the peer waits for the reader:
// data has arrived, and the reader has not asked for more. If that is not known, Quiet returns the longest duration.
func Quiet(c net.Conn) time.Duration {
	switch c := c.(type) {
	case *counted:
		return quiet(c.TCPConn, c.done.Load())
	case interface{ NetConn() net.Conn }:
		return Quiet(c.NetConn())
	}
	return math.MaxInt64
}
