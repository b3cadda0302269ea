package identity

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/admission"
)

const (
	webValidity            = 30 * 24 * time.Hour
	webRenewBefore         = webValidity / 2
	addressRefreshInterval = time.Minute // how often the machine's addresses are read
	certReloadInterval     = time.Second
)

// WebCertificates are the certificates that a gateway shows to its clients.
type WebCertificates struct {
	path       string           // empty: the gateway issues them
	keyPath    string           // file with the key of path; it may be path
	selfIssued *WebCertificates // issued for some names although there is path; nil: none
	issuer     *File
	names      []string // host names besides localhost
	logger     *slog.Logger

	mu          sync.Mutex
	current     *tls.Certificate
	lastRefresh time.Time    // when path was last read
	modTimes    [2]time.Time // modification times of path and keyPath
	expires     time.Time    // the expiry of the chain in path
	reloadErr   error        // why path was not used when it was last read
	coveredIPs  []net.IP
	signer      *x509.Certificate // the authority that has issued current; nil: current comes from path
	conns       map[*webConn]struct{}
}

// WebFiles names the PEM files of a certificate for HTTPS.
type WebFiles struct {
	Certificate string // empty: the gateway issues its certificates
	Key         string // empty: Certificate has the key too
}

// NewWebCertificates returns the certificates for HTTPS: those of the files, which are read again when they change, or without files
// certificates that the gateway issues for its addresses and the host names.
func NewWebCertificates(issuer *File, files WebFiles, names []string, logger *slog.Logger) (*WebCertificates, error) {
	path := files.Certificate
	if path == "" && files.Key != "" {
		return nil, errors.New("--https-key needs --https-cert, the file with the certificate")
	}
	w := &WebCertificates{path: path, keyPath: cmp.Or(files.Key, path), issuer: issuer, logger: logger, conns: make(map[*webConn]struct{})}
	for _, name := range names {
		if host, ok := hostOf(name); ok && !slices.Contains(w.names, host) {
			w.names = append(w.names, host)
		}
	}
	if path == "" && (issuer == nil || issuer.Current().WebKey == nil) {
		return nil, errors.New("give --https-cert a PEM file with a certificate and its key, or --identity that of a gateway, which can " +
			"issue certificates")
	}
	if _, err := w.getCertificate(nil); err != nil {
		return nil, err
	}
	if path == "" {
		issuer.onChange(w.renew)
	}
	return w, nil
}

// IssueFor makes the gateway issue the certificate for these host names, although other names get that of a file. A
// public authority certifies no name that exists only within a network. Call IssueFor before NewListener.
func (w *WebCertificates) IssueFor(names []string) (err error) {
	if w.path == "" || len(names) == 0 {
		return nil
	}
	if w.issuer == nil {
		return errors.New("--https-issue-for needs --identity: the gateway issues certificates with it")
	}
	w.selfIssued, err = NewWebCertificates(w.issuer, WebFiles{}, names, w.logger)
	return err
}

// hostOf returns the host of an entry in --allow-host, which may have a port or a final dot. "*" stands for no host.
func hostOf(entry string) (host string, ok bool) {
	host = entry
	if h, _, err := net.SplitHostPort(entry); err == nil {
		host = h
	}
	host = strings.TrimSuffix(strings.TrimSuffix(strings.TrimPrefix(host, "["), "]"), ".")
	return strings.ToLower(host), host != "" && host != "*"
}

// getCertificate returns the certificate for a new connection.
func (w *WebCertificates) getCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	if w.selfIssued != nil && hello != nil && slices.Contains(w.selfIssued.names, strings.ToLower(hello.ServerName)) {
		return w.selfIssued.getCertificate(hello)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.path == "" {
		return w.issue()
	}
	w.reread()
	if w.current == nil {
		return nil, fmt.Errorf("certificate %s: %w", w.path, w.reloadErr)
	}
	return w.current, nil
}

// reread loads the files if they have changed. If they are not valid, the old certificate stays in use. mu must be held.
func (w *WebCertificates) reread() {
	if time.Since(w.lastRefresh) < certReloadInterval {
		return
	}
	w.lastRefresh = time.Now()
	err := w.load()
	if err != nil && w.current != nil && fmt.Sprint(err) != fmt.Sprint(w.reloadErr) {
		w.logger.Error("the new certificate for HTTPS is not used; the old one stays in use", "file", w.path, "error", err)
	}
	w.reloadErr = err
}

