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
	"github.com/kringdb/kring/coordinator/health"
	"github.com/kringdb/kring/internal/backoff"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring/concern"
)

// Gossip shows only that a coordinator's process runs. The next election also needs raft's connections between all of
// them, and raft uses only those from the leader. So every coordinator regularly dials the raft port of the others, and
// the leader asks each for its concerns.

const colleaguesEvery = 500 * time.Millisecond

// colleagues holds what this coordinator has found out about the others. Each finding is about one process, so a restart
// discards it.
type colleagues struct {
	mu      sync.Mutex
	found   map[string]colleague // by ID
	applied lagging              // this coordinator's own log index
}

type colleague struct {
	boot    uint64
	refused bool                                 // its raft port did not accept a connection
	state   *kringv1.GetCoordinatorStateResponse // nil: it did not answer, or this coordinator does not lead
	behind  bool
	clock   clockReading
}

// watchColleagues checks the other coordinators until ctx ends.
func (c *Coordinator) watchColleagues(ctx context.Context) error {
	return backoff.Every(ctx, colleaguesEvery, c.checkColleagues)
}

func (c *Coordinator) checkColleagues(ctx context.Context) error {
	servers, err := c.consensus.Servers()
	if err != nil {
		return err
	}
	all := &c.colleagues
	all.mu.Lock()
	all.applied.note(c.consensus.AppliedIndex(), time.Now())
	oldIndex := all.applied.old
	maps.DeleteFunc(all.found, func(id string, _ colleague) bool {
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
			found := c.checkColleague(ctx, &m, oldIndex)
			all.mu.Lock()
			defer all.mu.Unlock()
			all.found[m.ID] = found
		})
	}
	checks.Wait()
	return nil
}

// checkColleague checks one coordinator, which should have applied the log up to oldIndex.
func (c *Coordinator) checkColleague(ctx context.Context, m *gossip.Member, oldIndex uint64) colleague {
	found := colleague{boot: m.BootID, refused: !c.consensus.Reaches(ctx, m.RaftAddress)}
	if !c.led.Load() {
		return found
	}
	if state, err := c.askCoordinator(ctx, m.GRPCAddress); err == nil && state.GetId() == m.ID {
		found.state, found.behind, found.clock = state, state.GetAppliedIndex() < oldIndex, readClock(state.GetUnixNanos(), time.Now())
	}
	return found
}

// colleague returns the findings about the present process of a coordinator, and whether gossip reports it alive.
func (c *Coordinator) colleague(id string) (found colleague, alive bool) {
	m, _ := c.cfg.Gossip.Member(gossip.RoleCoordinator, id)
	c.colleagues.mu.Lock()
	defer c.colleagues.mu.Unlock()
	if known := c.colleagues.found[id]; known.boot == m.BootID {
		found = known
	}
	return found, m.Alive && !m.Leaving
}

// ownConcerns returns the concerns that this coordinator sees in itself.
func (c *Coordinator) ownConcerns(servers []raft.Server) []*kringv1.Concern {
	own := c.cfg.Concerns.Get()
	var refusing []string
	for _, s := range servers {
		if found, alive := c.colleague(string(s.ID)); alive && found.refused {
			refusing = append(refusing, string(s.ID))
		}
	}
	switch {
	case c.consensus.Stuck():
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
		found, alive := c.colleague(string(s.ID))
		report := health.Coordinator{
			Member: health.Member{ID: string(s.ID), Concerns: found.state.GetConcerns(), Ahead: found.clock.ahead(offset)},
			Alive:  alive, Answered: found.state != nil, Voter: s.Suffrage == raft.Voter, Behind: found.behind,
		}
		if report.ID == c.cfg.ID {
			report.Concerns, report.Ahead, report.Alive, report.Answered = c.ownConcerns(servers), -offset, true, true
		}
		out = append(out, report)
	}
	return out
}
