package member

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/service"
)

// exposedPortError says how to serve other machines from a gateway with an identity. It counts as service.ErrExposed, but has
// none of its advice, which is for members without an identity.
type exposedPortError struct{ address, secureFlag string }

func (e exposedPortError) Error() string {
	return fmt.Sprintf("address %s is reachable from other machines, and nothing is encrypted there: serve them with %s, or give "+
		"--insecure-http if the network is trusted or a proxy encrypts", e.address, e.secureFlag)
}

func (exposedPortError) Is(target error) bool { return target == service.ErrExposed }

// allowPlain reports whether the gateway may serve other machines without TLS. If a gateway with an identity may not, and
// address is not on loopback, allowPlain returns an error that recommends secureFlag.
func allowPlain(c *CommonConfig, h *HTTP, address, secureFlag string) (bool, error) {
	// A member that accepts others without an identity also accepts applications without TLS.
	plain := c.Insecure || h.InsecureHTTP || c.Security.AcceptPlain
	if c.Security.File != nil && errors.Is(service.CheckAddress(address, plain), service.ErrExposed) {
		return false, exposedPortError{address, secureFlag}
	}
	return plain, nil
}

// listenHTTP opens the listeners of a gateway, for HTTP, HTTPS or both. It returns them as one, with the address that the
// gateway announces: that of HTTPS if there is one.
func (m *Member) listenHTTP(c *CommonConfig, h *HTTP) (net.Listener, string, error) {
	if h.Listen == "" {
		if h.ListenTLS == "" {
			return nil, "", errors.New("http: the gateway has no address: write one for --http or --https")
		}
		return m.listenHTTPS(c, h)
	}
	plain, err := allowPlain(c, h, h.Listen, "--https")
	if err != nil {
		return nil, "", fmt.Errorf("http: %w", err)
	}
	l, advertised, err := m.listenTCP("http", h.Listen, h.Advertise, plain)
	if err != nil || h.ListenTLS == "" {
		return l, advertised, err
	}
	secured, advertised, err := m.listenHTTPS(c, h)
	if err != nil {
		return nil, "", err
	}
	b := newDualListener(l, secured)
	m.onClose(b.Close)
	return b, advertised, nil
}

func (m *Member) listenHTTPS(c *CommonConfig, h *HTTP) (net.Listener, string, error) {
	certificates, err := m.webCertificates(c, h)
	if err != nil {
		return nil, "", fmt.Errorf("https: %w", err)
	}
	secured, advertised, err := m.listenTCP("https", h.ListenTLS, h.Advertise, true)
	if err != nil {
		return nil, "", err
	}
	m.httpsAddr = secured.Addr().String()
	return identity.NewListener(secured, certificates, "http/1.1"), advertised, nil
}

// webCertificates returns the certificates that all TLS listeners of the gateway share.
func (m *Member) webCertificates(c *CommonConfig, h *HTTP) (*identity.WebCertificates, error) {
	if m.webCerts != nil {
		return m.webCerts, nil
	}
	hosts := slices.Clone(h.AllowedHosts)
	for _, address := range []string{h.Advertise, h.ListenTLS, h.Redis.ListenTLS} { // no interface needs to list them
		host, _, err := net.SplitHostPort(address)
		if err == nil && host != "" && !net.ParseIP(host).IsUnspecified() && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	certificates, err := identity.NewWebCertificates(c.Security.File, identity.WebFiles{Certificate: h.Certificate, Key: h.Key}, hosts, c.Logger)
	if err != nil {
		return nil, err
	}
	m.webCerts = certificates
	return certificates, certificates.IssueFor(h.IssueFor)
}

// dualListener accepts the connections of two listeners. Its address is that of the first.
type dualListener struct {
	net.Listener
	second   net.Listener
	accepted chan acceptResult
	closed   chan struct{}
	once     sync.Once
}

type acceptResult struct {
	net.Conn
	err error
}

func newDualListener(first, second net.Listener) *dualListener {
	b := &dualListener{Listener: first, second: second, accepted: make(chan acceptResult), closed: make(chan struct{})}
	for _, l := range []net.Listener{first, second} {
		go b.accept(l)
	}
	return b
}

func (d *dualListener) accept(l net.Listener) {
	for {
		conn, err := l.Accept()
		select {
		case d.accepted <- acceptResult{conn, err}:
		case <-d.closed:
			if err == nil {
				_ = conn.Close() // the listener has closed
			}
			return
		}
		if errors.Is(err, net.ErrClosed) {
			return
		}
	}
}

// Accept implements net.Listener.
func (d *dualListener) Accept() (net.Conn, error) {
	select {
	case c := <-d.accepted:
		return c.Conn, c.err
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (d *dualListener) Close() error {
	d.once.Do(func() { close(d.closed) })
	return errors.Join(ignoreClosed(d.Listener)(), ignoreClosed(d.second)())
}
