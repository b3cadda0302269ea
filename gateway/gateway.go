package gateway

import (
	"context"
	"net"
	"net/http"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis"
	"github.com/kringdb/kring/gateway/internal/web"
)

// Gateway serves a cluster over HTTP, and optionally over Redis's protocol. New creates it, and Run serves.
type Gateway struct {
	core  *core.Core
	web   *web.Server
	ports []core.Port
}

// New checks config and builds a gateway. It starts nothing and does not yet accept connections.
func New(config Config) (*Gateway, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	if config.AdvertiseAddress == "" {
		config.AdvertiseAddress = config.Listener.Addr().String()
	}
	shared, err := core.New(config.coreConfig())
	if err != nil {
		return nil, err
	}
	rest, err := web.New(shared, config.webConfig())
	if err != nil {
		return nil, err
	}
	g := &Gateway{core: shared, web: rest, ports: []core.Port{{Frontend: rest, Listener: config.Listener}}}
	if config.RedisListener == nil && config.RedisTLSListener == nil {
		return g, nil
	}
	frontend := redis.New(shared, redis.Config{AllowFlush: config.RedisAllowFlush, KeyOrder: config.RedisKeyOrder})
	for _, l := range []net.Listener{config.RedisListener, config.RedisTLSListener} {
		if l != nil {
			g.ports = append(g.ports, core.Port{Frontend: frontend, Listener: l})
		}
	}
	return g, nil
}

// Handler returns the gateway's routes without its listener, for tests and for other servers. Nothing in front of it
// may clean or redirect paths, as http.ServeMux does.
func (g *Gateway) Handler() http.Handler { return g }

// ServeHTTP serves every request.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) { g.web.ServeHTTP(w, r) }

// Run serves until ctx ends, and for Config.ShutdownDelay after that. Then it stops accepting connections, and waits at most
// Config.StopTimeout for requests in flight. It closes the remaining connections and returns nil. If a listener fails,
// Run returns an error early.
func (g *Gateway) Run(ctx context.Context) error { return g.core.Run(ctx, g.ports...) }
