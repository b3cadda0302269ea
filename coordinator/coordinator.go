package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/consensus"
	"github.com/kringdb/kring/coordinator/internal/history"
	"github.com/kringdb/kring/coordinator/internal/impact"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/slow"
	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/ring"
)

// Coordinator is one member of the raft group that manages the cluster. Create it with New, then call Run once.
type Coordinator struct {
	cfg               Config
	mapFeed           *mapFeed
	leaderLoss        *leaderLoss
	fsm               *stateMachine
	events            *eventFeed
	heartbeats        *heartbeatTracker
	diskReplacements  *diskReplacements
	metrics           *metrics
	refusalLogLimiter rate.Sometimes         // limits how many refused calls are logged
	gossipMembers     func() []gossip.Member // all members that gossip knows
	connections       *connections
	preferredNodes    plan.PreferredCache
	handovers         *plan.Handovers
	moves             *plan.Moves
	planner           plan.Planner
	impact            impact.Recorder
	slowDetector      slow.Detector
	copySizes         copySizes
	changeBatcher     changeBatcher
	concerns          concernTracker
	peers             peerTracker
	rollbackDetector  history.RollbackDetector
	tokenChangeMu     sync.Mutex // held from the check of a new token's name until the token is stored
	voterChangeMu     sync.Mutex // serializes requests that change which coordinators there are

	consensus   *consensus.Group       // set by Run before it serves anything
	started     atomic.Bool            // consensus is set
	leaderReady atomic.Bool            // this coordinator leads and has applied all earlier decisions
	waitReason  atomic.Pointer[string] // what the coordinator waits for, for operators; empty: nothing special
	// awaitedNodes lists the nodes that a restored leader waits for. nil: it does not know them yet, or does not wait.
	awaitedNodes atomic.Pointer[[]ring.NodeID]
	leaderWakeup chan struct{} // wakes the leader's loop
	callSlots    chan struct{} // one for each unary call in flight
	watcherSlots chan struct{} // one for each watcher
	stopping     chan struct{} // closed when Run begins to stop
}

// New checks the configuration and registers the metrics. It starts nothing and does not access the disk.
func New(cfg Config) (*Coordinator, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if cfg.AdvertiseAddress == "" {
		cfg.AdvertiseAddress = cfg.Listener.Addr().String()
	}
	if cfg.RaftAdvertise == "" {
		cfg.RaftAdvertise = cfg.RaftListener.Addr().String()
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.BootstrapLevel < clusterlevel.Floor {
		cfg.Logger.Warn("--bootstrap-level is below the lowest level of this release, at which a new cluster forms",
			"level", clusterlevel.Floor)
	}
	if err := checkGossipAddresses(&cfg); err != nil {
		return nil, err
	}
	f := newMapFeed()
	m := newStateMachine(f)
	c := &Coordinator{
		cfg: cfg, mapFeed: f, leaderLoss: newLeaderLoss(), fsm: m, events: m.events,
		gossipMembers: cfg.Gossip.Members, heartbeats: newHeartbeatTracker(cfg.SilentAfter, cfg.HungAfter, cfg.MinDiskFree), diskReplacements: newDiskReplacements(),
		connections: newConnections(cfg.DialOptions), handovers: plan.NewHandovers(), moves: plan.NewMoves(),
		leaderWakeup: make(chan struct{}, 1), callSlots: make(chan struct{}, maxCallsInFlight),
		watcherSlots: make(chan struct{}, maxWatchers), stopping: make(chan struct{}),
		refusalLogLimiter: rate.Sometimes{Interval: time.Second}, peers: peerTracker{statuses: map[string]peerStatus{}},
	}
	cfg.Gossip.SetRemoved(m.hasRemoved)
	c.metrics = newMetrics(c)
	if err := c.metrics.register(cfg.Registry); err != nil {
		return nil, err
	}
	return c, nil
}

// checkGossipAddresses checks that gossip sends the real addresses of this coordinator to the others.
func checkGossipAddresses(cfg *Config) error {
	self, ok := cfg.Gossip.Member(gossip.RoleCoordinator, cfg.ID)
	if !ok {
		return errors.New("coordinator: the gossip has another role: make it with gossip.RoleCoordinator")
	}
	if self.GRPCAddress != cfg.AdvertiseAddress || self.RaftAddress != cfg.RaftAdvertise {
		return fmt.Errorf("coordinator: gossip tells others gRPC %s and raft %s, but they are at %s and %s: write the same",
			self.GRPCAddress, self.RaftAddress, cfg.AdvertiseAddress, cfg.RaftAdvertise)
	}
	return nil
}

// Ready reports whether this coordinator serves and the coordinators can decide: there is a leader and a cluster id,
// and no member keeps the cluster level below the floor.
func (c *Coordinator) Ready() bool {
	select {
	case <-c.stopping:
		return false
	default:
	}
	return c.started.Load() && c.consensus.Leader() != "" && c.mapFeed.table().Settings.ClusterID != "" &&
		checkNoMemberBelowFloor(c, time.Now()) == nil
}

// Voters returns the IDs of the coordinators that have a vote. It returns none while this coordinator knows none.
func (c *Coordinator) Voters() (ids []string, err error) {
	if !c.started.Load() {
		return nil, nil
	}
	servers, err := c.consensus.Servers()
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, string(s.ID))
		}
	}
	return ids, err
}

