package node

import (
	"context"
	"fmt"
	"net"
	"sync"
	"syscall"
	"testing"

	"google.golang.org/grpc"
)

// fabric is a network in memory that runs on virtual time. Each direction of a link can be cut. Data that is sent over
// a cut link waits, as in TCP.
type fabric struct {
	mu        sync.Mutex
	hosts     int
	listeners map[string]*memoryListener // by address
	names     map[string]string          // address to host
	cut       map[[2]string]bool         // from, to
	resets    map[string]int             // by host
	changed   chan struct{}              // closed and replaced when cut or resets change
}

func newFabric() *fabric {
	return &fabric{
		listeners: make(map[string]*memoryListener), names: make(map[string]string), cut: make(map[[2]string]bool),
		resets: make(map[string]int), changed: make(chan struct{}),
	}
}

func (f *fabric) listen(_ testing.TB, host string) net.Listener {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hosts++
	l := newMemoryListener(&net.TCPAddr{IP: net.IPv4(127, 99, byte(f.hosts>>8), byte(f.hosts)), Port: 7000})
	f.listeners[l.address.String()], f.names[l.address.String()] = l, host
	return l
}

func (f *fabric) dialOptions(host string) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(f.dialer(host))}
}

func (f *fabric) dialer(host string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		f.mu.Lock()
		l, to := f.listeners[address], f.names[address]
		resets := f.resets[host] + f.resets[to]
		f.mu.Unlock()
		if l == nil {
			return nil, fmt.Errorf("nothing was ever at %s", address)
		}
		c := &fabricConn{fabric: f, out: [2]string{host, to}, in: [2]string{to, host}, resets: resets, closed: make(chan struct{})}
		if err := c.wait(ctx.Done(), c.out); err != nil {
			return nil, err
		}
		var err error
		c.Conn, err = l.dial(ctx)
		return c, err
	}
}

// setCut cuts or restores the traffic from one host to another.
func (f *fabric) setCut(from, to string, cut bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cut[[2]string{from, to}] = cut
	close(f.changed)
	f.changed = make(chan struct{})
}

// reset breaks all connections of a host. Data that waits behind a cut link never arrives.
func (f *fabric) reset(host string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resets[host]++
	close(f.changed)
	f.changed = make(chan struct{})
}

// isolate cuts or restores all traffic to and from a host.
func (f *fabric) isolate(host string, cut bool) {
	f.mu.Lock()
	others := make(map[string]bool)
	for _, name := range f.names {
		others[name] = true
	}
	f.mu.Unlock()
	others[clientHost] = true
	for other := range others {
		if other != host {
			f.setCut(host, other, cut)
			f.setCut(other, host, cut)
		}
	}
}

// fabricConn is the dialling end of a connection.
type fabricConn struct {
	net.Conn
	fabric  *fabric
	out, in [2]string
	resets  int // of both hosts, when it was dialled
	once    sync.Once
	closed  chan struct{}
}

// wait waits until a direction is not cut.
func (c *fabricConn) wait(done <-chan struct{}, direction [2]string) error {
	for {
		c.fabric.mu.Lock()
		cut, changed := c.fabric.cut[direction], c.fabric.changed
		broken := c.fabric.resets[direction[0]]+c.fabric.resets[direction[1]] != c.resets
		c.fabric.mu.Unlock()
		if broken {
			return syscall.ECONNRESET
		}
		if !cut {
			return nil
		}
		select {
		case <-changed:
		case <-done:
			return context.DeadlineExceeded
		case <-c.closed:
			return net.ErrClosed
		}
	}
}

func (c *fabricConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if werr := c.wait(nil, c.in); werr != nil {
		return 0, werr
	}
	return n, err
}

func (c *fabricConn) Write(b []byte) (int, error) {
	if err := c.wait(nil, c.out); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

func (c *fabricConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}
