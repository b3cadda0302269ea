package identity

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"
)

// connSet has the connections that were opened with an identity file. A certificate is checked only when a connection
// opens. So when the file changes, closeInvalid ends the connections that would no longer be accepted.
type connSet struct {
	mu    sync.Mutex
	conns map[*trackedConn]struct{}
}

// trackedConn is a connection below TLS.
type trackedConn struct {
	net.Conn
	file      *File
	localCert *x509.Certificate // shown to the other side; nil: the connection is not encrypted

	mu   sync.Mutex
	peer *tls.ConnectionState // nil before the handshake
}

// track returns raw as a connection that ends once an identity is no longer valid.
func (f *File) track(raw net.Conn) *trackedConn {
	t := &trackedConn{Conn: raw, file: f, localCert: f.Current().Leaf.Leaf}
	f.openConns.mu.Lock()
	defer f.openConns.mu.Unlock()
	if f.openConns.conns == nil {
		f.openConns.conns = make(map[*trackedConn]struct{})
	}
	f.openConns.conns[t] = struct{}{}
	return t
}

// NetConn returns the connection below, as tls.Conn does.
func (t *trackedConn) NetConn() net.Conn { return t.Conn }

// recordHandshake records the result of the handshake. It returns an error if the identity has changed meanwhile and does not
// accept the other side.
func (t *trackedConn) recordHandshake(state tls.ConnectionState) error {
	t.mu.Lock()
	t.peer = &state
	t.mu.Unlock()
	if !t.validFor(t.file.Current()) {
		return errors.Join(errors.New("the identity was replaced during the handshake"), t.Close())
	}
	return nil
}

// recordGRPCHandshake is recordHandshake for a connection of gRPC.
func (t *trackedConn) recordGRPCHandshake(info credentials.AuthInfo) error {
	if i, ok := info.(credentials.TLSInfo); ok {
		return t.recordHandshake(i.State)
	}
	return fmt.Errorf("%T tells no certificates", info)
}

// markPlaintext records that the connection is not encrypted, so that it depends on no certificate.
func (t *trackedConn) markPlaintext() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.localCert = nil
}

// Close implements net.Conn.
func (t *trackedConn) Close() error {
	t.file.openConns.mu.Lock()
	delete(t.file.openConns.conns, t)
	t.file.openConns.mu.Unlock()
	return t.Conn.Close()
}

// validFor reports whether members with the identity id accept both sides of the connection.
func (t *trackedConn) validFor(id *Identity) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.localCert == nil {
		return true
	}
	if _, err := id.verify(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{t.localCert}}); err != nil {
		return false
	}
	if t.peer == nil || len(t.peer.PeerCertificates) == 0 {
		return true // the handshake checks the other side, or the caller has only a token
	}
	_, err := id.verify(t.peer)
	return err == nil
}

// closeInvalid closes the connections that id does not accept, and returns how many there were.
func (s *connSet) closeInvalid(id *Identity) (ended int) {
	s.mu.Lock()
	var invalid []*trackedConn
	for t := range s.conns {
		if !t.validFor(id) {
			invalid = append(invalid, t)
		}
	}
	s.mu.Unlock()
	for _, t := range invalid {
		_ = t.Close() // its users see the error, and open another connection
	}
	return len(invalid)
}
