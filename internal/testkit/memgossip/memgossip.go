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

func (s *sockets) accept() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			return
		}
		select {
		case s.streams <- conn:
		case <-s.closed:
			conn.Close()
		}
	}
}

func (s *sockets) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	return net.ParseIP(ip).To4(), port, nil
}

func (s *sockets) WriteTo(data []byte, address string) (time.Time, error) {
	to, err := netip.ParseAddrPort(address)
	if err == nil {
		s.socket.Send(to, data)
	}
	return time.Now(), err
}

func (s *sockets) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.host.Dial(ctx, address)
}

func (s *sockets) PacketCh() <-chan *memberlist.Packet { return s.packets }
func (s *sockets) StreamCh() <-chan net.Conn           { return s.streams }

func (s *sockets) Shutdown() error {
	close(s.closed)
	s.socket.Close()
	return s.listener.Close()
}
