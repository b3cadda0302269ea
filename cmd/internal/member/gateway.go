package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/gateway"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/codec"
	"github.com/kringdb/kring/proto/guard"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// HTTP configures a gateway, as a member of its own or as a part of a node.
type HTTP struct {
	Listen         string      // "IP:PORT"; empty: only ListenTLS
	Advertise      string      // empty: Listen
	AllowedHosts   []string    // see gateway.Config
	AllowedOrigins []string    // likewise
	TrustedProxies []string    // likewise
	MaxValueBytes  int64       // 0: the default
	Version        string      // version of this program
	Zone           string      // see client.Config
	localNode      ring.NodeID // likewise; the node of this process

	ListenTLS    string   // "IP:PORT" for HTTPS; empty: none
	Certificate  string   // PEM file with a certificate and its key, for ListenTLS; empty: the gateway issues its own
	Key          string   // PEM file with the key of Certificate; empty: Certificate has it
	IssueFor     []string // host names for which the gateway issues its own certificate although Certificate is set
	InsecureHTTP bool     // Listen and Redis.Listen may be reachable from other machines although the member has an identity

	Redis Redis

	ShutdownDelay time.Duration // see gateway.Config
	DevSocket     string        // the socket of the kring dev that starts this gateway; empty: none does
}

// GatewayConfig configures a gateway that is a member of its own.
type GatewayConfig struct {
	CommonConfig
	HTTP    HTTP
	Metrics string // a further address for metrics, as other members have it; empty: none
}

// NewGateway opens a gateway. Its HTTP server answers from the start of Run. Until the cluster has formed, it rejects
// requests for keys with the reason.
func NewGateway(c GatewayConfig) (_ *Member, err error) {
	m := newMember(&c.CommonConfig)
	defer m.closeOnError(&err)
	if err := m.joinGossip(&c.CommonConfig, gossip.RoleGateway, gossip.Config{}); err != nil {
		return nil, err
	}
	m.serveGossip()
	registry := newRegistry(&c.CommonConfig)
	if m.ready, err = m.serveHTTP(&c.CommonConfig, c.HTTP, registry, m.gossip.Seeds); err != nil {
		return nil, err
	}
	// This endpoint stops first, so it does not report a gateway as ready during the shutdown delay.
	if err := m.serveAdmin(c.Metrics, &c.CommonConfig, registry); err != nil {
		return nil, err
	}
	return m, nil
}

// serveHTTP adds the services of a gateway: first the client, so that it stops last, then the server.
func (m *Member) serveHTTP(
	c *CommonConfig, h HTTP, registry *prometheus.Registry, seeds func() []string,
) (ready func() bool, err error) {
	l, advertised, err := m.listenHTTP(c, &h)
	if err != nil {
		return nil, err
	}
	if h.Listen != "" {
		m.httpAddr = l.Addr().String()
	}
	m.shutdownDelay = h.ShutdownDelay
	coordinators, err := client.NewCoordinators(client.CoordinatorsConfig{
		Seeds: seeds, DialOptions: c.Security.DialOptions(identity.Coordinator, identity.Node), Logger: c.Logger,
	})
	if err != nil {
		return nil, err
	}
	m.onClose(coordinators.Close)
	b := &backend{coordinators: coordinators, gossip: m.gossip, work: gatewayWork{meter: new(resources.CoreSetMeter)}}
	config := gatewayConfig(c, h, l, advertised)
	if config.RedisListener, err = m.listenRedis(c, &h); err != nil {
		return nil, err
	}
	if config.RedisTLSListener, err = m.listenRedisTLS(c, &h); err != nil {
		return nil, err
	}
	config.Registry, config.Heartbeat = registry, b.heartbeat
	config.Control, config.FetchCluster = coordinators, coordinators.GetCluster
	config.AskAccess, config.NoteBusy, config.AuditWrites = newAccessFetcher(c.Security.DialOptions(identity.Node)), b.reportBusy, c.AuditWrites
	config.Secure = c.Security.File != nil && !c.Security.SendPlain
	if file := c.Security.File; file != nil {
		config.Identity = func() *api.Identity {
			return &api.Identity{Expires: file.Current().Expires(), Node: file.SiblingPath(identity.Node)}
		}
	}
	config.Concerns = m.gatewayConcerns(c, b)
	if m.webCerts != nil {
		registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "kring_https_certificate_expiry_timestamp_seconds", Help: "Unix time at which the certificate for HTTPS expires.",
		}, func() float64 { return float64(m.webCerts.Expires().Unix()) }))
	}
	config.JoinAddresses = func() []string { return m.coordinatorGossipAddrs(c.Join) }
	config.Debug = m.debugHandler(c, registry, b.Table)
	g, err := gateway.New(config)
	if err != nil {
		return nil, err
	}
	m.addService("client", func(ctx context.Context) error {
		opened := client.Config{
			Seeds: seeds, DialOptions: c.Security.DialOptions(identity.Coordinator, identity.Node), Logger: c.Logger, Zone: h.Zone, Beside: h.localNode,
		}
		opened.DialOptions = append(opened.DialOptions, guard.AsGateway())
		sizeClient(&opened, &config)
		return b.run(ctx, g, opened)
	})
	m.addService("gateway", g.Run)
	return g.IsOpen, nil
}

