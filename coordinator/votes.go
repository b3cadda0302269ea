package coordinator

import (
	"context"
	"time"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/consensus"
)

const votesPoll = 100 * time.Millisecond // while this coordinator has no vote

// mostAreNew reports whether most of the expected coordinators are alive according to gossip and have never had a vote.
// It is a pure function of what gossip reports.
func mostAreNew(expected int, members []gossip.Member) bool {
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

// earnVote waits until this coordinator holds all decisions, and then gives it its permanent vote.
func (c *Coordinator) earnVote(ctx context.Context, d *consensus.Disk) error {
	ticks := time.Tick(votesPoll)
	for said := false; ; {
		if c.led.Load() || c.consensus.CaughtUp() { // a leader has applied all decisions
			err := d.MarkCaughtUp()
			if err == nil {
				break
			}
			if !said {
				c.cfg.Logger.Warn("could not save that this coordinator may vote: trying again", "error", err)
				said = true
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
	}
	c.consensus.GrantVote()
	c.cfg.Logger.Info("caught up with the coordinators: has a vote from now on")
	return c.cfg.Gossip.SetDisk(gossip.DiskUsed)
}
