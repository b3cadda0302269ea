package identity

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/internal/tlsio"
)

// Security says how a member secures its connections. Without a File, nothing is encrypted.
//
// A cluster moves from plain connections to TLS in three steps. In each, every member is restarted: first with both
// AcceptPlain and SendPlain, then with AcceptPlain, then with neither.
type Security struct {
	File        *File
	AcceptPlain bool
	SendPlain   bool
}

// DialOptions returns the options for gRPC connections to members with these roles.
func (s Security) DialOptions(expected ...Role) []grpc.DialOption {
	if s.File == nil || s.SendPlain {
		return []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	}
	return []grpc.DialOption{grpc.WithTransportCredentials(&clientCredentials{
		TransportCredentials: tlsio.Credentials(credentials.NewTLS(s.File.clientTLSConfig(expected...))), file: s.File,
	})}
}

// AdminOptions returns the options for connections of an administrator who has the file admin.pem.
func AdminOptions(path string, expected ...Role) ([]grpc.DialOption, error) {
	file, err := Open(path, Admin, "", slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	return Security{File: file}.DialOptions(expected...), nil
}

// ServerOptions returns the transport options of a gRPC server.
func (s Security) ServerOptions() []grpc.ServerOption {
	if s.File == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.Creds(&serverCredentials{
		TransportCredentials: tlsio.Credentials(credentials.NewTLS(s.File.serverTLSConfig())), acceptPlain: s.AcceptPlain, file: s.File,
	})}
}

// clientCredentials tracks the connections that it secures.
type clientCredentials struct {
	credentials.TransportCredentials
	file *File
}

// Clone implements credentials.TransportCredentials.
func (c *clientCredentials) Clone() credentials.TransportCredentials {
	return &clientCredentials{TransportCredentials: c.TransportCredentials.Clone(), file: c.file}
}

// ClientHandshake implements credentials.TransportCredentials.
func (c *clientCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	t := c.file.track(raw)
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, t)
	if err == nil {
		err = t.recordGRPCHandshake(info)
	}
	if err != nil {
		_ = t.Close() // a failed handshake has closed it already, and err says why
		return nil, nil, err
	}
	return conn, info, nil
}

// serverCredentials accepts TLS and perhaps plain connections.
type serverCredentials struct {
	credentials.TransportCredentials
	acceptPlain bool
	file        *File
}

// Clone implements credentials.TransportCredentials.
func (c *serverCredentials) Clone() credentials.TransportCredentials {
	return &serverCredentials{TransportCredentials: c.TransportCredentials.Clone(), acceptPlain: c.acceptPlain, file: c.file}
}

// tlsHandshakeByte is the first byte of a TLS connection. HTTP/2 begins with a letter.
const tlsHandshakeByte = 0x16

// ServerHandshake implements credentials.TransportCredentials.
func (c *serverCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	first, conn, err := peek(raw)
	if err != nil {
		return nil, nil, err
	}
	if first != tlsHandshakeByte {
		if c.acceptPlain {
			return insecure.NewCredentials().ServerHandshake(conn)
		}
		err = errPlain
	} else {
		t := c.file.track(conn)
		var info credentials.AuthInfo
		var secured net.Conn
		if secured, info, err = c.TransportCredentials.ServerHandshake(t); err == nil {
			err = t.recordGRPCHandshake(info)
		}
		if err == nil {
			return secured, info, nil
		}
		_ = t.Close() // err says more
	}
	if !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.file.logger.Warn("refused a connection", "from", raw.RemoteAddr(), "reason", err)
	}
	return nil, nil, err
}

var errPlain = errors.New("it is not encrypted, and this member requires TLS: start the other side with an identity")

// peek returns the first byte of a connection, and a connection that still has it.
func peek(raw net.Conn) (byte, net.Conn, error) {
	c := &peekedConn{Conn: raw}
	_, err := io.ReadFull(raw, c.first[:])
	c.firstUnread = err == nil
	return c.first[0], c, err
}

type peekedConn struct {
	net.Conn
	first       [1]byte
	firstUnread bool // only the reader uses it
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if c.firstUnread && len(b) > 0 {
		b[0], c.firstUnread = c.first[0], false
		return 1, nil
	}
	return c.Conn.Read(b)
}

// handshakeTimeout bounds the handshake of a raft connection.
const handshakeTimeout = 5 * time.Second

// Dialed secures a connection to another coordinator.
func (s Security) Dialed(raw net.Conn) (net.Conn, error) {
	if s.File == nil || s.SendPlain {
		return raw, nil
	}
	t := s.File.track(raw)
	conn := tls.Client(t, s.File.clientTLSConfig(Coordinator))
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	err := conn.HandshakeContext(ctx)
	if err == nil {
		err = t.recordHandshake(conn.ConnectionState())
	}
	if err != nil {
		return nil, errors.Join(err, t.Close())
	}
	return conn, nil
}

// Accepted secures a connection from another coordinator. The handshake takes place at the first Read.
func (s Security) Accepted(raw net.Conn) net.Conn {
	if s.File == nil {
		return raw
	}
	t := s.File.track(raw)
	return &acceptedConn{Conn: t, tracked: t, security: s}
}

// acceptedConn is a connection whose first Read decides whether it is encrypted. Its user reads before it writes. Everything
// but Read and Write goes to the connection below TLS, so that any goroutine can close it.
type acceptedConn struct {
	net.Conn
	tracked  *trackedConn // the same connection
	security Security
	inner    net.Conn // nil before the first Read
}

func (c *acceptedConn) Read(b []byte) (int, error) {
	if c.inner == nil {
		if err := c.detectTLS(); err != nil {
			return 0, err
		}
	}
	return c.inner.Read(b)
}

func (c *acceptedConn) Write(b []byte) (int, error) { return c.inner.Write(b) }

func (c *acceptedConn) detectTLS() error {
	first, conn, err := peek(c.Conn)
	switch {
	case err != nil:
		return err
	case first != tlsHandshakeByte && c.security.AcceptPlain:
		c.tracked.markPlaintext()
		c.inner = conn
		return nil
	case first != tlsHandshakeByte:
		return errPlain
	}
	config := c.security.File.serverTLSConfig()
	config.ClientAuth = tls.RequireAnyClientCert
	config.VerifyConnection = func(state tls.ConnectionState) error {
		role, err := c.security.File.Current().verify(&state)
		if err == nil && role != Coordinator {
			err = errors.New("a " + string(role) + " takes no part in the coordinators' decisions")
		}
		if err == nil {
			err = c.tracked.recordHandshake(state)
		}
		return err
	}
	c.inner = tls.Server(conn, config)
	return nil
}
