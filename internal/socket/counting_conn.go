package socket

import (
	"math"
	"net"
	"sync/atomic"
	"time"
)

// countingConn is a socket that knows how many bytes its reader has dealt with.
type countingConn struct {
	*net.TCPConn
	bytesRead      atomic.Uint64
	bytesProcessed atomic.Uint64 // bytesRead when the last Read began
}

// CountReads prepares a socket for IdleTime. It must precede the first read. It returns any other connection
// unchanged.
func CountReads(c net.Conn) net.Conn {
	if socket, ok := c.(*net.TCPConn); ok {
		return &countingConn{TCPConn: socket}
	}
	return c
}

// Read implements net.Conn.
func (c *countingConn) Read(p []byte) (int, error) {
	c.bytesProcessed.Store(c.bytesRead.Load())
	n, err := c.TCPConn.Read(p)
	c.bytesRead.Add(uint64(n)) //nolint:gosec // it is not negative
	return n, err
}

// NetConn returns the socket, as tls.Conn does.
func (c *countingConn) NetConn() net.Conn { return c.TCPConn }

// IdleTime returns how long a reader has waited for the peer since the last write. It is 0 while the peer waits for the reader:
// data has arrived, and the reader has not asked for more. If that is not known, IdleTime returns the longest
// duration.
func IdleTime(c net.Conn) time.Duration {
	switch c := c.(type) {
	case *countingConn:
		return idleTime(c.TCPConn, c.bytesProcessed.Load())
	case interface{ NetConn() net.Conn }:
		return IdleTime(c.NetConn())
	}
	return math.MaxInt64
}
