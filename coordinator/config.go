package coordinator

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/consensus"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// Defaults of Config.
const (
	DefaultPartitions     = 1024
	DefaultMinInSync      = 2
	DefaultHeartbeatEvery = 200 * time.Millisecond
	DefaultSilentAfter    = 750 * time.Millisecond
	DefaultHungAfter      = 3 * time.Second
	DefaultRaftTimeout    = 800 * time.Millisecond
	DefaultLeaderless     = 3 * time.Second
	DefaultStopTimeout    = 2 * time.Second
	DefaultMinDiskFree    = 256 << 20
	DefaultOutAfter       = 5 * time.Minute
)

// DiskFault simulates a failing disk in tests and fault runs. It is a func(operation string) error. The coordinator calls
// it before every operation on its log and its snapshots. An error that it returns is the error of the disk. Until it
// returns, the disk hangs.
type DiskFault = consensus.DiskFault

// RaftSecurity encrypts the connections between coordinators. It is an interface with two methods:
//
//	// Dialed secures a connection that this coordinator has opened. It closes the connection if that fails.
//	Dialed(conn net.Conn) (net.Conn, error)
//	// Accepted secures a connection that another coordinator has opened. It does not block: the first Read does.
//	Accepted(conn net.Conn) net.Conn
type RaftSecurity = consensus.RaftSecurity

// Config configures a Coordinator. Start from DefaultConfig.
type Config struct {
	ID               string         // permanent id of this coordinator, such as "c1"
	DataDir          string         // created if it is missing; used by one process at a time
	Listener         net.Listener   // serves gRPC; already bound; Run closes it
	AdvertiseAddress string         // "IP:PORT" or "HOST:PORT" at which others reach Listener; empty: its own address
	RaftListener     net.Listener   // serves raft; already bound; Run closes it
	RaftAdvertise    string         // like AdvertiseAddress, for RaftListener; it may change at a restart
	Gossip           *gossip.Gossip // has role coordinator and the same id; the caller runs it, and closes it after Run

	// The settings of a new cluster. Partitions, Replicas and MinInSync have no effect once the cluster has its id, and
	// BootstrapNodes has none once the cluster has formed.
	//
	// BootstrapCoordinators is 1, 3 or 5: this coordinator bootstraps only when exactly this many see each other with
	// empty disks. With 0 it never bootstraps, and waits until an operator adds it to an existing cluster.
	BootstrapCoordinators int
	BootstrapNodes        int    // the cluster forms when this many nodes are registered and alive; at least Replicas
	Partitions            uint32 // 1 to ring.MaxPartitions
	Replicas              uint32 // copies of a partition, 1 to ring.MaxReplicas
	MinInSync             uint32 // a partition with fewer in-sync copies takes no writes; 1 to Replicas
	GroupSize             uint32 // see ring.Settings; 0, or Replicas to ring.MaxGroupSize. It has no effect once the cluster has formed
	// BootstrapLevel is the highest cluster level at which a new cluster forms. It forms at a lower one if a founder does
	// not support this one. It never forms below the level of the previous release.
	BootstrapLevel uint32
	// BootstrapReadOnly makes a new cluster form read-only, so that no client writes into a future standby.
	BootstrapReadOnly bool
	// BootstrapWait is how long coordinators with empty disks wait for nodes of an existing cluster before they found a new
	// one. They found it earlier if BootstrapNodes new nodes are there, and never beside a node of an existing cluster.
	BootstrapWait time.Duration
	// BootstrapToken is the secret of the administrator's token "root" of a new cluster; empty: none. It needs Secure.
	BootstrapToken string

	HeartbeatEvery time.Duration // heartbeat interval of nodes and gateways, only for Validate; at most SilentAfter / 3
	// SilentAfter: a node has failed if it sent no heartbeat for this long, and gossip reports it dead or another node
	// cannot reach it.
	SilentAfter time.Duration
	// HungAfter: a node has failed if it sent no heartbeat for this long, whatever gossip says. It has also failed if
	// its disk completed no sync for this long while records waited, or if most other nodes could not reach it. At
	// least SilentAfter.
	HungAfter time.Duration
	// OutAfter: if a node is down for this long, its copies are re-replicated on other nodes. A restart should take
	// less time, so that it moves no data. At least HungAfter.
	OutAfter    time.Duration
	MinDiskFree uint64 // bytes; a node with less free disk space gets no new copies; 0: no minimum
	// RaftTimeout: a follower starts an election after it has heard nothing from the leader for one to two times this.
	RaftTimeout time.Duration
	// LeaderlessAfter: if this coordinator knows no leader for this long, it sends its watchers to another coordinator.
	// It must be longer than an election takes, and at least twice RaftTimeout.
	LeaderlessAfter time.Duration
	Release         string        // release of this program, shown to operators
	StopTimeout     time.Duration // how long calls in progress may take when the coordinator stops

	DiskFault DiskFault // nil: none
	// Concerns adds to what this coordinator reports about itself, such as certificates that expire. nil: nothing.
	Concerns concern.Source

	// Secure: a new cluster begins without rights for callers that have no token. Set it if all members have identities.
	Secure bool
	// RaftSecurity encrypts the connections between coordinators; nil: nothing does.
	RaftSecurity RaftSecurity

	GRPCOptions []grpc.ServerOption
	// Services registers further services at the gRPC server. Package guard decides who may call them. nil: none.
	Services func(grpc.ServiceRegistrar)
	// DialOptions are used for connections to other coordinators and to nodes. The default transport is insecure.
	DialOptions []grpc.DialOption
	Logger      *slog.Logger
	Registry    prometheus.Registerer // nil: metrics are counted but not registered
}

