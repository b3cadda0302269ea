package identity

import (
	"crypto/x509"
	"net"
	"sync"
)

// webListener accepts the clients of a gateway.
type webListener struct {
	net.Listener
	certificates *WebCertificates
}

// Accept implements net.Listener.
func (l webListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	w := l.certificates
	w.mu.Lock()
	defer w.mu.Unlock()
	c := &webConn{Conn: conn, certificates: w, signer: w.signer}
	w.conns[c] = struct{}{}
	return c, nil
}

// webConn is a connection of a gateway's client. It implements gateway.Renewable: if the gateway has another certificate
// since, from another authority, the connection ends after its next answer, or at once if it is idle.
type webConn struct {
	net.Conn
	certificates *WebCertificates
	signer       *x509.Certificate // the issuer of the certificate that the client was shown

	mu             sync.Mutex
	idle, outdated bool
}

// renew ends the connections that were opened with a certificate from another authority than the present one. Those that
// were outdated before, such as event streams, end although they are in use. That happens with the next step of a
// rotation.
func (w *WebCertificates) renew(id *Identity) {
	w.mu.Lock()
	if _, err := w.issue(); err != nil {
		w.logger.Error("cannot issue a certificate for HTTPS", "error", err)
	}
	var ending []*webConn
	for c := range w.conns {
		if !c.signer.Equal(id.WebCA) && c.markOutdated() {
			ending = append(ending, c)
		}
	}
	w.mu.Unlock()
	for _, c := range ending {
		_ = c.Close() // its client opens another connection
	}
}

// markOutdated marks the connection as outdated. It returns true if the connection must be closed now.
func (c *webConn) markOutdated() (now bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now = c.idle || c.outdated
	c.outdated = true
	return now
}

// NetConn returns the connection below, as tls.Conn does. The gateway sets options of its socket.
func (c *webConn) NetConn() net.Conn { return c.Conn }

// Outdated implements gateway.Renewable.
func (c *webConn) Outdated() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outdated
}

// SetIdle implements gateway.Renewable.
func (c *webConn) SetIdle(idle bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = idle
}

// CloseWrite closes only the sending direction; see opaqueTLSConn.
func (c *webConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// Close implements net.Conn.
func (c *webConn) Close() error {
	c.certificates.mu.Lock()
	delete(c.certificates.conns, c)
	c.certificates.mu.Unlock()
	return c.Conn.Close()
}
