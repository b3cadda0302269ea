package coordinator

import (
	"time"
)

// pace lets the throttle check client latency, and updates the nodes' limits.
func (l *leader) pace(now time.Time) error {
	t := l.mapFeed.table()
	if !t.Formed() || !l.moves.Due(t, now) {
		return nil
	}
	if v := l.beats.view(t, l.gossipsNow(), now); v != nil {
		l.moves.Look(t, v, l.machine.control().Rebalance, now)
	}
	return nil
}
