package web

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-chi/chi/v5"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/collections"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/view"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
)

// Config has the settings of HTTP. gateway.Config explains them.
type Config struct {
	Address          net.Addr // of the listener
	AdvertiseAddress string
	AllowedHosts     []string
	AllowedOrigins   []string
	TrustedProxies   []string

	Control       Control
	Secure        bool
	ClusterName   string
	JoinAddresses func() []string
	Program       string
	Identity      func() *api.Identity
	Debug, Dev    http.Handler

	MaxEventStreams int
	MaxWatchers     int
	MaxWatchBytes   int64
	MaxHeaderBytes  int
	HeaderTimeout   time.Duration
	IdleTimeout     time.Duration
}

// DefaultConfig returns a Config with every limit set.
func DefaultConfig() Config {
	return Config{
		MaxEventStreams: 256,
		MaxWatchers:     defaultMaxWatchers,
		MaxWatchBytes:   defaultMaxWatchBytes,
		MaxHeaderBytes:  32 << 10,
		HeaderTimeout:   10 * time.Second,
		IdleTimeout:     2 * time.Minute,
	}
}

// Server is the door for HTTP. It implements core.Door and http.Handler.
type Server struct {
	core        *core.Core
	keys        collections.Store // the client, as users see its keys
	config      Config
	exchanges   *exchange.Pool
	mux         *chi.Mux
	connections *httpconn.Server
	hosts       *hostCheck
	origins     *originCheck
	proxies     proxies

	// The optional interfaces of Config.Control; nil: it lacks that one.
	tokens      Tokens
	levels      Levels
	defaultTTLs DefaultTTLs

	backupCalls atomic.Int64 // in progress
	pages       pageBytes

	eventStreams atomic.Int64  // at most config.MaxEventStreams
	keepAlive    time.Duration // between two comments in an event stream
	feed         view.ClusterFeed
	history      view.History
	watchers     watchers

	ring     ringCache
	counting sync.Mutex // held by an audit of copies: only one may run
}

// New builds the door. It starts nothing.
func New(c *core.Core, config Config) (*Server, error) {
	srv := &Server{core: c, keys: collections.New(c), config: config, keepAlive: eventsKeepAlive}
	srv.tokens, _ = config.Control.(Tokens)
	srv.levels, _ = config.Control.(Levels)
	srv.defaultTTLs, _ = config.Control.(DefaultTTLs)
	srv.feed = view.ClusterFeed{Client: c.Client, Coordinators: config.Control, Log: c.Log, Describe: srv.describe}
	srv.watchers.places = newSendPlaces(config.MaxWatchBytes)
	srv.hosts = newHostCheck(config.AllowedHosts, config.AdvertiseAddress, config.Address)
	var err error
	if srv.origins, err = newOriginCheck(config.AllowedOrigins); err != nil {
		return nil, err
	}
	if srv.proxies, err = parseProxies(config.TrustedProxies); err != nil {
		return nil, err
	}
	if srv.exchanges, err = exchange.NewPool(c, srv.observe); err != nil {
		return nil, err
	}
	if err := c.Registry.Register(watchCollector{srv}); err != nil {
		return nil, fmt.Errorf("gateway: cannot register metrics: %w", err)
	}
	srv.mux = srv.routes()
	srv.connections = httpconn.New(c, srv, srv.forConnections())
	return srv, nil
}

func (srv *Server) forConnections() httpconn.Config {
	c, limits := &srv.config, &srv.core.Limits
	return httpconn.Config{
		MaxHeaderBytes: c.MaxHeaderBytes, HeaderTimeout: c.HeaderTimeout, IdleTimeout: c.IdleTimeout,
		// WriteTimeout runs from the end of the request's header to the end of the answer. It covers the body, the
		// cluster, and a client that reads the largest value at the minimum rate.
		WriteTimeout: limits.MaxTimeout + 2*(limits.BodyGrace+exchange.BodyTime(limits.MaxValueBytes, limits.BodyBytesPerSec)),

		KeyPrefix: keyPrefix, Sender: srv.proxies.sender, Client: srv.clientInLobby, Observe: srv.observeRefusal,
		AppendID: srv.exchanges.AppendNewID, Count: srv.exchanges.CountRefusal,
	}
}

// Serve implements core.Door. It also records the dashboard's history, so a Server takes only one listener.
func (srv *Server) Serve(l net.Listener) error {
	var recording sync.WaitGroup
	defer recording.Wait()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	if srv.config.Control != nil {
		recording.Go(func() { srv.history.Record(ctx, srv.config.Control, srv.core.Log) })
	}
	return srv.connections.Serve(l)
}

// Shutdown implements core.Door. Watchers send their position before they end.
func (srv *Server) Shutdown(ctx context.Context) error {
	srv.watchers.stop()
	defer srv.watchers.close(ctx)
	return srv.connections.Shutdown(ctx)
}
