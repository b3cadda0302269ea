package coordinator

import (
	"context"
	"sync"
	"time"
)

// leaderLoss tells watchers when this coordinator has known no leader for too long. It may be cut off from the other
// coordinators, which continue without it. An election takes less time.
type leaderLoss struct {
	mu     sync.Mutex
	lost   chan struct{} // closed while there is no leader; replaced when there is one again
	isLost bool          // lost is closed
}

func newLeaderLoss() *leaderLoss { return &leaderLoss{lost: make(chan struct{})} }

// lostChannel returns a channel that is closed when there has been no leader for too long. It stays closed: call
// lostChannel again to get the current one.
func (l *leaderLoss) lostChannel() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lost
}

// setLost updates the state and reports whether it has changed.
func (l *leaderLoss) setLost(lost bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if lost == l.isLost {
		return false
	}
	l.isLost = lost
	if lost {
		close(l.lost)
	} else {
		l.lost = make(chan struct{})
	}
	return true
}

// watchLeaderLoss keeps leaderLoss up to date until ctx ends.
func (c *Coordinator) watchLeaderLoss(ctx context.Context) error {
	changes, stop := c.consensus.WatchLeader()
	defer stop()
	timer := time.NewTimer(c.cfg.LeaderlessAfter)
	defer timer.Stop()
	for {
		stuck := c.consensus.DiskStuckChanged() // a stuck disk changes the result of Leader
		if leader := c.consensus.Leader(); leader == "" {
			timer.Reset(c.cfg.LeaderlessAfter)
		} else {
			timer.Stop()
			if c.leaderLoss.setLost(false) {
				c.cfg.Logger.Info("there is a leader again", "leader", leader)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changes:
		case <-stuck:
		case <-timer.C:
			if c.leaderLoss.setLost(true) {
				c.cfg.Logger.Warn("no leader: watchers are given the partition map and sent to other coordinators",
					"for", c.cfg.LeaderlessAfter, "waiting_for", c.waitReasonText())
			}
		}
	}
}
