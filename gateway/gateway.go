package gateway

import (
	"context"
	"net"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis"
	"github.com/kringdb/kring/gateway/internal/web"
	"github.com/kringdb/kring/ring/client"
)

// Gateway serves a cluster over HTTP, and optionally over Redis's protocol. New creates it, and Run serves.
type Gateway struct {
	core  *core.Core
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
	g := &Gateway{core: shared, ports: []core.Port{{Frontend: rest, Listener: config.Listener}}}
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

// Open calls open until it returns a client, and then serves keys with it. Until then, the gateway refuses requests for
// keys with the last error of open. If ctx ends first, Open returns its error. Call it once, beside Run, and close the
// client after Run has returned.
func (g *Gateway) Open(ctx context.Context, open func(context.Context) (*client.Client, error)) error {
	return g.core.Client.Open(ctx, func(ctx context.Context) (core.Backend, error) { return open(ctx) })
}

// IsOpen reports whether Open has found the cluster.
func (g *Gateway) IsOpen() bool { return g.core.Client.Table() != nil }

// Run serves until ctx ends, and for Config.ShutdownDelay after that. Then it stops accepting connections, and waits at most
// Config.StopTimeout for requests in flight. It closes the remaining connections and returns nil. If a listener fails,
// Run returns an error early.
func (g *Gateway) Run(ctx context.Context) error { return g.core.Run(ctx, g.ports...) }

// Renewable is implemented by connections that can become outdated, because their certificate has been replaced.
type Renewable = core.Renewable
