package coordinator

import (
	"time"
)

// pace lets the guard check client latency, and updates the transfer limits of the nodes.
func (c *Coordinator) pace(now time.Time) error {
	t := c.mapFeed.table()
	if !t.Formed() || !c.moves.Due(t, now) {
		return nil
	}
	if v := c.beats.view(t, c.gossipsNow(), now); v != nil {
		c.moves.Look(t, v, c.machine.control().Rebalance, now)
	}
	return nil
}
