// Package memnet is a network in memory, for tests on virtual time. It opens no socket, so it cannot reach a real address.
// Its connections behave like those of TCP: data that is sent over a cut link waits, and datagrams are lost.
package memnet

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

const (
	backlog   = 1024  // connections that wait for Accept
	firstPort = 32768 // the lowest of the ports that the network chooses
)

// Network connects hosts. One mutex guards all of it.
type Network struct {
	latency time.Duration

	mu         sync.Mutex
	listeners  map[netip.AddrPort]*Listener
	sockets    map[netip.AddrPort]*Socket
	conns      map[*conn]struct{}
	cuts       map[link]int // how many faults cut each link
	extraDelay map[netip.Addr]time.Duration
	wires      map[link]*wire
	ports      uint16
	traffic    Traffic
	changed    chan struct{} // closed and replaced at each change
}

// link is one direction between two addresses. The zero address stands for every other address.
type link struct{ from, to netip.Addr }

// Traffic counts what hosts have sent. A write to a connection is one message.
type Traffic struct{ Writes, Datagrams, Bytes int64 }

// New returns a network on which each message takes latency.
func New(latency time.Duration) *Network {
	return &Network{
		latency: latency, listeners: map[netip.AddrPort]*Listener{}, sockets: map[netip.AddrPort]*Socket{}, conns: map[*conn]struct{}{},
		wires: map[link]*wire{},
		cuts:  map[link]int{}, extraDelay: map[netip.Addr]time.Duration{}, changed: make(chan struct{}),
	}
}

// Traffic returns what all hosts have sent so far.
func (n *Network) Traffic() Traffic {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.traffic
}

// updateAndWake changes the network, and wakes all connections.
func (n *Network) updateAndWake(do func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	do()
	close(n.changed)
	n.changed = make(chan struct{})
	for c := range n.conns {
		c.changed.Broadcast()
	}
}

// Cut stops the traffic from one address to another, until heal is called. Cuts may overlap.
func (n *Network) Cut(from, to netip.Addr) (heal func()) {
	l := link{from, to}
	n.updateAndWake(func() { n.cuts[l]++ })
	return func() {
		n.updateAndWake(func() {
			n.cuts[l]--
			if n.cuts[l] == 0 {
				delete(n.cuts, l)
			}
		})
	}
}

// Isolate stops all traffic to and from an address, until heal is called.
func (n *Network) Isolate(ip netip.Addr) (heal func()) {
	in, out := n.Cut(netip.Addr{}, ip), n.Cut(ip, netip.Addr{})
	return func() { in(); out() }
}

// SetLatency changes the time that each message takes.
func (n *Network) SetLatency(latency time.Duration) { n.updateAndWake(func() { n.latency = latency }) }

// Slow delays each message between an address and the others, until heal is called.
func (n *Network) Slow(ip netip.Addr, by time.Duration) (heal func()) {
	n.updateAndWake(func() { n.extraDelay[ip] += by })
	return func() { n.updateAndWake(func() { n.extraDelay[ip] -= by }) }
}

// Reset breaks all connections of an address. Data in transit is lost.
func (n *Network) Reset(ip netip.Addr) {
	n.updateAndWake(func() {
		for c := range n.conns {
			c.reset = c.reset || c.host.ip == ip || c.peer.host.ip == ip
		}
	})
}

func (n *Network) isCut(from, to netip.Addr) bool {
	return len(n.cuts) > 0 && from != to && n.cuts[link{from, to}]+n.cuts[link{from: from}]+n.cuts[link{to: to}] > 0
}

func (n *Network) delay(from, to netip.Addr) time.Duration {
	if from == to {
		return n.latency
	}
	return n.latency + n.extraDelay[from] + n.extraDelay[to]
}

// Host has the sockets of one process.
type Host struct {
	network *Network
	ip      netip.Addr
	ended   bool
	paused  bool
}

// Host returns a new process at ip.
func (n *Network) Host(ip netip.Addr) *Host { return &Host{network: n, ip: ip} }

// End closes all sockets, as the kernel does for a process that has ended. The host can open no further ones.
func (h *Host) End() {
	n := h.network
	n.updateAndWake(func() {
		h.ended, h.paused = true, false
		for _, l := range n.listeners {
			if l.host == h {
				l.close()
			}
		}
		for address, s := range n.sockets {
			if s.host == h {
				delete(n.sockets, address)
			}
		}
		for c := range n.conns {
			if c.host == h {
				c.close()
			}
		}
	})
}

// Pause makes reads and writes wait, and drops datagrams. As for a stopped process, other hosts can still connect and send.
func (h *Host) Pause(paused bool) { h.network.updateAndWake(func() { h.paused = paused }) }

