package gateway

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web"
	"github.com/kringdb/kring/gateway/internal/web/admin"
	"github.com/kringdb/kring/ring/concern"
)

const valueBytesCeiling = 16 << 20 // upper limit of Config.MaxValueBytes

// Config says what a gateway serves, and sets its limits. Start with DefaultConfig, and set ID and Listener.
type Config struct {
	ID       string       // the gateway's name for operators, such as "g1"
	Listener net.Listener // serves HTTP, with or without TLS; already bound. Run closes it
	// AdvertiseAddress is the "IP:PORT" at which others reach the listener. Empty: the listener's own address.
	AdvertiseAddress string
	Heartbeat        core.Heartbeat // nil: the gateway sends none
	HeartbeatEvery   time.Duration
	// Concerns adds to what the heartbeats report about this gateway, such as certificates that expire. nil: nothing.
	Concerns  concern.Source
	AskAccess core.AskAccess // nil: the gateway learns the tokens only from the leading coordinator
	Control   admin.Control  // nil: the gateway refuses operations and events
	// FetchCluster works before Open has found the cluster, so that operators can watch it form.
	// nil: the gateway asks its client.
	FetchCluster core.FetchCluster
	Secure       bool // the gateway has an identity, and its connections to other members are encrypted
	// ClusterName, JoinAddresses and Program are for the command that adds a node. They are the cluster's gossip name,
	// gossip addresses of coordinators, and the path of the kring binary. GET /v1/cluster shows them, but Program only
	// if Listener is on loopback. All are optional.
	ClusterName   string
	JoinAddresses func() []string
	Program       string
	Identity      func() *api.Identity // nil: the gateway has none

	// RedisListener and RedisTLSListener serve Redis's protocol. They are already bound, and the second already speaks
	// TLS. Run closes them. Their clients share the limits below with those of Listener. nil: there is no such port.
	RedisListener    net.Listener
	RedisTLSListener net.Listener
	RedisAllowFlush  bool // allows FLUSHALL, and FLUSHDB in database 0, which also holds the keys of REST
	RedisKeyOrder    bool // a connection's commands keep their order only for each key; false: all keep it

	// Debug serves GET requests of administrators below /debug/. In a secure cluster, gRPC calls with the context of a
	// request carry its token. nil: there are no such paths.
	Debug http.Handler
	// Dev serves the requests below /v1/dev, with which the dashboard of `kring dev` starts and kills members. Only
	// administrators may change something. nil: there are no such paths.
	Dev http.Handler

	MaxValueBytes   int64         // size of the body of a PUT; at most 16 MiB
	DefaultTimeout  time.Duration // applies to a request that sets none; 0: client.Config.Timeout, which is cheaper
	MaxTimeout      time.Duration // longer values of Request-Timeout and timeout= are reduced to this
	MaxInFlight     int           // requests under /v1 and Redis commands at a time; more wait
	MaxBodyBytes    int64         // size of all bodies in memory together, besides one large body; more wait
	MaxAnswerBytes  int64         // size of one answer; all answers together get twice as much, and more wait
	MaxConnections  int           // connections served at a time, at all listeners together; more wait
	MaxEventStreams int           // event streams at a time; more return 503
	MaxWatchers     int           // watchers of keys at a time, besides MaxConnections; more return 503. 0: the default
	// Memory for watchers, and for the keys that Redis clients wait for or subscribe to; more are refused. 0: the
	// default.
	MaxWatchStateBytes int64
	// Bytes that wait for watchers, also in their sockets; above it, slow ones are disconnected. 0: the default.
	MaxWatchBytes   int64
	MaxHeaderBytes  int           // size of the request line and header; a fully escaped key of 4 KiB takes 12 KiB
	HeaderTimeout   time.Duration // time for the client to send the request line and header
	IdleTimeout     time.Duration // time between two requests on a connection
	BodyGrace       time.Duration // a body may take this long, plus its size at BodyBytesPerSec; slower ones return 408
	BodyBytesPerSec int64         // minimum rate for bodies, and for clients that read answers
	// ShutdownDelay is how long Run continues to serve after its context has ended, so that load balancers notice. Meanwhile
	// /readyz returns 503, and every answer ends its connection. 0: Run stops at once.
	ShutdownDelay time.Duration
	StopTimeout   time.Duration // how long Run waits for requests in flight after that

	// AllowedHosts are the names that a Host header may have: "kv.example.org" with any port, or "kv.example.org:8080".
	// "*" allows every name. IP addresses, localhost and the name in AdvertiseAddress are always allowed. The check stops
	// DNS rebinding, in which a hostile page reaches the gateway under a name of its own.
	AllowedHosts []string
	// AllowedOrigins are the origins whose pages may use the gateway from a browser (CORS), such as
	// "https://app.example.org". "*" allows every page to use the routes of keys. Tokens apply as usual.
	AllowedOrigins []string
	// TrustedProxies are the addresses of proxies, such as "10.0.0.7" or "10.0.0.0/8". Behind them, X-Forwarded-For says which
	// host has sent a request. The gateway ignores that header from any other address.
	TrustedProxies []string
	// AuditWrites has the prefixes below which the gateway logs each write of a client.
	AuditWrites []string
	// NoteBusy is client.Client.NoteBusy. Set it if the nodes know the client as a gateway's, by its certificate or by
	// guard.AsGateway. Nodes do not count the keys of such a client.
	NoteBusy core.NoteBusy
	// MaxWaitingConnections is how many connections may wait besides MaxConnections. Above it, those of the client with
	// the most get 503. 0: the default.
	MaxWaitingConnections int

	Version  string // version of the binary, shown at /
	Logger   *slog.Logger
	Registry *prometheus.Registry // nil: the gateway creates one
}

