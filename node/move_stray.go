package node

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/spare"
	"github.com/kringdb/kring/node/replica"
	"github.com/kringdb/kring/ring"
)

// A stray copy is the data of a partition of which this node is no longer a member. Either the partition has moved, or
// other nodes have replaced this one while it was down. While the partition lacks copies, the stray copy may still be
// needed, at least by an operator (`kring recover`). The node deletes it when the partition has had all its
// copies for strayGracePeriod. These must be on nodes that are up, according to the newest partition map. After that, this node
// can only get a full copy again.
const (
	strayCheckInterval      = 5 * time.Second
	strayGracePeriod        = 30 * time.Second // a new epoch restarts it
	maxStrayDropsPerCheck   = 64
	maxHeartbeatResponseAge = 5 * time.Second // after this time without an answer to a heartbeat, the partition map may be old
)

// heartbeatResponse is the coordinators' answer to the newest heartbeat.
type heartbeatResponse struct {
	receivedAt   time.Time
	tableVersion uint64
	laggingNodes []string // IDs of the nodes whose sidelined copies may lack data
}

// isBehind reports whether the sidelined copies of a node may lack data. Without an answer, those of all nodes may.
func (h *heartbeatResponse) isBehind(id ring.NodeID) bool {
	return h == nil || slices.Contains(h.laggingNodes, string(id))
}

// strayCollector records since when each stray copy has been redundant.
type strayCollector struct {
	node           *Node
	redundantSince map[replica.Stray]time.Time
}

// dropStraysLoop deletes redundant stray copies until ctx ends. An error comes from the store.
func (n *Node) dropStraysLoop(ctx context.Context) error {
	s := strayCollector{node: n}
	return backoff.Every(ctx, strayCheckInterval, func(context.Context) error { return s.dropRedundant(time.Now()) })
}

// dropRedundant deletes the copies that have been redundant for strayGracePeriod.
func (s *strayCollector) dropRedundant(now time.Time) error {
	n := s.node
	before := s.redundantSince
	s.redundantSince = make(map[replica.Stray]time.Time)
	n.engine.mu.Lock()
	found := n.engine.core.Strays()
	n.engine.mu.Unlock()
	n.metrics.strayCopies.Set(float64(len(found)))
	t := n.table.Load()
	if t == nil || n.leaving.Load() || !n.isMapCurrent(t, now) {
		return nil
	}
	dropped := 0
	for _, stray := range found {
		if !isStrayRedundant(t, stray, n.lastHeartbeatResponse.Load()) {
			continue
		}
		since, ok := before[stray]
		if !ok {
			since = now
		}
		s.redundantSince[stray] = since
		if now.Sub(since) < strayGracePeriod || dropped == maxStrayDropsPerCheck {
			continue
		}
		if err := n.dropStrayCopy(stray); err != nil {
			return err
		}
		dropped++
	}
	return nil
}

// isMapCurrent reports whether the coordinators' last answer is recent, and t is at least as new as their partition map was
// then.
func (n *Node) isMapCurrent(t *ring.Table, now time.Time) bool {
	h := n.lastHeartbeatResponse.Load()
	return h != nil && now.Sub(h.receivedAt) <= maxHeartbeatResponseAge && t.Version >= h.tableVersion
}

// isStrayRedundant reports whether the partition has all its copies without the stray one. It returns false if t has the
// partition in another epoch than the stray copy.
func isStrayRedundant(t *ring.Table, stray replica.Stray, last *heartbeatResponse) bool {
	p := t.Partition(stray.Partition)
	return p != nil && p.Epoch == stray.Epoch && spare.CanDeleteStray(t, p, last.isBehind)
}

// dropStrayCopy replaces a stray copy with an empty generation, unless the protocol needs the copy again. The store deletes the
// old data later, and frees its space gradually.
func (n *Node) dropStrayCopy(stray replica.Stray) error {
	install, err := n.cfg.Store.Install(stray.Partition)
	if err == nil {
		err = install.Finish()
	}
	if err != nil {
		return fmt.Errorf("node: partition %d: the unneeded copy cannot be deleted: %w", stray.Partition, err)
	}
	ev := &replica.Drop{Partition: stray.Partition, Epoch: stray.Epoch, Generation: install.Generation()}
	n.engine.step(ev)
	if ev.Ignored {
		return install.Abort()
	}
	n.metrics.copiesDropped.Inc()
	n.log.Info("deleted an unneeded copy", "partition", stray.Partition, "epoch", stray.Epoch)
	return nil
}
