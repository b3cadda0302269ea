package member

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/service"
)

// TestHTTPWithIdentity checks when a gateway with an identity serves other machines without HTTPS. The address belongs to
// no machine, so an allowed one fails for that reason.
func TestHTTPWithIdentity(t *testing.T) {
	file := gatewayIdentity(t)
	listen := func(security identity.Security, insecureHTTP bool) error {
		c := &CommonConfig{Security: security, Logger: slog.New(slog.DiscardHandler)}
		_, _, err := newMember(c).listenHTTP(c, &HTTP{Listen: "192.0.2.1:0", InsecureHTTP: insecureHTTP})
		require.Error(t, err)
		return err
	}
	refused := listen(identity.Security{File: file}, false)
	require.ErrorIs(t, refused, service.ErrExposed)
	require.ErrorContains(t, refused, "--insecure-http")
	require.NotContains(t, refused.Error(), "--insecure ", "that would end the encryption between members")
	require.NotErrorIs(t, listen(identity.Security{File: file}, true), service.ErrExposed)
	require.NotErrorIs(t, listen(identity.Security{File: file, AcceptPlain: true}, false), service.ErrExposed)
}

func gatewayIdentity(t *testing.T) *identity.File {
	t.Helper()
	authority, err := identity.NewAuthority("prod", time.Hour)
	require.NoError(t, err)
	dir := t.TempDir()
	require.NoError(t, identity.Write(dir, authority.Identities(), authority.ClientCAs()))
	file, err := identity.Open(filepath.Join(dir, "gateway.pem"), identity.Gateway, "", slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	return file
}

// TestOnlyHTTPS: without an address for plain HTTP, the gateway has one listener. Its certificate has the advertised name.
func TestOnlyHTTPS(t *testing.T) {
	c := &CommonConfig{Security: identity.Security{File: gatewayIdentity(t)}, Logger: slog.New(slog.DiscardHandler)}
	m := newMember(c)
	l, advertised, err := m.listenHTTP(c, &HTTP{ListenTLS: "127.0.0.1:0", Advertise: "kv.example.org:443"})
	require.NoError(t, err)
	require.Equal(t, "kv.example.org:443", advertised)
	require.Equal(t, l.Addr().String(), m.HTTPS())
	accepted := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			_, err = conn.Read(make([]byte, 1)) // the handshake, and then the end
			err = errors.Join(err, conn.Close())
		}
		accepted <- err
	}()
	conn, err := tls.Dial("tcp", m.HTTPS(), &tls.Config{InsecureSkipVerify: true}) //nolint:gosec // the certificate is what this test checks
	require.NoError(t, err)
	require.NoError(t, conn.ConnectionState().PeerCertificates[0].VerifyHostname("kv.example.org"))
	require.NoError(t, conn.Close())
	require.ErrorIs(t, <-accepted, io.EOF)
	require.NoError(t, m.Abandon())

	_, _, err = m.listenHTTP(c, &HTTP{})
	require.ErrorContains(t, err, "--https")
}
