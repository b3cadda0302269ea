package identity

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/kringdb/kring/gateway"
)

// rotate writes the files of the next step, and lets the members read them.
func rotate(t *testing.T, dir string, members ...*File) {
	t.Helper()
	_, err := Rotate(dir, year)
	require.NoError(t, err)
	for _, f := range members {
		require.NoError(t, f.Refresh(nil))
	}
}

// TestRotationEndsConnections: the last step of a rotation ends the connections that were opened with old identities, and
// no others.
func TestRotationEndsConnections(t *testing.T) {
	dir := written(t, "prod", year)
	for _, side := range []string{"server", "client"} {
		servers, clients := opened(t, dir, Node), opened(t, dir, Coordinator)
		address := server(t, Security{File: servers})
		open := func() *grpc.ClientConn {
			conn, err := grpc.NewClient("passthrough:///"+address, Security{File: clients}.DialOptions(Node)...)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, conn.Close()) })
			conn.Connect()
			for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
				require.True(t, conn.WaitForStateChange(t.Context(), state))
			}
			return conn
		}
		old := open()
		rotate(t, dir, servers, clients)
		require.Equal(t, connectivity.Ready, old.GetState())
		rotate(t, dir, servers, clients)
		require.Equal(t, connectivity.Ready, old.GetState(), "no connection ends before all members use the new identities")
		late := open()
		if side == "server" {
			rotate(t, dir, servers)
		} else {
			rotate(t, dir, clients)
		}
		require.True(t, old.WaitForStateChange(t.Context(), connectivity.Ready))
		require.Equal(t, connectivity.Ready, late.GetState())
		require.NoError(t, servers.Refresh(nil))
		require.NoError(t, clients.Refresh(nil))
	}
}

// TestRotationEndsRaftConnections is TestRotationEndsConnections for connections between coordinators.
func TestRotationEndsRaftConnections(t *testing.T) {
	dir := written(t, "prod", year)
	for _, side := range []string{"accepting", "dialing"} {
		accepts, dials := opened(t, dir, Coordinator), opened(t, dir, Coordinator)
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		raw, err := net.Dial("tcp", l.Addr().String())
		require.NoError(t, err)
		incoming, err := l.Accept()
		require.NoError(t, err)
		ended := make(chan error, 1)
		heard := make(chan struct{})
		conn := Security{File: accepts}.Accepted(incoming)
		go func() {
			_, err := io.ReadFull(conn, make([]byte, 1))
			close(heard)
			if err == nil {
				_, err = conn.Read(make([]byte, 1))
			}
			ended <- err
		}()
		dialed, err := Security{File: dials}.Dialed(raw)
		require.NoError(t, err)
		_, err = dialed.Write([]byte{1})
		require.NoError(t, err)
		<-heard
		rotate(t, dir, accepts, dials)
		rotate(t, dir, accepts, dials)
		if side == "accepting" {
			rotate(t, dir, accepts)
		} else {
			rotate(t, dir, dials)
		}
		require.Error(t, <-ended)
		_ = dialed.Close() // one side has closed it already
		_ = conn.Close()
		require.NoError(t, l.Close())
		require.Empty(t, accepts.openConns.conns)
		require.Empty(t, dials.openConns.conns)
	}
}

// TestRotationRenewsHTTPS: clients that trust only the files of the last step reach a gateway at once, and the connections
// from before end.
func TestRotationRenewsHTTPS(t *testing.T) {
	dir := written(t, "prod", year)
	file := opened(t, dir, Gateway)
	certificates, err := NewWebCertificates(file, WebFiles{}, nil, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	idle := make(chan struct{}, 16)
	secured := NewListener(l, certificates, "http/1.1")
	server := &http.Server{
		Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), ReadHeaderTimeout: time.Minute,
		ConnState: func(c net.Conn, state http.ConnState) {
			c.(gateway.Renewable).SetIdle(state == http.StateIdle)
			if state == http.StateIdle {
				idle <- struct{}{}
			}
		},
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(secured) }()
	defer func() { require.NoError(t, server.Close()); require.ErrorIs(t, <-served, http.ErrServerClosed) }()
	client := func() *http.Transport {
		pem, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
		require.NoError(t, err)
		roots := x509.NewCertPool()
		require.True(t, roots.AppendCertsFromPEM(pem))
		transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ClientSessionCache: tls.NewLRUClientSessionCache(4)}}
		t.Cleanup(transport.CloseIdleConnections)
		return transport
	}
	get := func(transport *http.Transport) error {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+l.Addr().String(), nil)
		require.NoError(t, err)
		response, err := transport.RoundTrip(r)
		if err != nil {
			return err
		}
		<-idle
		return response.Body.Close()
	}
	old := client()
	require.NoError(t, get(old))
	rotate(t, dir, file)
	require.NoError(t, get(client()))
	rotate(t, dir, file)
	require.Error(t, get(old), "its connection has ended, and it does not trust the new authority")
	rotate(t, dir, file)
	require.NoError(t, get(client()))
	certificates.mu.Lock()
	defer certificates.mu.Unlock()
	for c := range certificates.conns {
		require.True(t, c.signer.Equal(file.Current().WebCA))
	}
}

// TestConnectionInUse: a connection to a gateway that is in use ends after its answer, and at the latest with the next
// change.
func TestConnectionInUse(t *testing.T) {
	c := &webConn{}
	require.False(t, c.markOutdated())
	require.True(t, c.Outdated())
	require.True(t, c.markOutdated())
	c = &webConn{}
	c.SetIdle(true)
	require.True(t, c.markOutdated())
}

// TestHostsInCertificates: each form in which --allow-host takes a name gives a certificate that clients accept.
func TestHostsInCertificates(t *testing.T) {
	w, err := NewWebCertificates(opened(t, written(t, "prod", year), Gateway), WebFiles{},
		[]string{"kv.example.org:8443", "KV2.example.org.", "10.9.8.7", "[fd00::7]:8443", "fd00::8", "*", "localhost"}, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	certificate, err := w.getCertificate(nil)
	require.NoError(t, err)
	for _, host := range []string{"kv.example.org", "kv2.example.org", "10.9.8.7", "fd00::7", "fd00::8", "localhost", "127.0.0.1"} {
		require.NoError(t, certificate.Leaf.VerifyHostname(host))
	}
	require.ElementsMatch(t, []string{"localhost", "kv.example.org", "kv2.example.org"}, certificate.Leaf.DNSNames)
}

// TestRefusedHandshakeHasOneReason: gRPC closes the connection after a failed handshake. The second Close is no error.
func TestRefusedHandshakeHasOneReason(t *testing.T) {
	address := server(t, Security{File: opened(t, written(t, "prod", year), Node)})
	file := opened(t, written(t, "prod", year), Admin)
	raw, err := net.Dial("tcp", address)
	require.NoError(t, err)
	c := clientCredentials{TransportCredentials: credentials.NewTLS(file.clientTLSConfig(Node)), file: file}
	_, _, err = c.ClientHandshake(t.Context(), address, raw)
	require.ErrorContains(t, err, "another authority")
	require.NotErrorIs(t, err, net.ErrClosed)
}
