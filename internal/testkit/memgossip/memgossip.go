// Package memgossip lets memberlist use a network in memory.
package memgossip

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/kringdb/kring/internal/testkit/memnet"
)

// sockets implements memberlist.Transport.
type sockets struct {
	host     *memnet.Host
	listener net.Listener
	socket   *memnet.Socket
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	closed   chan struct{}
}

// Listen opens the sockets of a member at "IP:PORT".
func Listen(host *memnet.Host, address string) (memberlist.Transport, error) {
	g := &sockets{host: host, packets: make(chan *memberlist.Packet, 1024), streams: make(chan net.Conn), closed: make(chan struct{})}
	var err error
	if g.listener, err = host.Listen(address); err != nil {
		return nil, err
	}
	g.socket, err = host.Bind(address, func(from netip.AddrPort, data []byte) {
		select {
		case g.packets <- &memberlist.Packet{Buf: data, From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now()}:
		default:
		}
	})
	go g.accept()
	return g, err
}

func (g *sockets) accept() {
	for {
		conn, err := g.listener.Accept()
		if err != nil {
			return
		}
		select {
		case g.streams <- conn:
		case <-g.closed:
			conn.Close()
		}
	}
}

func (g *sockets) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	return net.ParseIP(ip).To4(), port, nil
}

func (g *sockets) WriteTo(data []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err == nil {
		g.socket.Send(to, data)
	}
	return time.Now(), err
}

func (g *sockets) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return g.host.Dial(ctx, address)
}

func (g *sockets) PacketCh() <-chan *memberlist.Packet { return g.packets }
func (g *sockets) StreamCh() <-chan net.Conn           { return g.streams }

func (g *sockets) Shutdown() error {
	close(g.closed)
	g.socket.Close()
	return g.listener.Close()
}
