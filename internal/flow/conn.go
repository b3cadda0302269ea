package flow

import (
	"context"
	"errors"
	"net"

	"github.com/kringdb/kring/internal/system"
)

// Dialer opens connections for gRPC.
type Dialer = func(ctx context.Context, address string) (net.Conn, error)

// TCP returns a dialer for Meter.WrapDialer that sets the socket options that gRPC would set, and shortens TCP's timers.
func TCP() Dialer {
	dial := system.Dialer(&net.Dialer{Control: setUserTimeout})
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		if err := shortenTimers(conn); err != nil {
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}
}

// WrapDialer returns a dialer whose connections m counts.
func (m *Meter) WrapDialer(dial Dialer) Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return countingConn{conn, m}, nil
	}
}

type countingConn struct {
	net.Conn
	meter *Meter
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.meter.Received.Add(uint64(n))
	return n, err
}

func (c countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.meter.Sent.Add(uint64(n))
	return n, err
}

// WrapListener returns a listener for gRPC whose connections m counts.
func (m *Meter) WrapListener(l net.Listener) net.Listener { return countingListener{l, m} }

type countingListener struct {
	net.Listener
	meter *Meter
}

func (l countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		if raw, err := tcp.SyscallConn(); err != nil || setUserTimeout("", "", raw) != nil || shortenTimers(tcp) != nil {
			return conn, nil //nolint:nilerr // gRPC tries again, and reports the failure without ending the server
		}
	}
	return countingConn{conn, l.meter}, nil
}