// newAccessFetcher returns a function that asks one node for the list of tokens. Each call opens a connection of its own,
// because gateways ask only when they start while no coordinator leads.
func newAccessFetcher(
	security []grpc.DialOption,
) func(context.Context, string, *kringv1.GetAccessRequest) (*kringv1.GetAccessResponse, error) {
	return func(ctx context.Context, address string, req *kringv1.GetAccessRequest) (_ *kringv1.GetAccessResponse, err error) {
		conn, err := grpc.NewClient("passthrough:///"+address, append(codec.DialOptions(), security...)...)
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, conn.Close()) }()
		return kringv1.NewRecordsServiceClient(conn).GetAccess(ctx, req)
	}
}

// coordinatorGossipAddrs returns the gossip addresses of the live coordinators, which a new member needs to join. If none is
// alive, it returns joined, the addresses at which this member joined.
func (m *Member) coordinatorGossipAddrs(joined []string) []string {
	var addresses []string
	for _, other := range m.gossip.Members() {
		if other.Role == gossip.RoleCoordinator && other.Alive && !other.Leaving {
			addresses = append(addresses, other.Address)
		}
	}
	if len(addresses) == 0 {
		return joined
	}
	return addresses
}

func gatewayConfig(c *CommonConfig, h HTTP, l net.Listener, advertised string) gateway.Config {
	config := gateway.DefaultConfig()
	config.ID, config.Listener, config.AdvertiseAddress, config.Logger = c.ID, l, advertised, c.Logger
	config.AllowedHosts, config.Version, config.ClusterName = h.AllowedHosts, h.Version, c.ClusterName
	config.ShutdownDelay, config.AllowedOrigins, config.TrustedProxies = h.ShutdownDelay, h.AllowedOrigins, h.TrustedProxies
	config.RedisAllowFlush, config.RedisKeyOrder = h.Redis.AllowFlush, h.Redis.KeyOrder
	if program, err := os.Executable(); err == nil { // without it, operators complete the command themselves
		config.Program = program
	}
	if h.MaxValueBytes > 0 {
		config.MaxValueBytes = h.MaxValueBytes
	}
	if h.DevSocket != "" {
		config.Dev = devProxy(h.DevSocket)
	}
	sizeGateway(&config, c.MemoryBytes)
	warnOfLittleMemory(&config, c.MemoryBytes)
	limitSockets(&config, resources.MaxOpenFiles())
	return config
}

// backend has the connections of a gateway to its cluster.
type backend struct {
	coordinators     *client.Coordinators
	gossip           *gossip.Gossip
	client           atomic.Pointer[client.Client] // nil until it is open
	announcedVersion atomic.Uint64                 // the version of the partition map in the last answer to a heartbeat
	work             gatewayWork
}

// heartbeat sends one. If the cached ring lacks the version of the last answer, its own connections carry the heartbeat. It then learns
// that version, and leaves a coordinator that has fallen silent.
func (b *backend) heartbeat(ctx context.Context, req *kringv1.HeartbeatRequest) (*kringv1.HeartbeatResponse, error) {
	through := b.coordinators
	if c := b.client.Load(); c != nil {
		req.Delays = b.work.report(c.Stats, time.Now())
		if req.GetTableVersion() < b.announcedVersion.Load() {
			through = c.Coordinators()
		}
	}
	resp, err := through.Heartbeat(ctx, req)
	b.announcedVersion.Store(resp.GetTableVersion())
	return resp, err
}

// reportBusy is called only once there is a partition map, so the client is open.
func (b *backend) reportBusy(ctx context.Context, req *kringv1.NoteBusyRequest) error {
	return b.client.Load().NoteBusy(ctx, req)
}

// Table returns the newest partition map, or nil before the first one.
func (b *backend) Table() *ring.Table {
	if c := b.client.Load(); c != nil {
		return c.Table()
	}
	return nil
}

// pinCluster makes the gateway accept only members of this cluster.
func (b *backend) pinCluster(clusterID string) error {
	b.coordinators.SetCluster(clusterID)
	return b.gossip.SetCluster(clusterID)
}

// run opens the client and keeps it open until ctx ends.
func (b *backend) run(ctx context.Context, g *gateway.Gateway, config client.Config) error {
	var opened *client.Client
	err := g.Open(ctx, func(attempt context.Context) (*client.Client, error) {
		config.ClusterID = b.gossip.ClusterID() // a node has one before its gateway opens
		c, err := client.Open(attempt, config)
		if err != nil {
			return nil, err
		}
		if err := b.pinCluster(c.Table().Settings.ClusterID); err != nil {
			return nil, errors.Join(err, c.Close())
		}
		opened = c
		b.client.Store(c)
		return c, nil
	})
	if ctx.Err() != nil && opened == nil {
		return nil // stopped before the cluster was found
	}
	if err != nil {
		return fmt.Errorf("open the cluster: %w", err)
	}
	<-ctx.Done()
	return opened.Close()
}
