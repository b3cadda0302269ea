package coordinator

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/kringdb/kring/coordinator/internal/consensus"
)

const removalCheckInterval = 500 * time.Millisecond

// watchRemoval stops this coordinator after its removal, so that it does not pass for a valid one. It learns of the
// removal from its own log. If it was down or cut off at that time, it learns of it from the other coordinators.
func (c *Coordinator) watchRemoval(ctx context.Context, d *consensus.Disk) error {
	return c.cfg.Gossip.Phase().Every(ctx, removalCheckInterval, func(ctx context.Context) error {
		is, err := c.isRemoved(ctx)
		switch {
		case err != nil:
			return err
		case is && c.fsm.clusterID() == "": // no decision is known: the others may be of another cluster
			return d.RemovedError()
		case is:
			return errors.Join(d.RemovedError(), d.MarkRemoved())
		}
		return nil
	})
}

// isRemoved reports whether the removal of this coordinator was decided and carried out.
func (c *Coordinator) isRemoved(ctx context.Context) (bool, error) {
	servers, err := c.consensus.Servers()
	if err != nil || len(servers) == 0 {
		return false, err
	}
	in := slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == c.cfg.ID })
	decided := slices.Contains(c.fsm.removedCoordinators(), c.cfg.ID)
	if decided && !in {
		return true, nil
	}
	if !decided && in && c.consensus.Leader() != "" {
		return false, nil
	}
	return c.peersConfirmRemoval(ctx), nil
}

// peersConfirmRemoval asks the other coordinators whether this one was removed. One confirmation is enough: what a
// coordinator has applied was decided and is final.
func (c *Coordinator) peersConfirmRemoval(ctx context.Context) bool {
	for id, m := range c.gossipCoordinators() {
		if id == c.cfg.ID || !m.Alive || m.GRPCAddress == "" {
			continue
		}
		state, err := c.fetchPeerState(ctx, m.GRPCAddress)
		if err != nil {
			continue // the next check asks it again
		}
		own := c.fsm.clusterID()
		if (own == "" || state.GetClusterId() == own) && slices.Contains(state.GetRemoved(), c.cfg.ID) &&
			!slices.Contains(state.GetMembers(), c.cfg.ID) {
			return true
		}
	}
	return false
}
