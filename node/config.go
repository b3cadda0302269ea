package node

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/phase"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// DefaultCheckEvery is the default of Config.CheckEvery.
const DefaultCheckEvery = 7 * 24 * time.Hour

// Config configures a node. DefaultConfig sets every field that has a default.
type Config struct {
	ID     ring.NodeID
	Zone   string // copies of a partition are spread over zones; empty: the node is a zone of its own
	Weight uint32 // share of the data; most nodes have ring.DefaultWeight

	Listener         net.Listener // gRPC, already bound; closed by Run
	AdvertiseAddress string       // where other members reach the node, "IP:PORT"; empty: the listener's own address
	Store            store.Store  // opened for this ID; the caller closes it after Run
	Seeds            func() []string
	Joined           func(clusterID string) // called after every registration that a cluster accepts; nil: nothing
	DialOptions      []grpc.DialOption      // TLS
	ServerOptions    []grpc.ServerOption    // TLS
	// Services registers further services at the gRPC server. Package guard decides who may call them. nil: none.
	Services func(grpc.ServiceRegistrar)
	// Concerns adds to what this node reports about itself, such as certificates that expire. nil: nothing.
	Concerns concern.Source
	// Cores returns how many cores the process can keep busy, such as 0.25 in a container. The node reports its CPU use as a
	// share of that. nil: GOMAXPROCS.
	Cores func() float64
	// CoreSet measures the cores on which the process runs, since its last call. It may be nil, or return nil.
	CoreSet func() *kringv1.CoreSet
	// DiskID is the same for all nodes whose stores share a file system. 0: not known.
	DiskID uint64
	// Phase aligns the node's timers with each other, and with those of gossip. The zero Phase aligns none.
	Phase phase.Phase
	// AuditWrites has the prefixes below which the node logs each write of a Go client. Gateways log those of their clients.
	AuditWrites []string

	Lease          time.Duration // default 1 s
	Drift          float64       // default 0.2
	BeaconEvery    time.Duration // default Lease/4
	SilentAfter    time.Duration // default 750 ms
	HeartbeatEvery time.Duration // default 200 ms
	// CheckEvery is the time between the starts of two checks of all data. 0: only on request. Default DefaultCheckEvery.
	CheckEvery time.Duration

	// The most requests in flight, and their bytes, on the whole node and on one stream. A request above a limit gets
	// Busy at once.
	MaxInFlight       int // default 16384
	MaxInFlightBytes  int // default 64 MiB
	MaxStreamInFlight int // default 4096
	// MaxStreamInFlightBytes also limits the answers that the client has not read, to at most 8 MiB. Default 16 MiB.
	MaxStreamInFlightBytes int

	// Clock returns the time that leases are measured with, in nanoseconds. It must never step back, and must count the
	// time during which the machine is suspended. nil: the system's boot-time clock. Only tests set it.
	Clock func() Time

	Logger   *slog.Logger          // nil: slog.Default
	Registry prometheus.Registerer // nil: no metrics are exported. Run unregisters the node's metrics when it ends
}

// Limits that are the same on every node.
const (
	MaxValueBytes  = 16 << 20              // the largest size of one value
	maxTimeout     = 60 * time.Second      // the longest timeout of a request
	defaultTimeout = 5 * time.Second       // the timeout of a request without one
	busyRetryAfter = 20 * time.Millisecond // sent with Busy
)

// DefaultConfig returns a Config with all defaults. The caller must set ID, Listener, Store and Seeds.
func DefaultConfig() Config {
	protocol := replica.DefaultConfig()
	return Config{
		Weight:                 ring.DefaultWeight,
		Lease:                  protocol.Lease,
		Drift:                  protocol.Drift,
		BeaconEvery:            protocol.BeaconEvery,
		SilentAfter:            protocol.SilentAfter,
		HeartbeatEvery:         200 * time.Millisecond,
		CheckEvery:             DefaultCheckEvery,
		MaxInFlight:            16384,
		MaxInFlightBytes:       64 << 20,
		MaxStreamInFlight:      4096,
		MaxStreamInFlightBytes: 16 << 20,
	}
}

// Validate returns an error that says what is wrong and how to correct it.
func (c *Config) Validate() error {
	switch {
	case c.ID == "":
		return errors.New("node: ID is empty: give --id")
	case len(c.ID) > 64:
		return fmt.Errorf("node: ID %q is longer than 64 bytes", c.ID)
	case c.Listener == nil:
		return errors.New("node: Listener is missing")
	case c.Store == nil:
		return errors.New("node: Store is missing")
	case c.Seeds == nil:
		return errors.New("node: Seeds is missing: coordinators cannot be found")
	case c.HeartbeatEvery <= 0:
		return fmt.Errorf("node: heartbeat interval %v must be positive (default 200ms)", c.HeartbeatEvery)
	case c.MaxInFlight <= 0 || c.MaxInFlightBytes <= 0 || c.MaxStreamInFlight <= 0 || c.MaxStreamInFlightBytes <= 0:
		return errors.New("node: limits of what may be in flight must be positive")
	case c.Weight == 0 || c.Weight > 100*ring.DefaultWeight:
		return fmt.Errorf("node: weight %d must be 1 to %d (the common share is %d)", c.Weight, 100*ring.DefaultWeight, ring.DefaultWeight)
	}
	return nil
}

func (c *Config) replicaConfig() replica.Config {
	p := replica.DefaultConfig()
	p.Lease, p.Drift, p.BeaconEvery, p.SilentAfter = c.Lease, c.Drift, c.BeaconEvery, c.SilentAfter
	identity := c.Store.Identity()
	p.Self = ring.Replica{Node: c.ID, Store: identity.Store}
	p.Boot = identity.Boot
	return p
}

// Time is what Config.Clock returns.
type Time = replica.Time
