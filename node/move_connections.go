package node

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/flow"
)

// moveConnIdleTimeout is how long a connection waits for the next snapshot.
const moveConnIdleTimeout = 2 * time.Second

// moveConnPool lets the next stream from a node use the connection of the last one. For small copies, a new connection
// costs more than the data. A connection carries one stream at a time, so that it delays no other stream, entry or
// beacon.
type moveConnPool struct {
	dialOptions  func(...grpc.DialOption) []grpc.DialOption
	networkMeter *flow.Meter // the whole node shares it

	mu   sync.Mutex
	idle []idleConnection // oldest first; to each node at most as many as snapshots are received at once
}

type moveConnection struct {
	*grpc.ClientConn
	meter flow.Meter
}

type idleConnection struct {
	conn      *moveConnection
	address   string
	idleSince time.Time
}

// get returns a connection. The caller must close it or pass it to put.
func (c *moveConnPool) get(address string) (conn *moveConnection, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, s := range slices.Backward(c.idle) {
		if s.address == address {
			c.idle = slices.Delete(c.idle, i, i+1)
			return s.conn, nil
		}
	}
	conn = new(moveConnection)
	counted := grpc.WithContextDialer(conn.meter.WrapDialer(c.networkMeter.WrapDialer(flow.TCP())))
	conn.ClientConn, err = grpc.NewClient(address, append(c.dialOptions(counted), moveWindowOptions()...)...)
	return conn, err
}

// put takes back a connection that has delivered a whole snapshot.
func (c *moveConnPool) put(address string, conn *moveConnection, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, idleConnection{conn, address, now})
}

// closeIdle closes the connections that have been unused for idle. It reports whether others remain.
func (c *moveConnPool) closeIdle(idle time.Duration, now time.Time) (remain bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.idle) > 0 && now.Sub(c.idle[0].idleSince) >= idle {
		c.idle[0].conn.Close()
		c.idle = slices.Delete(c.idle, 0, 1)
	}
	return len(c.idle) > 0
}
