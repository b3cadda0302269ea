package node

import (
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/flow"
)

// spareFor is how long a connection waits for the next snapshot.
const spareFor = 2 * time.Second

// moveConnections lets the next snapshot from a node use the connection of the last one. For a small copy, a new connection
// costs more than the data. A connection carries one snapshot at a time, so that it delays no other snapshot, entry or beacon.
type moveConnections struct {
	options func(...grpc.DialOption) []grpc.DialOption
	network *flow.Meter // of the node

	mu    sync.Mutex
	spare []spareConnection // oldest first; to each node at most as many as snapshots are received at once
}

type moveConnection struct {
	*grpc.ClientConn
	meter flow.Meter
}

type spareConnection struct {
	conn    *moveConnection
	address string
	since   time.Time
}

// take returns a connection. The caller must close it or pass it to keep.
func (c *moveConnections) take(address string) (conn *moveConnection, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, s := range slices.Backward(c.spare) {
		if s.address == address {
			c.spare = slices.Delete(c.spare, i, i+1)
			return s.conn, nil
		}
	}
	conn = new(moveConnection)
	counted := grpc.WithContextDialer(conn.meter.Count(c.network.Count(flow.TCP())))
	conn.ClientConn, err = grpc.NewClient(address, append(c.options(counted), moveWindows()...)...)
	return conn, err
}

// keep takes back a connection that has delivered a whole snapshot.
func (c *moveConnections) keep(address string, conn *moveConnection, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.spare = append(c.spare, spareConnection{conn, address, now})
}

// closeIdle closes the connections that have been spare for idle. It reports whether others remain.
func (c *moveConnections) closeIdle(idle time.Duration, now time.Time) (remain bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.spare) > 0 && now.Sub(c.spare[0].since) >= idle {
		c.spare[0].conn.Close()
		c.spare = slices.Delete(c.spare, 0, 1)
	}
	return len(c.spare) > 0
}
