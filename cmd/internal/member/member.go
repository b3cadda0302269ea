// Package member assembles a coordinator, a node or a gateway from its parts: sockets, gossip, disk, the component
// itself, and its endpoint for operators. The subcommands and the cluster in one process both use it, so that their
// members are the same.
//
// The functions New… open everything and start only gossip. Run runs the member until its context ends, stops its
// services in order and closes everything. The caller of New… must call Run or Abandon.
package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/resolver"

	"github.com/kringdb/kring/cmd/internal/admin"
	"github.com/kringdb/kring/cmd/internal/diagnosis"
	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/service"
	"github.com/kringdb/kring/coordinator/gossip"
)

// leaveTimeout limits the announcement of a clean stop to the other members.
const leaveTimeout = 400 * time.Millisecond

// gossipAddressesFile is the file in every data directory that keeps the gossip addresses of others; see gossip.Config.
const gossipAddressesFile = "gossip-addresses"

// CommonConfig configures any member. Addresses are "IP:PORT"; port 0 selects a free port. Addresses to advertise and to join
// may contain a host name instead of the IP.
type CommonConfig struct {
	ID                  string
	ClusterName         string        // members with other cluster names are ignored
	Gossip              string        // UDP and TCP
	AdvertiseGossip     string        // empty: Gossip. If that is every interface: service.LocalAddress, as for all listeners
	Join                []string      // gossip addresses of other members
	MemoryBytes         int64         // memory that the member may use; 0: unknown
	AllowRemoteProfiles bool          // other machines may read Go's profiles
	Insecure            bool          // listeners may be reachable from other machines without encryption
	StopWait            time.Duration // nodes and coordinators: how long AwaitSafeToStop waits at most; 0: it returns at once
	AuditWrites         []string      // gateways and nodes: see gateway.Config
	Security            identity.Security
	Process             diagnosis.Process
	Logger              *slog.Logger
}

// mayExposePorts reports whether listeners for other members may be reachable from other machines.
func (c *CommonConfig) mayExposePorts() bool { return c.Insecure || c.Security.File != nil }

// newRegistry returns a registry for the metrics of a member.
func newRegistry(c *CommonConfig) *prometheus.Registry {
	r := admin.NewRegistry()
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kring_member_info", Help: "1, with the ID of this member.", ConstLabels: prometheus.Labels{"id": strings.ToValidUTF8(c.ID, "?")},
	}, func() float64 { return 1 }))
	if file := c.Security.File; file != nil {
		r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "kring_identity_expiry_timestamp_seconds", Help: "Unix time at which the identity of this member expires.",
		}, func() float64 { return float64(file.Current().Expires().Unix()) }))
	}
	return r
}

// Member is a coordinator, a node or a gateway that is ready to run.
type Member struct {
	id       string
	role     gossip.Role
	logger   *slog.Logger
	gossip   *gossip.Gossip
	registry *prometheus.Registry
	webCerts *identity.WebCertificates // nil: the member serves no clients over TLS
	// services in start order
	services      []service.Service
	closers       []func() error // listed in the order of opening
	crashed       chan struct{}  // closed: stop without notice to other members
	ready         func() bool
	localIP       func() (netip.Addr, error) // used for members bound to every interface; see service.LocalAddress
	halt          func()                     // ends the node as a crash would; nil without a node
	stopWait      stopWait
	shutdownDelay time.Duration // the gateway takes this much longer to stop
	// bound addresses, "IP:PORT"; empty if the member has no such listener
	grpcAddr, httpAddr, httpsAddr, redisAddr, redisTLSAddr, metricsAddr string
}

// ID returns the member's id.
func (m *Member) ID() string { return m.id }

// GRPC returns the address of the gRPC listener; empty for a gateway.
func (m *Member) GRPC() string { return m.grpcAddr }

// HTTP returns the address at which the gateway serves plain HTTP; empty without that.
func (m *Member) HTTP() string { return m.httpAddr }

// HTTPS returns the address at which the gateway serves HTTPS; empty without that.
func (m *Member) HTTPS() string { return m.httpsAddr }

// Metrics returns the address of the endpoint for operators; empty without one. A gateway also serves it at HTTP.
func (m *Member) Metrics() string { return m.metricsAddr }

// Gossip returns the address at which other members can join.
func (m *Member) Gossip() string { return m.gossip.Addr() }

// Ready reports whether the member is ready, as /readyz does.
func (m *Member) Ready() bool { return m.ready() }

// Run runs the member until ctx ends, then stops its services in order and returns nil. If a service fails, Run returns
// the first error.
func (m *Member) Run(ctx context.Context) error {
	group := service.Group{Logger: m.logger, Services: m.services, Grace: service.DefaultGrace + m.shutdownDelay}
	return errors.Join(group.Run(ctx), m.close())
}

// Crash makes the member stop like a crashed one, as far as that is possible within a process: gossip is silent at
// once, and the other members get no notice. The caller ends Run's context afterwards.
func (m *Member) Crash() error {
	select {
	case <-m.crashed:
		return nil
	default:
	}
	close(m.crashed)
	if m.halt != nil {
		m.halt()
	}
	return m.gossip.Close()
}

