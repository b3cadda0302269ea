package node

import (
	"slices"
	"time"

	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

// Times for a clean stop.
const (
	// The wait for the next handover, or for leaving the next in-sync set.
	leaveStepTimeout = 2500 * time.Millisecond
	// Covers all steps; the whole stop must fit into the 10 s that Docker allows.
	leaveTotalTimeout        = 5 * time.Second
	quietDuration            = 30 * time.Millisecond  // after this time without a request, all clients know the new primaries
	redirectTimeout          = 300 * time.Millisecond // the longest wait for that
	drainTimeout             = time.Second            // the wait for requests in flight after that
	leavingHeartbeatInterval = 50 * time.Millisecond  // the answers to these heartbeats say whether any node stays
	gracefulStopTimeout      = 200 * time.Millisecond // time for sending the final status of streams
)

// handOverBeforeStop hands over the partitions of which this node is the primary, and removes its copies from the in-sync sets. So
// no other node has to wait for this one after it has stopped. Meanwhile the node still answers requests. For a
// partition that it has handed over, it answers with the new primary. If the handovers stall for
// leaveStepTimeout, or are not complete within leaveTotalTimeout, other nodes take over as after a crash.
//
// If all nodes stop at the same time, they could only hand partitions to other stopping nodes, so the node does not
// wait. It returns early with an error if the node fails.
func (n *Node) handOverBeforeStop() error {
	if !n.isClusterFormed() {
		return nil
	}
	n.log.Info("stopping: handing over")
	start := time.Now()
	n.leaving.Store(true)
	wake(n.heartbeatNow)
	left := n.engine.startLeave()
	timer := time.NewTimer(leaveStepTimeout)
	defer timer.Stop()
	beats := time.NewTicker(leavingHeartbeatInterval)
	defer beats.Stop()
	for roles := countRoles(n.table.Load(), n.cfg.ID); ; {
		select {
		case <-left:
			n.log.Info("stopping: handed over", "took", time.Since(start))
		case <-timer.C:
			primaries, _ := n.partitionCounts()
			n.log.Warn("stopping although not everything could be handed over in time", "after", time.Since(start), "still led", primaries)
		case <-beats.C:
			wake(n.heartbeatNow)
			if now := countRoles(n.table.Load(), n.cfg.ID); now < roles {
				roles = now
				timer.Reset(min(leaveStepTimeout, leaveTotalTimeout-time.Since(start)))
			}
			continue
		case <-n.allNodesStopping:
			n.log.Info("stopping without handovers: all other nodes are stopping too", "after", time.Since(start))
			return nil
		case <-n.halted:
			return nil
		case err := <-n.engine.fatalErr:
			return err
		}
		n.redirectUntilQuiet()
		return nil
	}
}

// countRoles counts the partitions of which a node is the primary, and the in-sync sets that have it.
func countRoles(t *ring.Table, id ring.NodeID) (roles int) {
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if p.Primary.Node == id {
			roles++
		}
		if slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return r.Node == id }) {
			roles++
		}
	}
	return roles
}

// redirectUntilQuiet waits until no more requests arrive. Meanwhile the node answers them with the new primary.
func (n *Node) redirectUntilQuiet() {
	end := time.Now().Add(redirectTimeout)
	ticker := time.NewTicker(quietDuration)
	defer ticker.Stop()
	for seen := n.readCount.Load() + n.writeCount.Load(); time.Now().Before(end); {
		select {
		case <-ticker.C:
		case <-n.halted:
			return
		}
		now := n.readCount.Load() + n.writeCount.Load()
		if now == seen {
			return
		}
		seen = now
	}
}

// Halt ends Run like a crash, as other members see it: the node hands over nothing and tells no other member. Logged
// entries stay in the log. Halt returns at once.
func (n *Node) Halt() { n.haltOnce.Do(func() { close(n.halted) }) }

// startLeave sends a Leave to the protocol. The returned channel is closed when the Leave is complete.
func (e *engine) startLeave() <-chan struct{} {
	left := make(chan struct{})
	e.mu.Lock()
	e.leaveDone = left
	e.mu.Unlock()
	e.step(&replica.Leave{})
	return left
}