// DefaultConfig returns a Config with every limit set.
func DefaultConfig() Config {
	shared, rest := core.DefaultConfig(), web.DefaultConfig()
	return Config{
		Version:         shared.Version,
		HeartbeatEvery:  shared.HeartbeatInterval,
		MaxValueBytes:   shared.MaxValueBytes,
		MaxTimeout:      shared.MaxTimeout,
		MaxInFlight:     shared.MaxInFlight,
		MaxBodyBytes:    shared.MaxBodyBytes,
		MaxAnswerBytes:  shared.MaxAnswerBytes,
		MaxConnections:  shared.MaxConnections,
		BodyGrace:       shared.BodyGrace,
		BodyBytesPerSec: shared.BodyBytesPerSec,
		StopTimeout:     shared.StopTimeout,
		MaxEventStreams: rest.MaxEventStreams,
		MaxWatchers:     rest.MaxWatchers,
		MaxWatchBytes:   rest.MaxWatchBytes,
		MaxHeaderBytes:  rest.MaxHeaderBytes,
		HeaderTimeout:   rest.HeaderTimeout,
		IdleTimeout:     rest.IdleTimeout,

		MaxWaitingConnections: shared.MaxWaitingConnections,
		MaxWatchStateBytes:    shared.MaxWatchStateBytes,
	}
}

