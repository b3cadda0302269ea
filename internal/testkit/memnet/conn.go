package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"
)

// windowBytes is how many bytes one direction of a connection holds before writes wait.
const windowBytes = 1 << 20

// conn is one end of a connection.
type conn struct {
	host    *Host
	address netip.AddrPort
	peer    *conn
	changed *sync.Cond

	incoming                    bytes.Buffer
	arrivals                    []arrival // the arrivals of the bytes in incoming, in their order
	unsent                      int       // the last bytes of incoming, which wait for a limited link
	transmitting                bool      // a burst is on that link
	closed, reset               bool
	readDeadline, writeDeadline time.Time

	timer         *time.Timer // wakes the reader and the writer
	timerDeadline time.Time   // zero: timer does not run
}

type arrival struct {
	at    time.Time
	bytes int
}

func (h *Host) newConn(address netip.AddrPort) *conn {
	c := &conn{host: h, address: address, changed: sync.NewCond(&h.network.mu)}
	h.network.conns[c] = struct{}{}
	return c
}

// wakeAt wakes the reader and the writer at t or earlier.
func (c *conn) wakeAt(t time.Time) {
	if t.IsZero() || !c.timerDeadline.IsZero() && !t.Before(c.timerDeadline) {
		return
	}
	c.timerDeadline = t
	if c.timer != nil {
		c.timer.Reset(time.Until(t))
		return
	}
	c.timer = time.AfterFunc(time.Until(t), func() { c.updateAndWake(func() { c.timerDeadline = time.Time{} }) })
}

func (c *conn) updateAndWake(do func()) {
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	do()
	c.changed.Broadcast()
}

// checkUsable returns why an operation with this deadline fails, or nil.
func (c *conn) checkUsable(deadline, now time.Time) error {
	switch {
	case c.closed:
		return net.ErrClosed
	case c.reset:
		return syscall.ECONNRESET
	case !deadline.IsZero() && !now.Before(deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func (c *conn) Read(b []byte) (int, error) {
	n := c.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	for ; ; c.changed.Wait() {
		now := time.Now()
		switch err := c.checkUsable(c.readDeadline, now); {
		case c.host.paused && !c.closed:
			continue
		case err != nil:
			return 0, opError("read", err)
		case len(b) == 0:
			return 0, nil
		case n.isCut(c.peer.host.ip, c.host.ip):
		case len(c.arrivals) > 0 && c.arrivals[0].at.After(now):
			c.wakeAt(c.arrivals[0].at)
		case len(c.arrivals) > 0:
			return c.readArrived(b, now)
		case c.peer.closed && c.unsent == 0:
			return 0, io.EOF
		}
		c.wakeAt(c.readDeadline)
	}
}

func (c *conn) readArrived(b []byte, now time.Time) (int, error) {
	if c.incoming.Len() >= windowBytes {
		c.peer.changed.Broadcast()
	}
	count := 0
	for count < len(b) && len(c.arrivals) > 0 && !c.arrivals[0].at.After(now) {
		first := &c.arrivals[0]
		part := min(len(b)-count, first.bytes)
		count, first.bytes = count+part, first.bytes-part
		if first.bytes == 0 {
			c.arrivals = c.arrivals[1:]
		}
	}
	return c.incoming.Read(b[:count])
}

func (c *conn) Write(b []byte) (int, error) {
	n, from, to := c.host.network, c.host.ip, c.peer.host.ip
	n.mu.Lock()
	defer n.mu.Unlock()
	for ; ; c.changed.Wait() {
		now := time.Now()
		switch err := c.checkUsable(c.writeDeadline, now); {
		case c.host.paused && !c.closed:
			continue
		case err != nil:
			return 0, opError("write", err)
		case c.peer.closed && !n.isCut(from, to) && !n.isCut(to, from):
			// A reset does not overtake data. After a failed write, gRPC spins until its reader has failed too.
			if c.unsent > 0 || slices.ContainsFunc(c.arrivals, func(a arrival) bool { return a.at.After(now) }) {
				return len(b), nil
			}
			return 0, opError("write", syscall.EPIPE)
		case len(b) == 0:
			return 0, nil
		case c.peer.incoming.Len() < windowBytes:
			n.traffic.Writes++
			n.traffic.Bytes += int64(len(b))
			c.peer.unsent += len(b)
			c.peer.transmit(now)
			return c.peer.incoming.Write(b)
		}
		c.wakeAt(c.writeDeadline)
	}
}

func (c *conn) scheduleArrival(bytes int, now time.Time, delay time.Duration) {
	c.arrivals = append(c.arrivals, arrival{now.Add(delay), bytes})
	if delay == 0 {
		c.changed.Broadcast()
	} else {
		c.wakeAt(now.Add(delay))
	}
}

func (c *conn) close() {
	c.closed = true
	if c.timer != nil {
		c.timer.Stop()
	}
	delete(c.host.network.conns, c)
	c.changed.Broadcast()
	c.peer.changed.Broadcast()
}

func (c *conn) Close() error {
	c.updateAndWake(c.close)
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.address) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.address) }

func (c *conn) SetDeadline(t time.Time) error {
	c.updateAndWake(func() { c.readDeadline, c.writeDeadline = t, t })
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.updateAndWake(func() { c.readDeadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.updateAndWake(func() { c.writeDeadline = t })
	return nil
}
