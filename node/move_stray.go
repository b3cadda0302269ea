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
// copies for strayFor. These must be on nodes that are up, according to the newest partition map. After that, this node
// can only get a full copy again.
const (
	strayEvery   = 5 * time.Second  // between two checks
	strayFor     = 30 * time.Second // in the same epoch
	strayAtOnce  = 64               // deleted in one check
	inTouchAfter = 5 * time.Second  // after this time without an answer to a heartbeat, the partition map may be old
)

// heard is the coordinators' answer to the newest heartbeat.
type heard struct {
	at      time.Time
	version uint64   // of their partition map
	behind  []string // IDs of the nodes whose sidelined copies may lack data
}

// isBehind reports whether the sidelined copies of a node may lack data. Without an answer, those of all nodes may.
func (h *heard) isBehind(id ring.NodeID) bool {
	return h == nil || slices.Contains(h.behind, string(id))
}

// strays records since when each stray copy has been useless.
type strays struct {
	node  *Node
	since map[replica.Stray]time.Time
}

// dropStrays deletes useless stray copies until ctx ends. An error comes from the store.
func (n *Node) dropStrays(ctx context.Context) error {
	s := strays{node: n}
	return backoff.Every(ctx, strayEvery, func(context.Context) error { return s.look(time.Now()) })
}

// look deletes the copies that have been useless for strayFor.
func (s *strays) look(now time.Time) error {
	n := s.node
	before := s.since
	s.since = make(map[replica.Stray]time.Time)
	n.engine.mu.Lock()
	found := n.engine.core.Strays()
	n.engine.mu.Unlock()
	n.metrics.strays.Set(float64(len(found)))
	t := n.table.Load()
	if t == nil || n.leaving.Load() || !n.inTouch(t, now) {
		return nil
	}
	dropped := 0
	for _, stray := range found {
		if !useless(t, stray, n.heard.Load()) {
			continue
		}
		since, ok := before[stray]
		if !ok {
			since = now
		}
		s.since[stray] = since
		if now.Sub(since) < strayFor || dropped == strayAtOnce {
			continue
		}
		if err := n.drop(stray); err != nil {
			return err
		}
		dropped++
	}
	return nil
}

// inTouch reports whether the coordinators' last answer is recent, and t is at least as new as their partition map was
// then.
func (n *Node) inTouch(t *ring.Table, now time.Time) bool {
	h := n.heard.Load()
	return h != nil && now.Sub(h.at) <= inTouchAfter && t.Version >= h.version
}

// useless reports whether the partition has all its copies without the stray one. It returns false if t has the
// partition in another epoch than the stray copy.
func useless(t *ring.Table, stray replica.Stray, last *heard) bool {
	p := t.Partition(stray.Partition)
	return p != nil && p.Epoch == stray.Epoch && spare.Stray(t, p, last.isBehind)
}

// drop replaces a stray copy with an empty generation, unless the protocol needs the copy again. The store deletes the
// old data later, and frees its space gradually.
func (n *Node) drop(stray replica.Stray) error {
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
