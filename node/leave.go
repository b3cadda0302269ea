package node

import (
	"slices"
	"time"

	"github.com/kringdb/kring/node/replica"
	"github.com/kringdb/kring/ring"
)

// Times for a clean stop.
const (
	leaveTimeout   = 2500 * time.Millisecond // for the next handover, or for leaving the next in-sync set
	leaveLimit     = 5 * time.Second         // for all of them; the whole stop must fit into the 10 s that Docker allows
	quietFor       = 30 * time.Millisecond   // after this time without a request, all clients know the new primaries
	quietWithin    = 300 * time.Millisecond  // the longest wait for that
	drainTimeout   = time.Second             // for requests in flight after that
	leavingBeat    = 50 * time.Millisecond   // between heartbeats, whose answers say whether any node stays
	goodbyeTimeout = 200 * time.Millisecond  // for sending the final status of streams
)

// leave hands over the partitions of which this node is the primary, and removes its copies from the in-sync sets. So
// no other node has to wait for this one after it has stopped. Meanwhile the node still answers requests. For a
// partition that it has handed over, it answers with the new primary. If the handovers stall for
// leaveTimeout, or are not complete within leaveLimit, other nodes take over as after a crash.
//
// If all nodes stop at the same time, they could only hand partitions to other stopping nodes, so leave does not wait.
// It returns early with an error if the node fails.
func (n *Node) leave() error {
	if !n.formed() {
		return nil
	}
	n.log.Info("stopping: handing over")
	start := time.Now()
	n.leaving.Store(true)
	wake(n.beat)
	left := n.engine.leave()
	timer := time.NewTimer(leaveTimeout)
	defer timer.Stop()
	beats := time.NewTicker(leavingBeat)
	defer beats.Stop()
	for duties := dutiesOf(n.table.Load(), n.cfg.ID); ; {
		select {
		case <-left:
			n.log.Info("stopping: handed over", "took", time.Since(start))
		case <-timer.C:
			primaries, _ := n.counts()
			n.log.Warn("stopping although not everything could be handed over in time", "after", time.Since(start), "still led", primaries)
		case <-beats.C:
			wake(n.beat)
			if now := dutiesOf(n.table.Load(), n.cfg.ID); now < duties {
				duties = now
				timer.Reset(min(leaveTimeout, leaveLimit-time.Since(start)))
			}
			continue
		case <-n.alone:
			n.log.Info("stopping without handovers: all other nodes are stopping too", "after", time.Since(start))
			return nil
		case <-n.halted:
			return nil
		case err := <-n.engine.failed:
			return err
		}
		n.redirect()
		return nil
	}
}

// dutiesOf counts the partitions of which a node is the primary, and the in-sync sets that have it.
func dutiesOf(t *ring.Table, id ring.NodeID) (duties int) {
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if p.Primary.Node == id {
			duties++
		}
		if slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return r.Node == id }) {
			duties++
		}
	}
	return duties
}

// redirect waits until no more requests arrive. Meanwhile the node answers them with the new primary.
func (n *Node) redirect() {
	end := time.Now().Add(quietWithin)
	ticker := time.NewTicker(quietFor)
	defer ticker.Stop()
	for seen := n.reads.Load() + n.writes.Load(); time.Now().Before(end); {
		select {
		case <-ticker.C:
		case <-n.halted:
			return
		}
		now := n.reads.Load() + n.writes.Load()
		if now == seen {
			return
		}
		seen = now
	}
}

// Halt ends Run like a crash, as other members see it: the node hands over nothing and tells no other member. Logged
// entries stay in the log. Halt returns at once.
func (n *Node) Halt() { n.halt.Do(func() { close(n.halted) }) }

// leave sends a Leave to the protocol. The returned channel is closed when the Leave is complete.
func (e *engine) leave() <-chan struct{} {
	left := make(chan struct{})
	e.mu.Lock()
	e.left = left
	e.mu.Unlock()
	e.step(&replica.Leave{})
	return left
}
