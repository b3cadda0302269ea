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

// open has the connections that were opened with an identity file. A certificate is checked only when a connection
// opens. So when the file changes, open ends the connections that would no longer be accepted.
type open struct {
	mu    sync.Mutex
	conns map[*tracked]struct{}
}

// tracked is a connection below TLS.
type tracked struct {
	net.Conn
	file  *File
	shown *x509.Certificate // to the other side; nil: the connection is not encrypted

	mu   sync.Mutex
	peer *tls.ConnectionState // nil before the handshake
}

// track returns raw as a connection that ends once an identity is no longer valid.
func (f *File) track(raw net.Conn) *tracked {
	t := &tracked{Conn: raw, file: f, shown: f.Current().Leaf.Leaf}
	f.open.mu.Lock()
	defer f.open.mu.Unlock()
	if f.open.conns == nil {
		f.open.conns = make(map[*tracked]struct{})
	}
	f.open.conns[t] = struct{}{}
	return t
}

// NetConn returns the connection below, as tls.Conn does.
func (t *tracked) NetConn() net.Conn { return t.Conn }

// secured records the result of the handshake. It returns an error if the identity has changed meanwhile and does not
// accept the other side.
func (t *tracked) secured(state tls.ConnectionState) error {
	t.mu.Lock()
	t.peer = &state
	t.mu.Unlock()
	if !t.validFor(t.file.Current()) {
		return errors.Join(errors.New("the identity was replaced during the handshake"), t.Close())
	}
	return nil
}

// securedBy is secured for a connection of gRPC.
func (t *tracked) securedBy(info credentials.AuthInfo) error {
	if i, ok := info.(credentials.TLSInfo); ok {
		return t.secured(i.State)
	}
	return fmt.Errorf("%T tells no certificates", info)
}

// plain records that the connection is not encrypted, so that it depends on no certificate.
func (t *tracked) plain() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.shown = nil
}

// Close implements net.Conn.
func (t *tracked) Close() error {
	t.file.open.mu.Lock()
	delete(t.file.open.conns, t)
	t.file.open.mu.Unlock()
	return t.Conn.Close()
}

// validFor reports whether members with the identity id accept both sides of the connection.
func (t *tracked) validFor(id *Identity) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.shown == nil {
		return true
	}
	if _, err := id.verify(&tls.ConnectionState{PeerCertificates: []*x509.Certificate{t.shown}}); err != nil {
		return false
	}
	if t.peer == nil || len(t.peer.PeerCertificates) == 0 {
		return true // the handshake checks the other side, or the caller has only a token
	}
	_, err := id.verify(t.peer)
	return err == nil
}

// endInvalid closes the connections that id does not accept, and returns how many there were.
func (o *open) endInvalid(id *Identity) (ended int) {
	o.mu.Lock()
	var invalid []*tracked
	for t := range o.conns {
		if !t.validFor(id) {
			invalid = append(invalid, t)
		}
	}
	o.mu.Unlock()
	for _, t := range invalid {
		_ = t.Close() // its users see the error, and open another connection
	}
	return len(invalid)
}