func (w *WebCertificates) load() error {
	var changed [2]time.Time
	for i, path := range []string{w.path, w.keyPath} {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		changed[i] = info.ModTime()
	}
	if w.reloadErr == nil && slices.EqualFunc(changed[:], w.modTimes[:], time.Time.Equal) {
		return nil
	}
	pair, err := tls.LoadX509KeyPair(w.path, w.keyPath)
	if err != nil {
		return err
	}
	expires, err := chainExpires(pair.Certificate)
	if err != nil {
		return err
	}
	w.current, w.modTimes, w.expires = &pair, changed, expires
	return nil
}

// issue returns a certificate for all addresses of this machine. It issues a new one after a while, or when the machine
// has another address.
func (w *WebCertificates) issue() (*tls.Certificate, error) {
	id := w.issuer.Current()
	sameSigner := w.signer != nil && w.signer.Equal(id.WebCA)
	if sameSigner && time.Since(w.lastRefresh) < addressRefreshInterval {
		return w.current, nil
	}
	w.lastRefresh = time.Now()
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	var ips []net.IP
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok {
			ips = append(ips, n.IP)
		}
	}
	if sameSigner && time.Until(w.current.Leaf.NotAfter) > webRenewBefore && slices.EqualFunc(ips, w.coveredIPs, net.IP.Equal) {
		return w.current, nil
	}
	template := x509.Certificate{
		Subject: pkix.Name{CommonName: "Kring gateway of " + id.Cluster}, DNSNames: []string{"localhost"}, IPAddresses: ips,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, name := range w.names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if name != "localhost" {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	leaf, key, err := sign(&template, webValidity, id.WebCA, id.WebKey)
	if err != nil {
		return nil, err
	}
	w.current, w.coveredIPs, w.signer = &tls.Certificate{Certificate: [][]byte{leaf.Raw}, PrivateKey: key, Leaf: leaf}, ips, id.WebCA
	return w.current, nil
}

// NewListener returns a listener for TLS with these certificates. It offers protocols with ALPN, such as "http/1.1". Clients
// cannot resume sessions: that would skip the check of the certificate, also after it was replaced.
func NewListener(l net.Listener, w *WebCertificates, protocols ...string) net.Listener {
	return newListener(l, w, handshakeLimiter{admission.NewBudget(maxConcurrentHandshakes)}, protocols)
}

func newListener(l net.Listener, w *WebCertificates, turns handshakeLimiter, protocols []string) net.Listener {
	return webListener{opaqueTLSListener{tls.NewListener(countingListener{l}, &tls.Config{
		MinVersion: tls.VersionTLS12, SessionTicketsDisabled: true, GetCertificate: w.getCertificate, NextProtos: protocols,
		GetConfigForClient: turns.awaitSlot,
	})}, w}
}

// Listener returns a listener for HTTPS with the member's own certificate.
func (f *File) Listener(l net.Listener) net.Listener {
	config := f.serverTLSConfig()
	config.ClientAuth, config.NextProtos = tls.NoClientCert, []string{"http/1.1"}
	return opaqueTLSListener{tls.NewListener(trackingListener{l, f}, config)}
}

// trackingListener is a listener whose connections end once the member's certificate is no longer valid.
type trackingListener struct {
	net.Listener
	file *File
}

// Accept implements net.Listener.
func (l trackingListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.file.track(raw), nil
}

// opaqueTLSListener hides the type of TLS connections from net/http, which would treat them as its own. So the gateway's handling
// of slow clients and of malformed requests is the same as without TLS.
type opaqueTLSListener struct{ net.Listener }

type opaqueTLSConn struct {
	net.Conn
	tlsConn *tls.Conn // the same connection
}

// Accept implements net.Listener. The handshake takes place at the first Read.
func (l opaqueTLSListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if secured, ok := conn.(*tls.Conn); ok {
		return opaqueTLSConn{Conn: conn, tlsConn: secured}, nil
	}
	return conn, err
}

// plainHTTPResponse is for clients that send HTTP to a port for HTTPS.
const plainHTTPResponse = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n" +
	"This port serves HTTPS: write https:// in the address.\n"

// Read implements net.Conn.
func (c opaqueTLSConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if plain := (tls.RecordHeaderError{}); errors.As(err, &plain) && plain.Conn != nil && isLetter(plain.RecordHeader[0]) {
		if _, failed := io.WriteString(plain.Conn, plainHTTPResponse); failed != nil {
			return n, errors.Join(err, failed)
		}
		return n, io.EOF
	}
	return n, err
}

// NetConn returns the connection below TLS. The gateway asks its socket whether the client has left.
func (c opaqueTLSConn) NetConn() net.Conn { return c.tlsConn.NetConn() }

// CloseWrite closes only the sending direction, as net/http does so that a client that is still sending can read the
// answer.
func (c opaqueTLSConn) CloseWrite() error { return c.tlsConn.CloseWrite() }

func isLetter(b byte) bool { return 'A' <= b && b <= 'Z' }
