package web

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/go-chi/chi/v5"

	"github.com/kringdb/kring/gateway/internal/collections"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/admin"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/admission"
)

// Config has the settings of HTTP. gateway.Config explains them.
type Config struct {
	Address          net.Addr // the listener's address
	AdvertiseAddress string
	AllowedHosts     []string
	AllowedOrigins   []string
	TrustedProxies   []string

	admin.Config

	MaxWatchers    int
	MaxWatchBytes  int64
	MaxHeaderBytes int
	HeaderTimeout  time.Duration
	IdleTimeout    time.Duration
}

// DefaultConfig returns a Config with every limit set.
func DefaultConfig() Config {
	return Config{
		Config:         admin.DefaultConfig(),
		MaxWatchers:    defaultMaxWatchers,
		MaxWatchBytes:  defaultMaxWatchBytes,
		MaxHeaderBytes: 32 << 10,
		HeaderTimeout:  10 * time.Second,
		IdleTimeout:    2 * time.Minute,
	}
}

// Server is the frontend for HTTP. It implements core.Frontend and http.Handler.
type Server struct {
	core       *core.Core
	store      collections.Store // the client, as users see its keys
	config     Config
	exchanges  *exchange.Pool
	mux        *chi.Mux
	httpServer *httpconn.Server
	hosts      *hostCheck
	origins    *originCheck
	proxies    trustedProxies
	admin      *admin.Admin
	watchers   watcherSet
}

// New builds the frontend. It starts nothing.
func New(c *core.Core, config Config) (*Server, error) {
	srv := &Server{core: c, store: collections.New(c), config: config, mux: chi.NewRouter()}
	srv.watchers.watcherSlots = core.NewBudget(admission.NewSlotBudget(int64(cmp.Or(config.MaxWatchers, defaultMaxWatchers))),
		"watchers: use another gateway, or give it more memory and open files")
	srv.watchers.longPollSlots = core.NewBudget(admission.NewSlotBudget(int64(min(c.Limits.MaxInFlight, c.Limits.MaxConnections)/2)),
		"requests with wait=: use /v1/watch")
	srv.watchers.memory = c.WatchMemory
	srv.watchers.sendSlots = newSendSlots(config.MaxWatchBytes)
	srv.hosts = newHostCheck(config.AllowedHosts, config.AdvertiseAddress, config.Address)
	var err error
	if srv.origins, err = newOriginCheck(config.AllowedOrigins); err != nil {
		return nil, err
	}
	if srv.proxies, err = parseProxies(config.TrustedProxies); err != nil {
		return nil, err
	}
	if srv.exchanges, err = exchange.NewPool(c, srv.observeTraffic); err != nil {
		return nil, err
	}
	if err := c.Registry.Register(watchCollector{srv}); err != nil {
		return nil, fmt.Errorf("gateway: cannot register metrics: %w", err)
	}
	if !srv.hosts.loopback { // only a client on this machine can run the program
		config.Program = ""
	}
	routes := exchange.Routes{Mux: srv.mux}
	srv.addRoutes(routes)
	srv.admin = admin.New(c, config.Config, routes)
	srv.httpServer = httpconn.New(c, srv, srv.connConfig())
	return srv, nil
}

func (srv *Server) connConfig() httpconn.Config {
	c, limits := &srv.config, &srv.core.Limits
	return httpconn.Config{
		MaxHeaderBytes: c.MaxHeaderBytes, HeaderTimeout: c.HeaderTimeout, IdleTimeout: c.IdleTimeout,
		// WriteTimeout runs from the end of the request's header to the end of the answer. It covers the body, the
		// cluster, and a client that reads the largest value at the minimum rate.
		WriteTimeout: limits.MaxTimeout + 2*(limits.BodyGrace+exchange.BodyTime(limits.MaxValueBytes, limits.BodyBytesPerSec)),

		KeyPathPrefix: keyPathPrefix, ClientAddress: srv.proxies.clientAddress, ClientName: srv.pendingClientName, ObserveRefusal: srv.observeRefusal,
		AppendRequestID: srv.exchanges.AppendNewID, CountRefusal: srv.exchanges.CountRefusal,
	}
}

// Serve implements core.Frontend. It also records the dashboard's history, so a Server takes only one listener.
func (srv *Server) Serve(l net.Listener) error {
	var recording sync.WaitGroup
	defer recording.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if srv.config.Control != nil {
		recording.Go(func() { srv.admin.History.Record(ctx, srv.config.Control, srv.core.Log) })
	}
	return srv.httpServer.Serve(l)
}

// Shutdown implements core.Frontend. Watchers send their position before they end.
func (srv *Server) Shutdown(ctx context.Context) error {
	srv.watchers.stop()
	defer srv.watchers.close(ctx)
	return srv.httpServer.Shutdown(ctx)
}