func opError(op string, err error) error { return &net.OpError{Op: op, Net: "tcp", Err: err} }

// bind returns the address of a new socket. Port 0 selects a free port.
func (h *Host) bind(address string) (netip.AddrPort, error) {
	a, err := netip.ParseAddrPort(address)
	switch {
	case err != nil:
		return a, err
	case h.ended:
		return a, net.ErrClosed
	case a.Addr() != h.ip:
		return a, syscall.EADDRNOTAVAIL
	case a.Port() == 0:
		return h.freePort(), nil
	}
	return a, nil
}

func (h *Host) freePort() netip.AddrPort {
	h.network.ports++
	return netip.AddrPortFrom(h.ip, firstPort|h.network.ports)
}

// Listener implements net.Listener.
type Listener struct {
	host    *Host
	address netip.AddrPort
	dialed  chan *conn
	closed  chan struct{}
}

// Listen listens at "IP:PORT".
func (h *Host) Listen(address string) (net.Listener, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	a, err := h.bind(address)
	if err == nil && n.listeners[a] != nil {
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, opError("listen", err)
	}
	n.listeners[a] = &Listener{host: h, address: a, dialed: make(chan *conn, backlog), closed: make(chan struct{})}
	return n.listeners[a], nil
}

func (l *Listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.dialed:
		return c, nil
	case <-l.closed:
		return nil, opError("accept", net.ErrClosed)
	}
}

func (l *Listener) Close() error {
	l.host.network.mu.Lock()
	defer l.host.network.mu.Unlock()
	l.close()
	return nil
}

func (l *Listener) close() {
	if l.host.network.listeners[l.address] != l {
		return
	}
	delete(l.host.network.listeners, l.address)
	close(l.closed)
	for {
		select {
		case c := <-l.dialed:
			c.close()
		default:
			return
		}
	}
}

// Dial connects to "IP:PORT".
func (h *Host) Dial(ctx context.Context, address string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return nil, opError("dial", err)
	}
	h.network.mu.Lock()
	wait := 2 * h.network.delay(h.ip, to.Addr())
	h.network.mu.Unlock()
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		c, changed, err := h.connect(to)
		if changed == nil {
			return c, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil, opError("dial", ctx.Err())
}

// connect makes one attempt. If that is lost, it returns a channel that is closed when the next one may succeed.
func (h *Host) connect(to netip.AddrPort) (_ net.Conn, changed <-chan struct{}, _ error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	switch l := n.listeners[to]; {
	case h.ended:
		return nil, nil, opError("dial", net.ErrClosed)
	case h.paused || n.isCut(h.ip, to.Addr()) || n.isCut(to.Addr(), h.ip):
		return nil, n.changed, nil
	case l == nil || len(l.dialed) == backlog:
		return nil, nil, opError("dial", syscall.ECONNREFUSED)
	default:
		here, there := h.newConn(h.freePort()), l.host.newConn(to)
		here.peer, there.peer = there, here
		l.dialed <- there
		return here, nil, nil
	}
}

// Socket sends and receives datagrams.
type Socket struct {
	host    *Host
	address netip.AddrPort
	receive func(from netip.AddrPort, data []byte)
}

// Bind opens a socket at "IP:PORT". receive must neither block nor use the network.
func (h *Host) Bind(address string, receive func(from netip.AddrPort, data []byte)) (*Socket, error) {
	n := h.network
	n.mu.Lock()
	defer n.mu.Unlock()
	a, err := h.bind(address)
	if err == nil && n.sockets[a] != nil {
		err = syscall.EADDRINUSE
	}
	if err != nil {
		return nil, opError("listen", err)
	}
	n.sockets[a] = &Socket{host: h, address: a, receive: receive}
	return n.sockets[a], nil
}

// Send sends a datagram, which may be lost. Only a slow link delays it, because timers are what a simulation pays for.
func (s *Socket) Send(to netip.AddrPort, data []byte) {
	n := s.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.sockets[s.address] != s || s.host.paused || n.isCut(s.host.ip, to.Addr()) {
		return
	}
	n.traffic.Datagrams++
	n.traffic.Bytes += int64(len(data))
	data = bytes.Clone(data)
	arrive := func() {
		if other := n.sockets[to]; other != nil && !other.host.paused {
			other.receive(s.address, data)
		}
	}
	delay := n.delay(s.host.ip, to.Addr())
	if delay == n.latency {
		arrive()
		return
	}
	time.AfterFunc(delay, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		arrive()
	})
}

// Close closes the socket.
func (s *Socket) Close() {
	n := s.host.network
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.sockets[s.address] == s {
		delete(n.sockets, s.address)
	}
}