// Abandon closes what New… opened, for a caller that does not call Run.
func (m *Member) Abandon() error { return m.close() }

func (m *Member) close() error {
	var failures []error
	for i := len(m.closers) - 1; i >= 0; i-- {
		failures = append(failures, m.closers[i]())
	}
	m.closers = nil
	return errors.Join(failures...)
}

// onClose registers a function that close calls.
func (m *Member) onClose(f func() error) { m.closers = append(m.closers, f) }

func (m *Member) addService(name string, run func(ctx context.Context) error) {
	m.services = append(m.services, service.Service{Name: name, Run: run})
}

func newMember(c *CommonConfig) *Member {
	return &Member{id: c.ID, logger: c.Logger, stopWait: stopWait{timeout: c.StopWait}, crashed: make(chan struct{}), localIP: sync.OnceValues(func() (netip.Addr, error) {
		return service.LocalAddress(context.Background(), c.Join)
	})}
}

// joinGossip starts gossip, which announces the member and the addresses in g to the other members.
func (m *Member) joinGossip(c *CommonConfig, role gossip.Role, g gossip.Config) error {
	if err := service.CheckPlainAddress(c.Gossip, c.mayExposePorts()); err != nil {
		return fmt.Errorf("gossip: %w", err)
	}
	m.role = role
	g.ClusterName, g.ID, g.Role, g.Version = c.ClusterName, c.ID, role, c.Process.Version
	g.BindAddr, g.AdvertiseAddr, g.Join, g.Logger = c.Gossip, c.AdvertiseGossip, c.Join, c.Logger
	if bound := netip.MustParseAddrPort(c.Gossip); g.AdvertiseAddr == "" && bound.Addr().Unmap().IsUnspecified() {
		ip, err := m.localIP()
		if err != nil {
			return fmt.Errorf("gossip: %w; name it with --advertise-gossip", err)
		}
		g.AdvertiseAddr = netip.AddrPortFrom(ip, bound.Port()).String()
	}
	file := c.Security.File
	if file != nil {
		g.Keys, g.Identity = file.Current().GossipKeys, file.Current().Digest()
		g.AcceptPlain, g.SendPlain = c.Security.AcceptPlain, c.Security.SendPlain
	}
	var err error
	if m.gossip, err = gossip.New(g); err != nil {
		return err
	}
	m.onClose(m.gossip.Close)
	if file != nil {
		m.addService("identity", func(ctx context.Context) error {
			return file.Run(ctx, func(id *identity.Identity) error { return m.gossip.SetKeys(id.GossipKeys, id.Digest()) })
		})
	}
	return nil
}

// closeOnError closes everything that was opened if *err is set.
func (m *Member) closeOnError(err *error) {
	if *err != nil {
		*err = errors.Join(*err, m.close())
	}
}

// serveGossip adds the gossip service. At a clean stop, it announces the member's leave to the others.
func (m *Member) serveGossip() {
	m.addService("gossip", func(ctx context.Context) error {
		if err := m.gossip.Run(ctx); err != nil {
			return err
		}
		select {
		case <-m.crashed:
			return nil
		default:
		}
		if err := m.gossip.Leave(leaveTimeout); err != nil {
			// The other members detect the stop automatically a second later.
			m.logger.Debug("taking leave of the other members", "error", err)
		}
		return nil
	})
}

// serveAdmin opens the endpoint for operators, unless address is empty. With an identity, it serves HTTPS to other
// machines.
func (m *Member) serveAdmin(address string, c *CommonConfig, registry *prometheus.Registry) error {
	if address == "" {
		return nil
	}
	l, err := service.Listen(address, c.mayExposePorts())
	if err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	if service.CheckAddress(address, c.Insecure) != nil {
		l = c.Security.File.Listener(l)
	}
	m.onClose(ignoreClosed(l))
	m.metricsAddr = l.Addr().String()
	server := &admin.Server{Listener: l, Registry: registry, Ready: m.Ready, AllowRemoteProfiles: c.AllowRemoteProfiles, Logger: m.logger}
	m.addService("metrics endpoint", server.Run)
	return nil
}

// listenTCP opens a listener and returns it with the address that other members should dial.
func (m *Member) listenTCP(what, address, advertise string, allowed bool) (net.Listener, string, error) {
	l, err := service.Listen(address, allowed)
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w", what, err)
	}
	m.onClose(ignoreClosed(l))
	advertised, err := service.AdvertisedAddress(advertise, l.Addr(), m.localIP)
	if err != nil {
		return nil, "", fmt.Errorf("%s: %w; name it with --advertise-%s", what, err, strings.TrimSuffix(what, "s"))
	}
	return l, advertised, nil
}

// ignoreClosed returns a function that closes l. The function returns nil if the server has already closed l.
func ignoreClosed(l net.Listener) func() error {
	return func() error {
		if err := l.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			return err
		}
		return nil
	}
}

// init disables gRPC's own resolver. Advertised addresses may be host names, and their IP addresses may change. gRPC's
// resolver asks the name server again after 30 s at the earliest. Without it, every attempt to connect asks the name
// server and tries all addresses of the name.
func init() { resolver.SetDefaultScheme("passthrough") }
