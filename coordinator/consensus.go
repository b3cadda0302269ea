package coordinator

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Settings of raft, except its election timeouts.
const (
	raftCommitEvery       = 50 * time.Millisecond // how soon an idle leader sends its commit index to followers
	raftTransportTimeout  = 5 * time.Second       // of one message
	raftPooledConnections = 3                     // to each other coordinator
	raftRequestsInFlight  = 1                     // to each other coordinator: no pipeline, see newTransport
	snapshotEvery         = 30 * time.Second      // how often raft checks whether a snapshot is due
	snapshotThreshold     = 4096                  // log entries since the last snapshot
	trailingEntries       = 4096                  // log entries kept before a snapshot, for followers slightly behind
	proposeTimeout        = 2 * time.Second       // for a place in raft's queue
	maxCommandBytes       = 16 << 20
)

// consensus is raft with its network and its log.
type consensus struct {
	raft    *raft.Raft
	votes   *votes   // raft's network
	network *stream  // below votes
	log     *diskLog // raft's log
	logger  *slog.Logger
	meet    func() // see peers
}

// errDiskStuck means that raft makes no progress, because it waits for the disk.
var errDiskStuck = errors.New("the disk of this coordinator does not answer")

// startConsensus starts raft. It takes over cfg.RaftListener and closes it after an error.
func startConsensus(cfg *Config, d *disk, m *machine) (*consensus, error) {
	logger := newRaftLogger(cfg.Logger)
	network := newStream(cfg.RaftListener, cfg.RaftAdvertise, cfg.Gossip.ClusterName())
	network.security = cfg.RaftSecurity
	d.log.watch.notify = func(stuck bool, operation string, reason error) {
		network.isolate(stuck)
		sayStuck(cfg.Logger, stuck, operation, reason)
	}
	d.log.persist()
	known := &peers{NetworkTransport: newTransport(network, logger), address: func(id string) string {
		m, _ := cfg.Gossip.Member(gossip.RoleCoordinator, id)
		return m.RaftAddress
	}}
	if d.fresh {
		known.cluster.invited = cfg.Gossip.Invited
	}
	known.cluster.set(d.identity.Cluster)
	v := newVotes(known, !d.isNew, func() bool { return mostAreNew(cfg.BootstrapCoordinators, cfg.Gossip.Members()) })
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(cfg.ID)
	rc.HeartbeatTimeout, rc.ElectionTimeout = cfg.RaftTimeout, cfg.RaftTimeout
	rc.LeaderLeaseTimeout = cfg.RaftTimeout / 2
	rc.CommitTimeout = raftCommitEvery
	rc.SnapshotInterval, rc.SnapshotThreshold, rc.TrailingLogs = snapshotEvery, snapshotThreshold, trailingEntries
	rc.Logger = logger
	rc.NoLegacyTelemetry = true
	r, err := raft.NewRaft(rc, m, d.log, d.log, d.snapshots, v)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("coordinator: raft: %w", err), v.Close())
	}
	c := &consensus{raft: r, votes: v, network: network, log: d.log, logger: cfg.Logger}
	c.meet = func() {
		// Raft's main goroutine refuses an empty configuration in every state. Its answer shows that it has finished
		// its earlier work.
		if err := r.BootstrapCluster(raft.Configuration{}).Error(); err == nil {
			c.logger.Error("raft accepted an empty configuration")
		}
	}
	if err := c.checkMember(cfg.ID); err != nil {
		return nil, errors.Join(err, c.close())
	}
	return c, nil
}

// newTransport returns a network without raft's pipelines. A pipeline can block forever if the follower refuses an
// entry at the wrong moment (hashicorp/raft issue 612). The follower then gets heartbeats but no entries until the
// leader changes, and the leader cannot stop. Without pipelines, entries that arrive together are still sent together.
func newTransport(network *stream, logger hclog.Logger) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: network, MaxPool: raftPooledConnections, MaxRPCsInFlight: raftRequestsInFlight, Timeout: raftTransportTimeout, Logger: logger,
	})
}

// checkMember returns an error if this coordinator was removed. It compares only the id, because the address may have
// changed: see peers and readdress.
func (c *consensus) checkMember(id string) error {
	servers, err := c.servers()
	if err != nil || len(servers) == 0 || slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(id) }) {
		return err
	}
	return fmt.Errorf("coordinator: %s is no longer a coordinator of its cluster", id)
}

