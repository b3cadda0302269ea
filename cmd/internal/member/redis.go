package member

import (
	"fmt"
	"net"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/service"
)

// Redis configures the ports of a gateway for Redis's protocol. They follow the rules of HTTP and HTTPS for addresses and
// certificates.
type Redis struct {
	Listen     string // "IP:PORT"; empty: none
	ListenTLS  string // "IP:PORT" for TLS; empty: none
	AllowFlush bool   // see gateway.Config
	KeyOrder   bool   // likewise
}

// Redis returns the address at which the gateway serves Redis's protocol without TLS; empty without that.
func (m *Member) Redis() string { return m.redisAddr }

// RedisTLS returns the address at which the gateway serves Redis's protocol over TLS; empty without that.
func (m *Member) RedisTLS() string { return m.redisTLSAddr }

// listenRedis opens the listener for Redis's protocol without TLS; nil: the gateway has none.
func (m *Member) listenRedis(c *CommonConfig, h *HTTP) (net.Listener, error) {
	if h.Redis.Listen == "" {
		return nil, nil
	}
	plain, err := allowPlain(c, h, h.Redis.Listen, "--redis-tls")
	if err != nil {
		return nil, fmt.Errorf("redis: %w", err)
	}
	l, err := service.Listen(h.Redis.Listen, plain)
	if err != nil {
		return nil, fmt.Errorf("redis: %w", err)
	}
	m.onClose(ignoreClosed(l))
	m.redisAddr = l.Addr().String()
	return l, nil
}

// listenRedisTLS opens the listener for Redis's protocol over TLS; nil: the gateway has none.
func (m *Member) listenRedisTLS(c *CommonConfig, h *HTTP) (net.Listener, error) {
	if h.Redis.ListenTLS == "" {
		return nil, nil
	}
	certificates, err := m.webCertificates(c, h)
	if err != nil {
		return nil, fmt.Errorf("redis-tls: %w", err)
	}
	l, err := service.Listen(h.Redis.ListenTLS, true)
	if err != nil {
		return nil, fmt.Errorf("redis-tls: %w", err)
	}
	m.onClose(ignoreClosed(l))
	m.redisTLSAddr = l.Addr().String()
	return identity.NewListener(l, certificates), nil
}
