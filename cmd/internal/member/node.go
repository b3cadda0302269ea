package member

import (
	"cmp"
	"errors"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/kringdb/kring/cmd/internal/identity"
	"github.com/kringdb/kring/cmd/internal/resources"
	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/node"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
)

// NodeConfig configures a node. Addresses are "IP:PORT".
type NodeConfig struct {
	CommonConfig
	Data            string        // data directory
	Listen          string        // gRPC
	AdvertiseListen string        // empty: Listen
	Metrics         string        // empty: none
	Zone            string        // see ring.JoinZone; empty: a zone of its own
	ZoneError       error         // why the zone is unknown, for operators; nil: it is known
	Weight          uint32        // 0: the default weight
	CacheBytes      int64         // memory for the read caches, at least the store's defaults
	History         time.Duration // how long changes stay readable for watches; 0: the default
	CheckInterval   time.Duration // the time between checks of all data; 0: the default; negative: only on request
	HTTP            *HTTP         // a gateway in the same process; nil: none
	FS              vfs.FS        // nil: the system's

	// A simulation has its own clock for leases, and small files. nil: the defaults.
	Clock      func() node.Time
	StoreSizes func(*store.Options)
}

// NewNode opens a node and its disk. If the data directory is damaged, there is no node yet: Run first replaces the
// directory, once the coordinators agree.
func NewNode(c NodeConfig) (_ *Member, err error) {
	m := newMember(&c.CommonConfig)
	defer m.closeOnError(&err)
	registry := newRegistry(&c.CommonConfig)
	m.registry = registry
	n := &nodeRunner{config: c, member: m, registry: registry, diskTimeout: defaultDiskTimeout}
	if err := n.lockDirectory(); err != nil {
		return nil, err
	}
	// The disk is opened first, so that it is closed last.
	damage := n.openDisk()
	if damage != nil && !isDamaged(damage) {
		return nil, damage
	}
	m.onClose(n.closeDisk)
	listener, address, err := m.listenTCP("listen", c.Listen, c.AdvertiseListen, c.mayExposePorts())
	if err != nil {
		return nil, err
	}
	n.address = address
	err = m.joinGossip(&c.CommonConfig, gossip.RoleNode, gossip.Config{
		GRPCAddress: address, Boot: n.bootCount(), Remember: filepath.Join(c.Data, gossipAddressesFile), ClusterID: n.clusterID(),
	})
	if err != nil {
		return nil, err
	}
	m.grpcAddr = listener.Addr().String()
	if damage == nil {
		damage = n.openFirstNode(listener)
	}
	if damage != nil {
		// Callers are refused at once, instead of waiting for an answer.
		if err = listener.Close(); err != nil || !isDamaged(damage) {
			return nil, errors.Join(damage, err)
		}
		c.Logger.Error("the data directory is damaged: the coordinators are asked to let an empty one take its place", "error", damage)
	}
	m.ready, m.halt, m.stopWait.redundancy = n.ready, n.halt, n.redundancy
	if err := m.serveAdmin(c.Metrics, &c.CommonConfig, registry); err != nil {
		return nil, err
	}
	m.serveGossip()
	m.addService("node", n.run)
	if c.HTTP != nil {
		h := *c.HTTP
		h.localNode = ring.NodeID(c.ID)
		if _, err = m.serveHTTP(&c.CommonConfig, h, registry, m.gossip.Seeds); err != nil {
			return nil, err
		}
	}
	return m, nil
}

// nodeRunner runs a node. If its data directory is damaged, it replaces the directory and runs another node.
type nodeRunner struct {
	config      NodeConfig
	member      *Member
	registry    *prometheus.Registry
	address     string        // advertised
	diskTimeout time.Duration // time limit for closing or marking the disk, and for the node after its disk has stopped
	diskStopped chan error    // receives why the current disk has stopped
	diskHung    atomic.Bool   // the disk could not be closed: it stays locked until the process ends

	mu     sync.Mutex
	disk   store.Store // nil while there is none
	node   *node.Node  // nil until an undamaged directory is open
	halted bool
}

func (n *nodeRunner) openNode(listener net.Listener) error {
	config := node.DefaultConfig()
	config.ID, config.Zone, config.Store, config.Seeds = ring.NodeID(n.config.ID), n.config.Zone, n.disk, n.member.gossip.Seeds
	config.Weight = cmp.Or(n.config.Weight, config.Weight)
	config.CheckEvery = cmp.Or(n.config.CheckInterval, config.CheckEvery)
	config.Joined, config.Concerns, config.Phase = n.onJoined, n.concerns, n.member.gossip.Phase()
	cores := new(resources.CoreSetMeter)
	config.Cores, config.CoreSet, config.DiskID = cores.Cores, cores.Measure, resources.DiskID(n.config.Data)
	config.Listener, config.AdvertiseAddress, config.DialOptions = listener, n.address,
		n.config.Security.DialOptions(identity.Coordinator, identity.Node)
	config.ServerOptions = n.config.Security.ServerOptions()
	config.Logger, config.Registry, config.AuditWrites = n.config.Logger, n.registry, n.config.AuditWrites
	config.Services = n.config.diagnosisSource(n.registry).Register
	config.Clock = n.config.Clock
	sizeNode(&config, n.config.MemoryBytes)
	made, err := node.New(config)
	if err != nil {
		return err
	}
	n.member.gossip.SetRemoved(func(m gossip.Member) bool {
		t := made.View().Table
		return m.Role == gossip.RoleNode && t != nil && t.Formed() && t.Member(ring.NodeID(m.ID)) == nil
	})
	n.mu.Lock()
	defer n.mu.Unlock()
	n.node = made
	if n.halted {
		made.Halt()
	}
	return nil
}

func (n *nodeRunner) currentNode() *node.Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.node
}

func (n *nodeRunner) ready() bool {
	node := n.currentNode()
	return node != nil && node.Ready()
}

// bootCount returns the boot count of the data directory; 0 without an open one.
func (n *nodeRunner) bootCount() uint64 {
	if n.disk == nil {
		return 0
	}
	return n.disk.Identity().Boot
}

// clusterID returns the ID of the cluster that the data directory belongs to; empty if it has joined none.
func (n *nodeRunner) clusterID() string {
	if n.disk == nil {
		return ""
	}
	return n.disk.Identity().ClusterID
}

// onJoined makes gossip ignore the members of other clusters.
func (n *nodeRunner) onJoined(clusterID string) {
	if err := n.member.gossip.SetCluster(clusterID); err != nil {
		n.config.Logger.Error("gossip keeps to another cluster", "error", err)
	}
}

// halt ends the node as a crash would.
func (n *nodeRunner) halt() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.halted = true
	if n.node != nil {
		n.node.Halt()
	}
}