// Validate reports every invalid field, and says what to set instead.
func (c *Config) Validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf("gateway: "+format, args...))
		}
	}
	check(c.ID != "", "ID is empty: give the gateway a name, such as g1")
	check(c.Listener != nil, "Listener is nil: bind one first")
	check(c.MaxValueBytes > 0 && c.MaxValueBytes <= valueBytesCeiling,
		"MaxValueBytes is %d: set 1 to %d", c.MaxValueBytes, valueBytesCeiling)
	check(c.DefaultTimeout >= 0 && c.DefaultTimeout <= c.MaxTimeout,
		"DefaultTimeout is %v: set 0 to MaxTimeout (%v)", c.DefaultTimeout, c.MaxTimeout)
	check(c.MaxTimeout > 0, "MaxTimeout is %v: set a minute", c.MaxTimeout)
	check(c.MaxInFlight > 0, "MaxInFlight is %d: set at least 1", c.MaxInFlight)
	check(c.MaxBodyBytes >= c.MaxValueBytes,
		"MaxBodyBytes is %d: set at least MaxValueBytes (%d)", c.MaxBodyBytes, c.MaxValueBytes)
	check(c.MaxAnswerBytes > 0, "MaxAnswerBytes is %d: set 256 MiB (%d)", c.MaxAnswerBytes, 256<<20)
	check(c.MaxConnections > 0, "MaxConnections is %d: set at least 1", c.MaxConnections)
	check(c.MaxWaitingConnections >= 0, "MaxWaitingConnections is %d: set at least 1", c.MaxWaitingConnections)
	check(c.MaxEventStreams > 0, "MaxEventStreams is %d: set at least 1", c.MaxEventStreams)
	check(c.MaxWatchers >= 0, "MaxWatchers is %d: set at least 1", c.MaxWatchers)
	check(c.MaxWatchBytes >= 0, "MaxWatchBytes is %d: set 128 MiB (%d)", c.MaxWatchBytes, web.DefaultConfig().MaxWatchBytes)
	check(c.MaxWatchStateBytes >= 0, "MaxWatchStateBytes is %d: set the memory of the gateway", c.MaxWatchStateBytes)
	check(c.MaxHeaderBytes >= 16<<10, "MaxHeaderBytes is %d: set at least %d, or long keys do not fit", c.MaxHeaderBytes, 16<<10)
	check(c.HeaderTimeout > 0, "HeaderTimeout is %v: set some seconds", c.HeaderTimeout)
	check(c.IdleTimeout > 0, "IdleTimeout is %v: set some minutes", c.IdleTimeout)
	check(c.BodyGrace > 0, "BodyGrace is %v: set some seconds", c.BodyGrace)
	check(c.BodyBytesPerSec > 0, "BodyBytesPerSec is %d: set 65536", c.BodyBytesPerSec)
	check(c.ShutdownDelay >= 0, "ShutdownDelay is %v: set 0 or more", c.ShutdownDelay)
	check(c.StopTimeout >= 0, "StopTimeout is %v: set 0 or more", c.StopTimeout)
	check(c.Heartbeat == nil || c.HeartbeatEvery > 0, "HeartbeatEvery is %v: set 200ms", c.HeartbeatEvery)
	return errors.Join(errs...)
}

func (c *Config) coreConfig() core.Config {
	return core.Config{
		ID: c.ID, AdvertiseAddress: c.AdvertiseAddress, Version: c.Version, Secure: c.Secure,
		Heartbeat: c.Heartbeat, HeartbeatInterval: c.HeartbeatEvery, Concerns: c.Concerns, FetchAccess: c.AskAccess,
		AuditWrites: c.AuditWrites, ReportRates: c.NoteBusy, FetchCluster: c.FetchCluster,
		Logger: c.Logger, Registry: c.Registry,
		Limits: core.Limits{
			MaxValueBytes: c.MaxValueBytes, MaxBodyBytes: c.MaxBodyBytes, MaxAnswerBytes: c.MaxAnswerBytes,
			MaxInFlight: c.MaxInFlight, MaxConnections: c.MaxConnections, MaxWaitingConnections: c.MaxWaitingConnections,
			DefaultTimeout: c.DefaultTimeout, MaxTimeout: c.MaxTimeout,
			BodyGrace: c.BodyGrace, BodyBytesPerSec: c.BodyBytesPerSec,
			ShutdownDelay: c.ShutdownDelay, StopTimeout: c.StopTimeout, MaxWatchStateBytes: c.MaxWatchStateBytes,
		},
	}
}

func (c *Config) webConfig() web.Config {
	return web.Config{
		Address: c.Listener.Addr(), AdvertiseAddress: c.AdvertiseAddress,
		AllowedHosts: c.AllowedHosts, AllowedOrigins: c.AllowedOrigins, TrustedProxies: c.TrustedProxies,
		Config: admin.Config{
			Control: c.Control, Secure: c.Secure, Debug: c.Debug, Dev: c.Dev,
			ClusterName: c.ClusterName, JoinAddresses: c.JoinAddresses, Program: c.Program, Identity: c.Identity,
			MaxEventStreams: c.MaxEventStreams, KeepAlive: admin.DefaultConfig().KeepAlive,
		},
		MaxWatchers: c.MaxWatchers, MaxWatchBytes: c.MaxWatchBytes,
		MaxHeaderBytes: c.MaxHeaderBytes, HeaderTimeout: c.HeaderTimeout, IdleTimeout: c.IdleTimeout,
	}
}
