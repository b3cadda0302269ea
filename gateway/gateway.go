package gateway

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/kringdb/kring/ring/access"
)

// Gateway serves a cluster over HTTP. New creates it, and Run serves.
type Gateway struct {
	config   Config
	log      *slog.Logger
	registry *prometheus.Registry
	metrics  *metrics
	mux      *chi.Mux
	hosts    *hostCheck
	origins  *originCheck
	idPrefix string // of the request IDs that the gateway creates

	numbers     atomic.Uint64 // number of the last request
	inFlight    atomic.Int64  // requests under /v1, at most config.MaxInFlight
	backupCalls atomic.Int64  // in progress
	bodyBytes   atomic.Int64  // held for PUT bodies, at most config.MaxBodyBytes
	pages       pageBytes
	answerBytes atomic.Int64  // of values being sent, at most config.MaxAnswerBytes; small ones are not counted
	stopping    atomic.Bool   // Run's context has ended
	ending      chan struct{} // closed after Config.ShutdownDelay: streams end

	eventStreams atomic.Int64  // at most config.MaxEventStreams
	keepAlive    time.Duration // between two comments in an event stream
	watched      watchSource
	history      history
	watchers     watchers

	ring      ringCache
	counting  sync.Mutex // held by an audit of copies: only one may run
	latencies *latencies

	access   atomic.Pointer[access.List] // nil: not known yet
	learned  chan struct{}               // closed when access is known
	started  time.Time
	refusals rate.Sometimes // limits how many refused requests are logged
}

// New checks config and builds a gateway. It starts nothing and does not yet accept connections.
func New(config Config) (*Gateway, error) {
	if err := config.Validate(); err != nil {
		return nil, err
	}
	g := &Gateway{
		config: config, log: config.Logger, registry: config.Registry,
		ending: make(chan struct{}), learned: make(chan struct{}), started: time.Now(), keepAlive: eventsKeepAlive, refusals: rate.Sometimes{Interval: time.Second},
	}
	g.watched.gateway = g
	g.watchers.places = newSendPlaces(config.MaxWatchBytes)
	if g.log == nil {
		g.log = slog.Default()
	}
	g.log = g.log.With("gateway", config.ID)
	if g.registry == nil {
		g.registry = prometheus.NewRegistry()
	}
	if g.config.AdvertiseAddress == "" {
		g.config.AdvertiseAddress = config.Listener.Addr().String()
	}
	var random [6]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, fmt.Errorf("gateway: cannot draw random bytes: %w", err)
	}
	g.idPrefix = hex.EncodeToString(random[:]) + "-"
	g.latencies = newLatencies(time.Now())
	g.hosts = newHostCheck(config.AllowedHosts, g.config.AdvertiseAddress, config.Listener.Addr())
	var err error
	if g.origins, err = newOriginCheck(config.AllowedOrigins); err != nil {
		return nil, err
	}
	if g.metrics, err = newMetrics(g); err != nil {
		return nil, fmt.Errorf("gateway: cannot register metrics: %w", err)
	}
	g.mux = g.routes()
	return g, nil
}

// Handler returns the gateway's routes without its listener, for tests and for other servers. Nothing in front of it
// may clean or redirect paths, as http.ServeMux does.
func (g *Gateway) Handler() http.Handler { return g }

// Run serves until ctx ends, and for Config.ShutdownDelay after that. Then it stops accepting connections, and waits at most
// Config.StopTimeout for requests in flight. It closes the remaining connections and returns nil. If the listener fails,
// Run returns an error early.
func (g *Gateway) Run(ctx context.Context) error {
	accepting := newListener(g.config.Listener, g.config.MaxConnections)
	accepting.maxHeader = g.config.MaxHeaderBytes
	server := g.newServer(accepting)
	served := make(chan error, 1)
	go func() { served <- server.Serve(accepting) }()

	beating, stopBeating := context.WithCancel(context.WithoutCancel(ctx))
	var beats sync.WaitGroup
	if g.config.Heartbeat != nil {
		beats.Go(func() { g.beat(beating) })
	}
	if g.config.Control != nil {
		beats.Go(func() { g.remember(beating) })
	}
	defer beats.Wait()
	defer stopBeating()
	defer g.watchers.close(g.config.StopTimeout)

	select {
	case err := <-served:
		return fmt.Errorf("gateway: cannot accept connections: %w", errors.Join(err, server.Close()))
	case <-ctx.Done():
	}
	g.stopping.Store(true)
	drained := time.NewTimer(g.config.ShutdownDelay)
	defer drained.Stop()
	select {
	case err := <-served:
		return fmt.Errorf("gateway: cannot accept connections: %w", errors.Join(err, server.Close()))
	case <-drained.C:
	}
	stopBeating()
	close(g.ending)
	g.watchers.stop()
	// ctx has ended, so requests in flight get a new time limit.
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), g.config.StopTimeout)
	defer cancel()
	accepting.endSilent(silentGrace)
	defer time.AfterFunc(silentGrace, func() { accepting.endSilent(0) }).Stop()
	if err := server.Shutdown(grace); err != nil {
		g.log.Warn("requests still in flight were cut", "in_flight", g.inFlight.Load())
		if err := server.Close(); err != nil {
			g.log.Warn("closing connections", "error", err)
		}
	}
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		return fmt.Errorf("gateway: serving ended with: %w", err)
	}
	return nil
}
