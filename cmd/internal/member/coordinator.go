package member

import (
	"cmp"
	"errors"
	"path/filepath"
	"time"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/coordinator"
	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/internal/datadir"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// diskFault makes the coordinator's disk fail. Only builds with the tag "faults" set it (faults.go).
var diskFault coordinator.DiskFault

// CoordinatorConfig configures a coordinator. Addresses are "IP:PORT".
type CoordinatorConfig struct {
	CommonConfig
	Data            string // data directory
	Listen          string // gRPC
	AdvertiseListen string // empty: Listen
	Raft            string
	AdvertiseRaft   string // empty: Raft
	Metrics         string // empty: none
	Release         string // release of this program, for operators

	// Settings of a new cluster; see coordinator.Config.
	BootstrapCoordinators, BootstrapNodes int
	Partitions, Replicas, MinInSync       uint32
	GroupSize                             uint32
	BootstrapLevel                        *uint32 // nil: the newest
	BootstrapReadOnly                     bool
	BootstrapWait                         time.Duration
	BootstrapToken                        string
	// How long a node may be silent, hung or down; 0: the defaults. See coordinator.Config.
	SilentAfter, HungAfter, OutAfter time.Duration

	DiskFault   coordinator.DiskFault // nil: none
	MinDiskFree uint64                // bytes; 0: the default
}

// NewCoordinator opens a coordinator.
func NewCoordinator(c CoordinatorConfig) (_ *Member, err error) {
	m := newMember(&c.CommonConfig)
	defer m.closeOnError(&err)
	// Gossip writes to the directory, and announces this member. The coordinator reports other errors when it opens the
	// directory, because the disk may fail only for now.
	if err := datadir.CheckDir(datadir.Coordinator, c.Data); errors.Is(err, datadir.ErrForeign) {
		return nil, err
	}
	// The listeners open before gossip, which announces their addresses.
	grpcListener, grpcAddress, err := m.listenTCP("listen", c.Listen, c.AdvertiseListen, c.mayExposePorts())
	if err != nil {
		return nil, err
	}
	raftListener, raftAddress, err := m.listenTCP("raft", c.Raft, c.AdvertiseRaft, c.mayExposePorts())
	if err != nil {
		return nil, err
	}
	_, cluster, err := coordinator.ReadIdentity(c.Data)
	if err != nil { // the disk may fail for now, so the coordinator reads it again
		c.Logger.Warn("the data directory does not say to which cluster it belongs", "error", err)
	}
	err = m.joinGossip(&c.CommonConfig, gossip.RoleCoordinator, gossip.Config{
		GRPCAddress: grpcAddress, RaftAddress: raftAddress, Remember: filepath.Join(c.Data, gossipAddressesFile), ClusterID: cluster,
	})
	if err != nil {
		return nil, err
	}
	m.grpcAddr = grpcListener.Addr().String()
	registry := newRegistry(&c.CommonConfig)
	m.registry = registry
	config := coordinator.DefaultConfig()
	config.ID, config.DataDir, config.Gossip = c.ID, c.Data, m.gossip
	config.Listener, config.AdvertiseAddress = grpcListener, grpcAddress
	config.RaftListener, config.RaftAdvertise = raftListener, raftAddress
	config.Release, config.DiskFault = c.Release, c.DiskFault
	config.BootstrapCoordinators, config.BootstrapNodes = c.BootstrapCoordinators, c.BootstrapNodes
	config.Partitions, config.Replicas, config.MinInSync, config.GroupSize = c.Partitions, c.Replicas, c.MinInSync, c.GroupSize
	config.BootstrapWait, config.BootstrapToken = c.BootstrapWait, c.BootstrapToken
	config.BootstrapReadOnly = c.BootstrapReadOnly
	if c.BootstrapLevel != nil {
		config.BootstrapLevel = *c.BootstrapLevel
	}
	config.SilentAfter = cmp.Or(max(c.SilentAfter, 0), config.SilentAfter)
	config.HungAfter = cmp.Or(max(c.HungAfter, 0), config.HungAfter)
	config.MinDiskFree = cmp.Or(c.MinDiskFree, config.MinDiskFree)
	config.OutAfter = cmp.Or(max(c.OutAfter, 0), config.OutAfter)
	config.DialOptions, config.Logger, config.Registry = c.Security.DialOptions(identity.Coordinator, identity.Node), c.Logger, registry
	config.GRPCOptions, config.Secure = c.Security.ServerOptions(), c.Security.File != nil && !c.Security.AcceptPlain
	config.Services = c.diagnosisSource(registry).Register
	config.Concerns = func() []*kringv1.Concern { return append(c.concerns(), m.stopWait.concerns()...) }
	if c.Security.File != nil {
		config.RaftSecurity = c.Security
	}
	if diskFault != nil { // a build with the tag faults
		config.DiskFault = diskFault
	}
	opened, err := coordinator.New(config)
	if err != nil {
		return nil, err
	}
	m.ready, m.stopWait.redundancy = opened.Ready, func() redundancy { return votersOf(opened, c.Logger) }
	if err := m.serveAdmin(c.Metrics, &c.CommonConfig, registry); err != nil {
		return nil, err
	}
	m.serveGossip()
	m.addService("coordinator", opened.Run)
	return m, nil
}
