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
	"github.com/kringdb/kring/coordinator/internal/slow"
	"github.com/kringdb/kring/coordinator/plan"
	"github.com/kringdb/kring/ring"
)

// Coordinator is one member of the raft group that manages the cluster. Create it with New, then call Run once.
type Coordinator struct {
	cfg         Config
	mapFeed     *mapFeed
	loss        *leaderLoss
	machine     *machine
	events      *eventFeed
	beats       *heartbeats
	replacing   *replacing
	metrics     *metrics
	refusals    rate.Sometimes         // limits how many refused calls are logged
	gossips     func() []gossip.Member // all members that gossip knows
	connections *connections
	preferred   plan.PreferredCache
	handovers   *plan.Handovers
	moves       *plan.Moves
	planner     plan.Planner
	slow        slow.Judge
	sizes       copySizes
	gatherer    gatherer
	concerns    concerns
	colleagues  colleagues
	witnesses   history.Witnesses
	voting      sync.Mutex // serializes requests that change which coordinators there are

	consensus *consensus.Group       // set by Run before it serves anything
	started   atomic.Bool            // consensus is set
	led       atomic.Bool            // this coordinator leads and has applied all earlier decisions
	waiting   atomic.Pointer[string] // what the coordinator waits for, for operators; empty: nothing special
	// awaited lists the nodes that a restored leader waits for. nil: it does not know them yet, or does not wait.
	awaited  atomic.Pointer[[]ring.NodeID]
	look     chan struct{} // wakes the leader's loop
	calls    chan struct{} // one for each unary call in flight
	watchers chan struct{} // one for each watcher
	stopping chan struct{} // closed when Run begins to stop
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
	if err := checkGossip(&cfg); err != nil {
		return nil, err
	}
	f := newMapFeed()
	m := newMachine(f)
	c := &Coordinator{
		cfg: cfg, mapFeed: f, loss: newLeaderLoss(), machine: m, events: m.events,
		gossips: cfg.Gossip.Members, beats: newHeartbeats(cfg.SilentAfter, cfg.HungAfter, cfg.MinDiskFree), replacing: newReplacing(),
		connections: newConnections(cfg.DialOptions), handovers: plan.NewHandovers(), moves: plan.NewMoves(),
		look: make(chan struct{}, 1), calls: make(chan struct{}, maxCallsInFlight),
		watchers: make(chan struct{}, maxWatchers), stopping: make(chan struct{}),
		refusals: rate.Sometimes{Interval: time.Second}, colleagues: colleagues{found: map[string]colleague{}},
	}
	cfg.Gossip.SetRemoved(m.hasRemoved)
	c.metrics = newMetrics(c)
	if err := c.metrics.register(cfg.Registry); err != nil {
		return nil, err
	}
	return c, nil
}

// checkGossip checks that gossip sends the real addresses of this coordinator to the others.
func checkGossip(cfg *Config) error {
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

// Ready reports whether this coordinator serves and the coordinators can decide: there is a leader and a cluster id.
func (c *Coordinator) Ready() bool {
	select {
	case <-c.stopping:
		return false
	default:
	}
	return c.started.Load() && c.consensus.Leader() != "" && c.mapFeed.table().Settings.ClusterID != ""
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
	if err := errors.Join(c.cfg.Gossip.SetDisk(state), c.publishCluster(d)); err != nil {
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
		Security: cfg.RaftSecurity, Timeout: cfg.RaftTimeout, Logger: cfg.Logger, Invited: cfg.Gossip.Invited,
		Address: func(id string) string {
			m, _ := cfg.Gossip.Member(gossip.RoleCoordinator, id)
			return m.RaftAddress
		},
		MostAreNew: func() bool { return mostAreNew(cfg.BootstrapCoordinators, cfg.Gossip.Members()) },
	}, d, c.machine)
}

// runAll runs the server and the background loops. When ctx ends or one of them fails, it stops them all.
func (c *Coordinator) runAll(ctx context.Context, d *consensus.Disk) error {
	server := c.newServer()
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return c.serve(server) })
	group.Go(func() error { return c.followLeadership(ctx) })
	group.Go(func() error { return c.watchMachine(ctx) })
	group.Go(func() error { return c.watchLeader(ctx) })
	group.Go(func() error { return c.watchRemoval(ctx, d) })
	group.Go(func() error { return c.keepCluster(ctx, d) })
	group.Go(func() error { return c.watchDisplaced(ctx) })
	group.Go(func() error { return c.watchColleagues(ctx) })
	group.Go(func() error { c.beats.stalls.Run(ctx); return nil })
	if d.CatchingUp() {
		group.Go(func() error { return c.beginLife(ctx, d) })
	}
	group.Go(func() error {
		<-ctx.Done()
		c.stop(server)
		return nil
	})
	return group.Wait()
}

func (c *Coordinator) stop(server *grpc.Server) {
	c.handOver()
	close(c.stopping)
	stopServer(server, c.cfg.StopTimeout)
}

// handOver transfers the leadership, so that a clean stop does not cost an election timeout. The stop continues even if
// no coordinator takes over.
func (c *Coordinator) handOver() {
	if !c.mayBeReplaced() || !c.consensus.Leading() {
		return
	}
	if err := c.consensus.TransferLeadership(); err != nil {
		c.cfg.Logger.Info("no coordinator took over the leadership before the stop", "error", err)
	}
}

// watchMachine ends Run if the state machine cannot continue.
func (c *Coordinator) watchMachine(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-c.machine.fatal:
		return c.machine.failure()
	}
}

// lookAgain wakes the leader's loop.
func (c *Coordinator) lookAgain() {
	select {
	case c.look <- struct{}{}:
	default:
	}
}

// sample reads a value from raft. It returns 0 before raft has started.
func (c *Coordinator) sample(read func() float64) float64 {
	if !c.started.Load() {
		return 0
	}
	return read()
}
