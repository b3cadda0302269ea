package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/internal/system"
	"github.com/kringdb/kring/proto/kverr"
)

// Settings of raft, except its election timeouts.
const (
	raftCommitInterval    = 50 * time.Millisecond // how soon an idle leader sends its commit index to followers
	raftTransportTimeout  = 5 * time.Second       // applies to each message
	raftPooledConnections = 3                     // applies to each other coordinator
	raftRequestsInFlight  = 1                     // applies to each other coordinator: no pipeline, see newTransport
	snapshotInterval      = 30 * time.Second      // how often raft checks whether a snapshot is due
	snapshotThreshold     = 4096                  // log entries since the last snapshot
	trailingEntries       = 4096                  // log entries kept before a snapshot, for followers slightly behind
	proposeTimeout        = 2 * time.Second       // limits the wait for a slot in raft's queue
	barrierTimeout        = 10 * time.Second      // the same, for Barrier
)

// MaxCommandBytes is the size of the largest command that Propose accepts.
const MaxCommandBytes = 16 << 20

// Options configures Start. All fields are required, except Security.
type Options struct {
	ID          string
	ClusterName string        // connections that name another cluster are refused
	Listener    net.Listener  // already bound
	Advertise   string        // address at which the other coordinators reach Listener
	Security    RaftSecurity  // nil: connections are not encrypted
	Timeout     time.Duration // a follower starts an election after it has heard no leader for one to two times this
	Logger      *slog.Logger

	// Address returns the newest known address of a coordinator. If it is empty, raft's configuration applies.
	Address func(id string) string
	// MayJoin reports whether a coordinator with an empty disk may follow the cluster with this ID.
	MayJoin func(clusterID string) bool
	// MajorityIsNew reports whether most coordinators have never had a vote. Then a coordinator with an empty disk votes.
	MajorityIsNew func() bool
}

// Group is this coordinator's part of the raft group: raft with its network and its log. It is safe for concurrent use.
type Group struct {
	id            raft.ServerID
	raft          *raft.Raft
	transport     *voteFilter
	network       *streamLayer // lies below transport
	log           *diskLog
	logger        *slog.Logger
	awaitRaftLoop func() // see peerTransport
}

// ErrDiskStuck means that raft makes no progress, because it waits for the disk.
var ErrDiskStuck = errors.New("the disk of this coordinator does not answer")

// Start starts raft on d, and applies decided commands to m. It takes over cfg.Listener and closes it after an error.
// The caller closes d after the Group.
func Start(cfg *Options, d *Disk, m raft.FSM) (*Group, error) {
	logger := newRaftLogger(cfg.Logger)
	network := newStreamLayer(cfg.Listener, cfg.Advertise, cfg.ClusterName)
	network.security = cfg.Security
	d.log.watchdog.notify = func(stuck bool, operation string, reason error) {
		network.setIsolated(stuck)
		logDiskState(cfg.Logger, stuck, operation, reason)
	}
	d.log.enableRetries()
	known := &peerTransport{NetworkTransport: newTransport(network, logger), lookupAddress: cfg.Address}
	if d.fresh {
		known.clusterTag.mayJoin = cfg.MayJoin
	}
	known.clusterTag.set(d.identity.Cluster)
	v := newVoteFilter(known, !d.catchingUp, cfg.MajorityIsNew)
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(cfg.ID)
	rc.HeartbeatTimeout, rc.ElectionTimeout = cfg.Timeout, cfg.Timeout
	rc.LeaderLeaseTimeout = cfg.Timeout / 2
	rc.CommitTimeout = raftCommitInterval
	rc.SnapshotInterval, rc.SnapshotThreshold, rc.TrailingLogs = snapshotInterval, snapshotThreshold, trailingEntries
	rc.Logger = logger
	rc.NoLegacyTelemetry = true
	if machine, ok := system.Simulated().(interface{ ConfigureRaft(*raft.Config) }); ok {
		machine.ConfigureRaft(rc)
	}
	r, err := raft.NewRaft(rc, m, d.log, d.log, d.snapshots, v)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("coordinator: raft: %w", err), v.Close())
	}
	g := &Group{id: rc.LocalID, raft: r, transport: v, network: network, log: d.log, logger: cfg.Logger}
	g.awaitRaftLoop = func() {
		// Raft's main goroutine refuses an empty configuration in every state. Its answer shows that it has finished
		// its earlier work.
		if err := r.BootstrapCluster(raft.Configuration{}).Error(); err == nil {
			g.logger.Error("raft accepted an empty configuration")
		}
	}
	return g, nil
}

// newTransport returns a network without raft's pipelines. A pipeline can block forever if the follower refuses an
// entry at the wrong moment (hashicorp/raft issue 612). The follower then gets heartbeats but no entries until the
// leader changes, and the leader cannot stop. Without pipelines, entries that arrive together are still sent together.
func newTransport(network *streamLayer, logger hclog.Logger) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: network, MaxPool: raftPooledConnections, MaxRPCsInFlight: raftRequestsInFlight, Timeout: raftTransportTimeout, Logger: logger,
	})
}

