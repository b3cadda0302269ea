package coordinator

import (
	"context"
	"time"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/consensus"
)

const catchUpPollInterval = 100 * time.Millisecond // applies while this coordinator has no vote

// majorityIsNew reports whether most of the expected coordinators are alive according to gossip and have never had a vote.
// It is a pure function of what gossip reports.
func majorityIsNew(expected int, members []gossip.Member) bool {
	alive, fresh := 0, 0
	for _, m := range members {
		if m.Role != gossip.RoleCoordinator || !m.Alive {
			continue
		}
		alive++
		if m.Disk == gossip.DiskFresh || m.Disk == gossip.DiskCatchingUp {
			fresh++
		}
	}
	// A coordinator that was started as the only one needs no vote of others, and has none to give.
	return expected > 1 && fresh > max(expected, alive)/2
}

// enableVoteWhenCaughtUp waits until this coordinator holds all decisions, and then gives it its permanent vote.
func (c *Coordinator) enableVoteWhenCaughtUp(ctx context.Context, d *consensus.Disk) error {
	ticks := time.Tick(catchUpPollInterval)
	for logged := false; ; {
		if c.leaderReady.Load() || c.consensus.CaughtUp() { // a leader has applied all decisions
			err := d.MarkCaughtUp()
			if err == nil {
				break
			}
			if !logged {
				c.cfg.Logger.Warn("could not save that this coordinator may vote: trying again", "error", err)
				logged = true
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
	}
	c.consensus.EnableVoting()
	c.cfg.Logger.Info("caught up with the coordinators: has a vote from now on")
	return c.cfg.Gossip.SetDisk(gossip.DiskUsed)
}
