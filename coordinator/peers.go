package coordinator

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/health"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// Gossip shows only that a coordinator's process runs. The next election also needs raft's connections between all of
// them, and raft uses only those from the leader. So every coordinator regularly dials the raft port of the others, and
// the leader asks each for its concerns.

const peerCheckInterval = 500 * time.Millisecond

// peerTracker holds what this coordinator has found out about the others. Each finding is about one process, so a restart
// discards it.
type peerTracker struct {
	mu           sync.Mutex
	statuses     map[string]peerStatus // keyed by ID
	appliedIndex delayedCounter        // this coordinator's own log index
}

type peerStatus struct {
	bootID          uint64
	raftUnreachable bool                                 // its raft port did not accept a connection
	state           *kringv1.GetCoordinatorStateResponse // nil: it did not answer, or this coordinator does not lead
	lagging         bool
	clock           clockReading
}

// watchPeers checks the other coordinators until ctx ends.
func (c *Coordinator) watchPeers(ctx context.Context) error {
	return c.cfg.Gossip.Phase().Every(ctx, peerCheckInterval, c.checkPeers)
}

func (c *Coordinator) checkPeers(ctx context.Context) error {
	servers, err := c.consensus.Servers()
	if err != nil {
		return err
	}
	all := &c.peers
	all.mu.Lock()
	all.appliedIndex.observe(c.consensus.AppliedIndex(), time.Now())
	oldIndex := all.appliedIndex.delayed
	maps.DeleteFunc(all.statuses, func(id string, _ peerStatus) bool {
		return !slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
	})
	all.mu.Unlock()
	var checks sync.WaitGroup
	for _, s := range servers {
		m, _ := c.cfg.Gossip.Member(gossip.RoleCoordinator, string(s.ID))
		if m.ID == c.cfg.ID || !m.Alive || m.Leaving {
			continue
		}
		checks.Go(func() {
			found := c.checkPeer(ctx, &m, oldIndex)
			all.mu.Lock()
			defer all.mu.Unlock()
			all.statuses[m.ID] = found
		})
	}
	checks.Wait()
	return nil
}

// checkPeer checks one coordinator, which should have applied the log up to oldIndex.
func (c *Coordinator) checkPeer(ctx context.Context, m *gossip.Member, oldIndex uint64) peerStatus {
	found := peerStatus{bootID: m.BootID, raftUnreachable: !c.consensus.CanReach(ctx, m.RaftAddress)}
	if !c.leaderReady.Load() {
		return found
	}
	if state, err := c.fetchPeerState(ctx, m.GRPCAddress); err == nil && state.GetId() == m.ID {
		found.state, found.lagging, found.clock = state, state.GetAppliedIndex() < oldIndex, readClock(state.GetUnixNanos(), time.Now())
	}
	return found
}

// peerStatus returns the findings about the present process of a coordinator, and whether gossip reports it alive.
func (c *Coordinator) peerStatus(id string) (found peerStatus, alive bool) {
	m, _ := c.cfg.Gossip.Member(gossip.RoleCoordinator, id)
	c.peers.mu.Lock()
	defer c.peers.mu.Unlock()
	if known := c.peers.statuses[id]; known.bootID == m.BootID {
		found = known
	}
	return found, m.Alive && !m.Leaving
}

// localConcerns returns the concerns that this coordinator sees in itself.
func (c *Coordinator) localConcerns(servers []raft.Server) []*kringv1.Concern {
	own := c.cfg.Concerns.Get()
	if err := checkNoMemberBelowFloor(c, time.Now()); err != nil {
		own = append(own, concern.New(concern.Level, "see the changelog", "is not ready: %v", err))
	}
	var refusing []string
	for _, s := range servers {
		if found, alive := c.peerStatus(string(s.ID)); alive && found.raftUnreachable {
			refusing = append(refusing, string(s.ID))
		}
	}
	switch {
	case c.consensus.DiskStuck():
		return append(own, concern.New(concern.Raft, "check its disk and its log", "has a disk that fails or hangs"))
	case c.consensus.Leader() == "":
		return append(own, concern.New(concern.Raft, "check its --advertise-raft and the firewall", "has no contact with the leader"))
	case len(refusing) > 0:
		return append(own, concern.New(concern.Raft, "check --advertise-raft there, and the firewall",
			"cannot reach the raft port of %s", strings.Join(refusing, ", ")))
	case !c.consensus.HasVote():
		return append(own, concern.New(concern.Raft, "wait until it has all decisions", "started with an empty directory, and has no vote yet"))
	}
	return own
}

// coordinatorReports returns what the leader knows about each coordinator. offset is how far the cluster's clock is ahead
// of its own.
func (c *Coordinator) coordinatorReports(offset time.Duration) []health.Coordinator {
	servers, err := c.consensus.Servers()
	if err != nil {
		return nil // raft has stopped, and so does this coordinator
	}
	out := make([]health.Coordinator, 0, len(servers))
	for _, s := range servers {
		found, alive := c.peerStatus(string(s.ID))
		report := health.Coordinator{
			Member: health.Member{ID: string(s.ID), Concerns: found.state.GetConcerns(), Ahead: found.clock.skewFromCluster(offset)},
			Alive:  alive, Answered: found.state != nil, Voter: s.Suffrage == raft.Voter, Behind: found.lagging,
		}
		if report.ID == c.cfg.ID {
			report.Concerns, report.Ahead, report.Alive, report.Answered = c.localConcerns(servers), -offset, true, true
		}
		out = append(out, report)
	}
	return out
}