// servers returns the coordinators in raft's configuration. There are none before the bootstrap.
func (c *consensus) servers() ([]raft.Server, error) {
	f := c.raft.GetConfiguration()
	if err := f.Error(); err != nil {
		return nil, fmt.Errorf("coordinator: raft configuration: %w", err)
	}
	return f.Configuration().Servers, nil
}

// leader returns the id of the leader as far as this coordinator knows, or an empty string. While the disk is stuck it
// returns an empty string, because raft reports only what was true before.
func (c *consensus) leader() string {
	if c.stuck() {
		return ""
	}
	_, id := c.raft.LeaderWithID()
	return string(id)
}

func (c *consensus) leading() bool { return c.raft.State() == raft.Leader && !c.stuck() }

func (c *consensus) stuck() bool {
	stuck, _ := c.log.watch.stuck()
	return stuck
}

// await waits for a future of raft. It returns errDiskStuck as soon as raft itself waits for a disk that does not
// answer.
func (c *consensus) await(f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	for {
		stuck, changed := c.log.watch.stuck()
		if stuck {
			return errDiskStuck
		}
		select {
		case err := <-done:
			return err
		case <-changed:
		}
	}
}

// propose commits a command, waits until it is applied, and returns its result. An error with code NOT_LEADER or BUSY
// means that the command was not decided. OUTCOME_UNKNOWN means that it may have been decided, or may still be. propose
// returns within a few raft timeouts, because a leader that cannot reach a majority steps down.
func (c *consensus) propose(cmd *kringv1.CoordinatorCommand) (state.Result, error) {
	cmd.KeepsEvents = true
	b, err := proto.Marshal(cmd)
	if err != nil {
		return state.Result{}, kverr.Newf(kverr.Internal, "command: %v", err)
	}
	if len(b) > maxCommandBytes {
		return state.Result{}, kverr.Newf(kverr.Internal, "command of %d bytes, at most %d", len(b), maxCommandBytes)
	}
	if !c.leading() {
		return state.Result{}, proposeError(raft.ErrNotLeader)
	}
	f := c.raft.Apply(b, proposeTimeout)
	if err := c.await(f); err != nil {
		return state.Result{}, proposeError(err)
	}
	r, ok := f.Response().(state.Result)
	if !ok {
		return state.Result{}, kverr.Newf(kverr.Internal, "the state machine answered %T", f.Response())
	}
	return r, r.Err
}

func proposeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return kverr.New(kverr.NotLeader, "this coordinator is no longer the leader: ask again")
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return kverr.Retry(kverr.Busy, time.Second, "the leader has more to decide than it can: ask again later")
	case errors.Is(err, raft.ErrRaftShutdown):
		return kverr.New(kverr.OutcomeUnknown, "this coordinator stopped before it knew the outcome")
	}
	return kverr.Newf(kverr.OutcomeUnknown, "this coordinator lost the lead before it knew the outcome: %v", err)
}

// transfer hands over the leadership, so that a clean stop does not cost an election timeout. The stop continues even
// if no coordinator takes over.
func (c *consensus) transfer() {
	servers, err := c.servers()
	if err != nil || len(servers) < 2 || !c.leading() {
		return
	}
	if err := c.await(c.raft.LeadershipTransfer()); err != nil {
		c.logger.Info("the lead was not taken over before the stop", "error", err)
	}
}

// close stops raft. It returns errDiskStuck if an operation on the disk does not end. Then the disk must stay open
// until the process ends.
func (c *consensus) close() error {
	stopped := make(chan error, 1)
	future := c.raft.Shutdown()
	// Close the network first, so that this coordinator sends nothing that its disk no longer saves.
	err := c.votes.Close()
	c.log.stop()
	go func() { stopped <- future.Error() }()
	timer := time.NewTimer(diskStopTimeout)
	defer timer.Stop()
	select {
	case serr := <-stopped:
		err = errors.Join(err, serr)
	case <-timer.C:
		err = errors.Join(err, errDiskStuck)
	}
	if err != nil {
		return fmt.Errorf("coordinator: raft: %w", err)
	}
	return nil
}