// DefaultConfig returns the defaults. The caller must set ID, DataDir, the listeners and Gossip.
func DefaultConfig() Config {
	return Config{
		BootstrapCoordinators: 1,
		BootstrapNodes:        ring.DefaultReplicas,
		BootstrapLevel:        ring.NewestLevel,
		Partitions:            DefaultPartitions,
		Replicas:              ring.DefaultReplicas,
		MinInSync:             DefaultMinInSync,
		HeartbeatEvery:        DefaultHeartbeatEvery,
		SilentAfter:           DefaultSilentAfter,
		HungAfter:             DefaultHungAfter,
		OutAfter:              DefaultOutAfter,
		MinDiskFree:           DefaultMinDiskFree,
		RaftTimeout:           DefaultRaftTimeout,
		LeaderlessAfter:       DefaultLeaderless,
		StopTimeout:           DefaultStopTimeout,
	}
}

// Validate returns an error that says what is wrong and what to write instead.
func (c *Config) Validate() error {
	return errors.Join(c.validateIdentity(), c.validateCluster(), c.validateTimes())
}

func (c *Config) validateIdentity() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("coordinator: "+format, args...)) }
	if c.ID == "" {
		bad("no id: write a name that stays, such as c1")
	}
	if c.DataDir == "" {
		bad("no data directory: write the directory that keeps the cluster's state")
	}
	if c.Gossip == nil {
		bad("no gossip: make one with gossip.New")
	} else if c.Gossip.ID() != c.ID {
		bad("the gossip's id is %q, the coordinator's %q: write the same", c.Gossip.ID(), c.ID)
	}
	for _, l := range []struct {
		what      string
		listener  net.Listener
		advertise string
	}{{"gRPC", c.Listener, c.AdvertiseAddress}, {"raft", c.RaftListener, c.RaftAdvertise}} {
		if l.listener == nil {
			bad("no %s listener", l.what)
			continue
		}
		address := l.advertise
		if address == "" {
			address = l.listener.Addr().String()
		}
		if err := gossip.CheckHostPort(address); err != nil {
			bad("%s address %w", l.what, err)
		}
	}
	return errors.Join(errs...)
}

func (c *Config) validateCluster() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("coordinator: "+format, args...)) }
	switch c.BootstrapCoordinators {
	case 0, 1, 3, 5:
	default:
		bad("bootstrap-coordinators is %d: write 1, 3 or 5, or 0 for one that is added to a cluster that there is", c.BootstrapCoordinators)
	}
	if c.Partitions < 1 || c.Partitions > ring.MaxPartitions {
		bad("partitions is %d: write 1 to %d", c.Partitions, ring.MaxPartitions)
	}
	if c.Replicas < 1 || c.Replicas > ring.MaxReplicas {
		bad("replicas is %d: write 1 to %d", c.Replicas, ring.MaxReplicas)
	}
	if c.MinInSync < 1 || c.MinInSync > c.Replicas {
		bad("min-insync is %d: write 1 to the number of replicas, %d", c.MinInSync, c.Replicas)
	}
	if c.GroupSize != 0 && (c.GroupSize < c.Replicas || c.GroupSize > ring.MaxGroupSize) {
		bad("group-size is %d: write 0, or %d (the number of replicas) to %d",
			c.GroupSize, c.Replicas, ring.MaxGroupSize)
	}
	if c.BootstrapLevel > ring.NewestLevel {
		bad("bootstrap-level is %d: write at most %d", c.BootstrapLevel, ring.NewestLevel)
	}
	if c.BootstrapNodes < int(c.Replicas) || c.BootstrapNodes > ring.MaxMembers {
		bad("bootstrap-nodes is %d: write %d (the number of replicas) to %d, or lower replicas", c.BootstrapNodes, c.Replicas,
			ring.MaxMembers)
	}
	return errors.Join(errs...)
}

func (c *Config) validateTimes() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("coordinator: "+format, args...)) }
	if c.HeartbeatEvery <= 0 {
		bad("heartbeat-every is %s: write more than 0, such as %s", c.HeartbeatEvery, DefaultHeartbeatEvery)
	}
	if c.SilentAfter < 3*c.HeartbeatEvery {
		bad("silent-after is %s: write at least three heartbeats, %s", c.SilentAfter, 3*c.HeartbeatEvery)
	}
	if c.HungAfter < c.SilentAfter {
		bad("hung-after is %s: write at least silent-after, %s", c.HungAfter, c.SilentAfter)
	}
	if c.OutAfter < c.HungAfter {
		bad("out-after is %s: write at least hung-after, %s", c.OutAfter, c.HungAfter)
	}
	if c.RaftTimeout < 100*time.Millisecond || c.RaftTimeout > time.Minute {
		bad("raft-timeout is %s: write 100ms to 1m", c.RaftTimeout)
	}
	if c.LeaderlessAfter < 2*c.RaftTimeout {
		bad("leaderless-after is %s: write at least two raft timeouts, %s", c.LeaderlessAfter, 2*c.RaftTimeout)
	}
	if c.StopTimeout <= 0 {
		bad("stop-timeout is %s: write more than 0, such as %s", c.StopTimeout, DefaultStopTimeout)
	}
	return errors.Join(errs...)
}

func (c *Config) settings(clusterID string) ring.Settings {
	return ring.Settings{ClusterID: clusterID, Partitions: c.Partitions, Replicas: c.Replicas, MinInSync: c.MinInSync}
}
