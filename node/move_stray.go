package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/spare"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

// A stray copy is the data of a partition of which this node is no longer a member. Either the partition has moved, or
// other nodes have replaced this one while it was down. While the partition lacks copies, the stray copy may still be
// needed, at least by an operator (`kring recover`). The node deletes it when the partition has had all its
// copies for strayGracePeriod. These must be on nodes that are up, according to the newest partition map. After that, this node
// can only get a full copy again. A stray copy in a damaged table goes sooner (DropDamaged).
const (
	strayCheckInterval = 5 * time.Second
	// Longer than the coordinators need to find that the other copies have failed. It is no longer, because compactions
	// would rewrite the copy meanwhile. A new epoch restarts it.
	strayGracePeriod        = 10 * time.Second
	maxHeartbeatResponseAge = 5 * time.Second // after so long without an answer to a heartbeat, the map may be old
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

// strayCollector deletes stray copies.
type strayCollector struct {
	node *Node

	// mu is held from the choice of copies until their deletion. The store permits one finished Install of a
	// partition at a time.
	mu             sync.Mutex
	redundantSince map[replica.Stray]time.Time
}

// run deletes redundant stray copies until ctx ends. An error comes from the store.
func (s *strayCollector) run(ctx context.Context) error {
	return backoff.Every(ctx, strayCheckInterval, func(context.Context) error { return s.dropRedundant(time.Now()) })
}

// dropRedundant deletes the copies that have been redundant for strayGracePeriod.
func (s *strayCollector) dropRedundant(now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.redundantSince
	s.redundantSince = make(map[replica.Stray]time.Time)
	for _, stray := range s.deletable(spare.CanDeleteStray, now) {
		since, ok := before[stray]
		if !ok {
			since = now
		}
		s.redundantSince[stray] = since
		if now.Sub(since) < strayGracePeriod {
			continue
		}
		if _, err := s.node.dropStrayCopy(stray); err != nil {
			return err
		}
	}
	return nil
}

// Spare implements integrity.StrayCopies.
func (s *strayCollector) Spare() (ids []ring.PartitionID) {
	for _, stray := range s.deletable(spare.CanDeleteDamagedStray, time.Now()) {
		ids = append(ids, stray.Partition)
	}
	return ids
}

// DropDamaged implements integrity.StrayCopies. It grants no grace period.
func (s *strayCollector) DropDamaged(damaged map[ring.PartitionID]bool) (count int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, stray := range s.deletable(spare.CanDeleteDamagedStray, time.Now()) {
		if !damaged[stray.Partition] {
			continue
		}
		dropped, err := s.node.dropStrayCopy(stray)
		if err != nil {
			return count, err
		}
		if dropped {
			count++
		}
	}
	return count, nil
}

// strayRule reports whether a partition can do without a stray copy.
type strayRule func(t *ring.Table, p *ring.Partition, behind func(ring.NodeID) bool) bool

// deletable returns the stray copies that canDelete permits to delete. There are none while the map may be old.
func (s *strayCollector) deletable(canDelete strayRule, now time.Time) []replica.Stray {
	n := s.node
	n.engine.mu.Lock()
	found := n.engine.core.Strays()
	n.engine.mu.Unlock()
	n.metrics.strayCopies.Set(float64(len(found)))
	t, last := n.table.Load(), n.lastHeartbeatResponse.Load()
	if t == nil || n.leaving.Load() || !n.isMapCurrent(t, now) {
		return nil
	}
	return slices.DeleteFunc(found, func(stray replica.Stray) bool { return !canDelete.permits(t, stray, last) })
}

// isMapCurrent reports whether the coordinators' last answer is recent, and t is at least as new as their partition map was
// then.
func (n *Node) isMapCurrent(t *ring.Table, now time.Time) bool {
	h := n.lastHeartbeatResponse.Load()
	return h != nil && now.Sub(h.receivedAt) <= maxHeartbeatResponseAge && t.Version >= h.tableVersion
}

// permits applies the rule. It returns false if t has the partition in another epoch than the stray copy.
func (r strayRule) permits(t *ring.Table, stray replica.Stray, last *heartbeatResponse) bool {
	p := t.Partition(stray.Partition)
	return p != nil && p.Epoch == stray.Epoch && r(t, p, last.isBehind)
}

// dropStrayCopy replaces a stray copy with an empty generation, unless the protocol needs the copy again. The store deletes the
// old data later, and frees its space gradually.
func (n *Node) dropStrayCopy(stray replica.Stray) (dropped bool, err error) {
	install, err := n.cfg.Store.Install(stray.Partition)
	if err == nil {
		err = install.Finish()
	}
	if err != nil {
		return false, fmt.Errorf("node: partition %d: the unneeded copy cannot be deleted: %w", stray.Partition, err)
	}
	ev := &replica.Drop{Partition: stray.Partition, Epoch: stray.Epoch, Generation: install.Generation()}
	n.engine.step(ev)
	if ev.Ignored {
		return false, install.Abort()
	}
	n.metrics.copiesDropped.Inc()
	n.log.Info("deleted an unneeded copy", "partition", stray.Partition, "epoch", stray.Epoch)
	return true, nil
}