// Leader returns the id of the leader as far as this coordinator knows, or an empty string. While the disk is stuck it
// returns an empty string, because raft reports only what was true before.
func (g *Group) Leader() string {
	if g.DiskStuck() {
		return ""
	}
	_, id := g.raft.LeaderWithID()
	return string(id)
}

// Leading reports whether this coordinator is the leader and its disk works.
func (g *Group) Leading() bool { return g.raft.State() == raft.Leader && !g.DiskStuck() }

// DiskStuck reports whether raft waits for a disk that fails or hangs.
func (g *Group) DiskStuck() bool {
	stuck, _ := g.log.watchdog.stuck()
	return stuck
}

// DiskStuckChanged returns a channel that is closed when the result of DiskStuck next changes.
func (g *Group) DiskStuckChanged() <-chan struct{} {
	_, changed := g.log.watchdog.stuck()
	return changed
}

// ProbeDisk writes to the disk in the background if the disk has been idle. A leader calls it regularly, so that it
// notices a failing disk before its next decision.
func (g *Group) ProbeDisk(now time.Time) { g.log.probe(now) }

// LeadershipChanged receives a value when this coordinator gains or loses the leadership. It keeps only the newest
// value, and must have only one reader.
func (g *Group) LeadershipChanged() <-chan bool { return g.raft.LeaderCh() }

// WatchLeader returns a channel that receives a value when raft learns of another leader, or loses the known one.
// Several changes may cause only one value. stop ends the watch.
func (g *Group) WatchLeader() (changed <-chan raft.Observation, stop func()) {
	changes := make(chan raft.Observation, 1)
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	g.raft.RegisterObserver(observer)
	return changes, func() { g.raft.DeregisterObserver(observer) }
}

// State returns raft's state, even while the disk is stuck.
func (g *Group) State() raft.RaftState { return g.raft.State() }

// Term returns raft's current term.
func (g *Group) Term() uint64 { return g.raft.CurrentTerm() }

// FirstIndex returns the index of the oldest entry that the log still has.
func (g *Group) FirstIndex() (uint64, error) { return g.log.FirstIndex() }

// LastIndex returns the index of the newest entry in the log or in a snapshot. It is 0 before the bootstrap.
func (g *Group) LastIndex() uint64 { return g.raft.LastIndex() }

// AppliedIndex returns the index of the newest entry that raft has passed to the state machine.
func (g *Group) AppliedIndex() uint64 { return g.raft.AppliedIndex() }

// CanReach reports whether a raft connection to the address can be opened. It sends no raft message.
func (g *Group) CanReach(ctx context.Context, address string) bool {
	return g.network.canConnect(ctx, address)
}

// awaitFuture waits for a future of raft. It returns ErrDiskStuck as soon as raft itself waits for a disk that does not
// answer.
func (g *Group) awaitFuture(f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	for {
		stuck, changed := g.log.watchdog.stuck()
		if stuck {
			return ErrDiskStuck
		}
		select {
		case err := <-done:
			return err
		case <-changed:
		}
	}
}

// Propose commits a command, waits until it is applied, and returns the result of the state machine. An error with code
// NOT_LEADER or BUSY means that the command was not decided. OUTCOME_UNKNOWN means that it may have been decided, or
// may still be. Propose returns within a few raft timeouts, because a leader that cannot reach a majority steps down.
func (g *Group) Propose(command []byte) (any, error) {
	if len(command) > MaxCommandBytes {
		return nil, kverr.Newf(kverr.Internal, "command of %d bytes, at most %d", len(command), MaxCommandBytes)
	}
	if !g.Leading() {
		return nil, proposeError(raft.ErrNotLeader)
	}
	f := g.raft.Apply(command, proposeTimeout)
	if err := g.awaitFuture(f); err != nil {
		return nil, proposeError(err)
	}
	return f.Response(), nil
}

// Barrier waits until the state machine has applied all earlier decisions. It fails if this coordinator is not the
// leader.
func (g *Group) Barrier() error { return g.awaitFuture(g.raft.Barrier(barrierTimeout)) }

// TransferLeadership makes another coordinator the leader.
func (g *Group) TransferLeadership() error { return g.awaitFuture(g.raft.LeadershipTransfer()) }

// TransferLeadershipTo hands the leadership to a certain voter.
func (g *Group) TransferLeadershipTo(s raft.Server) error {
	return g.awaitFuture(g.raft.LeadershipTransferToServer(s.ID, s.Address))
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
	return kverr.Newf(kverr.OutcomeUnknown, "this coordinator lost the leadership before it knew the outcome: %v", err)
}

// Close stops raft. It returns ErrDiskStuck if an operation on the disk does not end. Then the disk must stay open
// until the process ends.
func (g *Group) Close() error {
	stopped := make(chan error, 1)
	future := g.raft.Shutdown()
	// Close the network first, so that this coordinator sends nothing that its disk no longer saves.
	err := g.transport.Close()
	g.log.stopRetries()
	go func() { stopped <- future.Error() }()
	select {
	case serr := <-stopped:
		err = errors.Join(err, serr)
	case <-time.After(diskStopTimeout):
		err = errors.Join(err, ErrDiskStuck)
	}
	if err != nil {
		return fmt.Errorf("coordinator: raft: %w", err)
	}
	return nil
}
