package coordinator

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

const maxCoordinators = 9 // more would only make decisions slower

// runVoterChanges runs on the leader until ctx ends. It gives added coordinators their votes when they have caught
// up, and removes those that have to leave. Every step follows from raft's configuration and the state, so any leader
// continues the work. runVoterChanges waits for raft, so it has its own goroutine.
func (c *Coordinator) runVoterChanges(ctx context.Context) {
	ticks := time.NewTimer(c.cfg.Gossip.Phase().Until(leaderTickInterval))
	defer ticks.Stop()
	lastLogged := ""
	for {
		if c.leaderReady.Load() {
			err := c.takeVoterStep()
			if err != nil && err.Error() != lastLogged && c.consensus.Leading() {
				c.cfg.Logger.Warn("could not change the coordinators", "error", err)
				lastLogged = err.Error()
			}
			if err == nil {
				lastLogged = ""
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-ticks.C:
			ticks.Reset(c.cfg.Gossip.Phase().Until(leaderTickInterval))
		}
	}
}

// takeVoterStep takes the first step that is due.
func (c *Coordinator) takeVoterStep() error {
	servers, err := c.consensus.Servers()
	if err != nil {
		return err
	}
	seen := c.gossipCoordinators()
	if moved, ok := nextAddressChange(servers, seen); ok {
		return c.updateRaftAddress(moved)
	}
	due := nextVoterStep(servers, c.fsm.leavingCoordinators(), seen)
	switch due.kind {
	case voterPromote:
		return c.promoteToVoter(due.server)
	case voterConfirmRemoval:
		return c.confirmCoordinatorRemoval(due.server)
	case voterRemove:
		return c.removeFromRaft(due.server)
	}
	return nil
}

type voterStepKind uint8

const (
	voterNothing voterStepKind = iota
	voterPromote
	voterConfirmRemoval // its replacement votes, so it leaves permanently
	voterRemove
)

type voterStep struct {
	kind   voterStepKind
	server raft.Server
}

// nextVoterStep returns the next step towards the requested changes. It is a pure function. It does not promote a coordinator
// that is to be removed. It gives a vote only to a coordinator that reports to hold all decisions and still has the
// address with which it was added.
func nextVoterStep(servers []raft.Server, leavers map[string]state.Leaving, seen map[string]gossip.Member) voterStep {
	votes := map[string]bool{}
	for _, s := range servers {
		votes[string(s.ID)] = s.Suffrage == raft.Voter
	}
	for _, s := range servers {
		l, leaves := leavers[string(s.ID)]
		m := seen[string(s.ID)]
		switch {
		case leaves && l.After == "":
			return voterStep{voterRemove, s}
		case leaves && votes[l.After]:
			return voterStep{voterConfirmRemoval, s}
		case s.Suffrage != raft.Voter && m.Alive && !m.Leaving && m.Disk == gossip.DiskUsed && m.RaftAddress == string(s.Address):
			return voterStep{voterPromote, s}
		}
	}
	return voterStep{}
}

func (c *Coordinator) promoteToVoter(s raft.Server) error {
	if err := c.consensus.Promote(s); err != nil {
		return fmt.Errorf("give %s its vote: %w", s.ID, err)
	}
	c.cfg.Logger.Info("a coordinator has caught up and votes", "id", s.ID, "raft", s.Address)
	return c.proposeCoordinatorChange(&kringv1.ChangeCoordinatorCommand{
		Id: string(s.ID), Kind: kringv1.ChangeCoordinatorCommand_KIND_VOTES,
	})
}

// confirmCoordinatorRemoval makes the removal of a replaced coordinator final before it is carried out. Otherwise a later removal
// of the new coordinator would bring the old one back.
func (c *Coordinator) confirmCoordinatorRemoval(s raft.Server) error {
	if err := c.checkQuorumWithout(string(s.ID), false); err != nil {
		return err
	}
	return c.proposeCoordinatorChange(&kringv1.ChangeCoordinatorCommand{
		Id: string(s.ID), Kind: kringv1.ChangeCoordinatorCommand_KIND_LEAVES,
	})
}

// removeFromRaft removes a coordinator. If it is this one, removeFromRaft hands over the leadership, and the next leader removes it.
func (c *Coordinator) removeFromRaft(s raft.Server) error {
	if string(s.ID) == c.cfg.ID {
		c.cfg.Logger.Info("this coordinator will be removed: it hands over the leadership first")
		if err := c.consensus.TransferLeadership(); err != nil {
			return fmt.Errorf("hand over the leadership before leaving: %w", err)
		}
		return nil
	}
	if err := c.consensus.Remove(s.ID); err != nil {
		return fmt.Errorf("remove %s: %w", s.ID, err)
	}
	c.cfg.Logger.Info("removed a coordinator", "id", s.ID)
	return nil
}

func (c *Coordinator) proposeCoordinatorChange(cmd *kringv1.ChangeCoordinatorCommand) error {
	_, err := c.proposeIdempotent("change_coordinator", &kringv1.CoordinatorCommand{
		Command: &kringv1.CoordinatorCommand_ChangeCoordinator{ChangeCoordinator: cmd},
	})
	return err
}

// gossipCoordinators returns the coordinators that gossip knows, by id.
func (c *Coordinator) gossipCoordinators() map[string]gossip.Member {
	out := map[string]gossip.Member{}
	for _, m := range c.cfg.Gossip.Members() {
		if m.Role == gossip.RoleCoordinator {
			out[m.ID] = m
		}
	}
	return out
}

// checkQuorumWithout returns an error if the other coordinators could decide nothing without the voter id. Gossip may be wrong
// about which of them are alive: with force, checkQuorumWithout does not require live ones.
func (c *Coordinator) checkQuorumWithout(id string, force bool) error {
	servers, err := c.consensus.Servers()
	if err != nil {
		return err
	}
	return checkQuorumWithout(servers, c.fsm.leavingCoordinators(), c.gossipCoordinators(), id, force)
}

// checkQuorumWithout is the pure part of the method with this name. It treats other coordinators that have to leave as gone.
func checkQuorumWithout(servers []raft.Server, leavers map[string]state.Leaving, seen map[string]gossip.Member, id string, force bool) error {
	voters, living, voted := 0, 0, false
	for _, s := range servers {
		_, leaves := leavers[string(s.ID)]
		switch m := seen[string(s.ID)]; {
		case s.Suffrage != raft.Voter:
		case string(s.ID) == id:
			voted = true
		case leaves:
		default:
			voters++
			if m.Alive && !m.Leaving {
				living++
			}
		}
	}
	switch {
	case !voted:
		return nil // without a vote it is not needed
	case voters == 0:
		return kverr.Newf(kverr.Conflict, "%s is the last coordinator that votes: add another one first", id)
	case living < voters/2+1 && !force:
		return kverr.Newf(kverr.Conflict, "without %s %d coordinators vote, of which %d are alive and %d must be: bring the others back, or remove "+
			"first those that are gone", id, voters, living, voters/2+1)
	}
	return nil
}

// leavingCoordinators returns a copy of the coordinators that have left or have to leave.
func (m *stateMachine) leavingCoordinators() map[string]state.Leaving {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.state.Leaving)
}
