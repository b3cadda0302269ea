package member

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/gateway"
)

func TestRedisStaysOnLoopback(t *testing.T) {
	listen := func(security identity.Security) error {
		c := &CommonConfig{Security: security, Logger: slog.New(slog.DiscardHandler)}
		_, err := newMember(c).listenRedis(c, &HTTP{Redis: Redis{Listen: "0.0.0.0:0"}})
		require.ErrorIs(t, err, service.ErrExposed)
		return err
	}
	require.ErrorContains(t, listen(identity.Security{}), "--insecure")
	require.ErrorContains(t, listen(identity.Security{File: gatewayIdentity(t)}), "--redis-tls")
}

func TestRedisTLSNeedsACertificate(t *testing.T) {
	c := &CommonConfig{Logger: slog.New(slog.DiscardHandler)}
	_, err := newMember(c).listenRedisTLS(c, &HTTP{Redis: Redis{ListenTLS: "127.0.0.1:0"}})
	require.ErrorContains(t, err, "--https-cert")
}

// TestRedisOverTLS: the port has the certificate of HTTPS, and does not offer HTTP.
func TestRedisOverTLS(t *testing.T) {
	c := &CommonConfig{ID: "g1", Security: identity.Security{File: gatewayIdentity(t)}, Logger: slog.New(slog.DiscardHandler)}
	m, h := newMember(c), HTTP{ListenTLS: "127.0.0.1:0", Redis: Redis{ListenTLS: "127.0.0.1:0"}}
	l, advertised, err := m.listenHTTP(c, &h)
	require.NoError(t, err)
	config := gatewayConfig(c, h, l, advertised)
	config.RedisTLSListener, err = m.listenRedisTLS(c, &h)
	require.NoError(t, err)
	g, err := gateway.New(config)
	require.NoError(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- g.Run(ctx) }()

	dial := func(address string) *tls.Conn {
		conn, err := tls.Dial("tcp", address, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"http/1.1"}})
		require.NoError(t, err)
		return conn
	}
	web, redis := dial(m.HTTPS()), dial(m.RedisTLS())
	require.Equal(t, "http/1.1", web.ConnectionState().NegotiatedProtocol)
	require.Empty(t, redis.ConnectionState().NegotiatedProtocol)
	require.True(t, web.ConnectionState().PeerCertificates[0].Equal(redis.ConnectionState().PeerCertificates[0]))
	_, err = io.WriteString(redis, "QUIT\r\n")
	require.NoError(t, err)
	line, err := bufio.NewReader(redis).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "+OK\r\n", line)

	require.NoError(t, web.Close())
	require.NoError(t, redis.Close())
	stop()
	require.NoError(t, <-ended)
	require.NoError(t, m.Abandon())
}