// Run opens the data directory, takes part in the cluster and serves until ctx ends. It returns nil after a clean stop,
// and an error if it cannot start or continue. It may be called once. The order of the stop keeps the delay for others
// short:
//
//  1. This coordinator hands over the leadership, so that the others continue to decide.
//  2. It sends its watchers to other coordinators, and calls in progress end.
//  3. Raft stops, then its disk is closed.
func (c *Coordinator) Run(ctx context.Context) (err error) {
	d, err := c.openDisk(ctx)
	if d == nil {
		return errors.Join(err, c.cfg.RaftListener.Close(), c.cfg.Listener.Close(), c.connections.close())
	}
	defer func() {
		// If the disk is stuck, an operation in progress may still change the directory. Then the directory stays
		// locked.
		if !errors.Is(err, consensus.ErrDiskStuck) {
			err = errors.Join(err, d.Close())
		}
		err = errors.Join(err, c.connections.close())
	}()
	state := gossip.DiskUsed
	switch {
	case d.Fresh():
		state = gossip.DiskFresh
	case d.CatchingUp():
		state = gossip.DiskCatchingUp
	}
	if err := errors.Join(c.cfg.Gossip.SetDisk(state), c.publishClusterID(d)); err != nil {
		return errors.Join(err, c.cfg.RaftListener.Close(), c.cfg.Listener.Close())
	}
	if c.consensus, err = c.startConsensus(d); err != nil {
		return errors.Join(err, c.cfg.Listener.Close())
	}
	c.started.Store(true)
	c.cfg.Logger.Info("coordinator started", "id", c.cfg.ID, "address", c.cfg.AdvertiseAddress, "raft", c.cfg.RaftAdvertise,
		"fresh", d.Fresh())
	err = c.runAll(ctx, d)
	return errors.Join(err, c.consensus.Close())
}

// startConsensus starts raft. It closes the raft listener after an error.
func (c *Coordinator) startConsensus(d *consensus.Disk) (*consensus.Group, error) {
	cfg := &c.cfg
	return consensus.Start(&consensus.Options{
		ID: cfg.ID, ClusterName: cfg.Gossip.ClusterName(), Listener: cfg.RaftListener, Advertise: cfg.RaftAdvertise,
		Security: cfg.RaftSecurity, Timeout: cfg.RaftTimeout, Logger: cfg.Logger, MayJoin: cfg.Gossip.Invited,
		Address: func(id string) string {
			m, _ := cfg.Gossip.Member(gossip.RoleCoordinator, id)
			return m.RaftAddress
		},
		MajorityIsNew: func() bool { return majorityIsNew(cfg.BootstrapCoordinators, cfg.Gossip.Members()) },
	}, d, c.fsm)
}

// runAll runs the server and the background loops. When ctx ends or one of them fails, it stops them all.
func (c *Coordinator) runAll(ctx context.Context, d *consensus.Disk) error {
	server := c.newServer()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.serve(server) })
	group.Go(func() error { return c.watchLeadership(ctx) })
	group.Go(func() error { return c.watchFSMFailure(ctx) })
	group.Go(func() error { return c.watchLeaderLoss(ctx) })
	group.Go(func() error { return c.watchRemoval(ctx, d) })
	group.Go(func() error { return c.awaitAndSaveClusterID(ctx, d) })
	group.Go(func() error { return c.watchDuplicateID(ctx) })
	group.Go(func() error { return c.watchPeers(ctx) })
	group.Go(func() error { logMembersBelowFloor(ctx, c); return nil })
	group.Go(func() error { c.heartbeats.stallMeter.Run(ctx); return nil })
	if d.CatchingUp() {
		group.Go(func() error { return c.bootstrapAndCatchUp(ctx, d) })
	}
	group.Go(func() error {
		<-ctx.Done()
		c.stop(server)
		return nil
	})
	return group.Wait()
}

func (c *Coordinator) stop(server *grpc.Server) {
	c.transferLeadership()
	close(c.stopping)
	stopServer(server, c.cfg.StopTimeout)
}

// transferLeadership transfers the leadership, so that a clean stop does not cost an election timeout. The stop continues even if
// no coordinator takes over.
func (c *Coordinator) transferLeadership() {
	if !c.hasPeers() || !c.consensus.Leading() {
		return
	}
	if err := c.consensus.TransferLeadership(); err != nil {
		c.cfg.Logger.Info("no coordinator took over the leadership before the stop", "error", err)
	}
}

// watchFSMFailure ends Run if the state machine cannot continue.
func (c *Coordinator) watchFSMFailure(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-c.fsm.fatal:
		return c.fsm.failure()
	}
}

func (c *Coordinator) wakeLeader() {
	select {
	case c.leaderWakeup <- struct{}{}:
	default:
	}
}

// readRaftMetric reads a value from raft. It returns 0 before raft has started.
func (c *Coordinator) readRaftMetric(read func() float64) float64 {
	if !c.started.Load() {
		return 0
	}
	return read()
}
