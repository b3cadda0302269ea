package liveness

import (
	"slices"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/slow"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/spare"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// This file passes the state of the model to the real decisions.

// listen returns the leader's view after a heartbeat of each running node.
func (w *world) listen() plan.View {
	t, v := w.table(), make(plan.View, len(w.nodes))
	for _, n := range w.nodes {
		c := plan.Condition{Health: plan.Failed, Leaving: n.stopped, Skewed: n.skewed, Damaged: n.damaged}
		if n.runs {
			load := &kringv1.Load{DiskFreeBytes: uint64(w.free(n)), DiskFull: w.free(n) < fullBytes, BytesOnDisk: uint64(n.used())}
			c.Health, n.heard = plan.Healthy, n.heard.Heard(load, lowBytes, w.now)
		}
		n.heard.Judge(&c, t.Member(n.id))
		if c.Full != w.view[n.id].Full {
			w.happened("the disk of %s is low: %v", n.id, c.Full)
		}
		var follows []ring.PartitionID
		for i := 0; t.Member(n.id).Sidelined && i < len(w.sizes); i++ {
			if p := &t.Partitions[i]; n.copies[i].current && p.IsJoining(n.replica()) && w.live(p.Primary) != nil {
				follows = append(follows, p.ID)
			}
		}
		c.Follows = plan.NewPartitionSet(follows)
		v[n.id] = c
	}
	return v
}

func (w *world) out() map[ring.NodeID]bool {
	out := plan.OutOf(w.table(), w.view, w.state.MemberSince, outAfter, w.now)
	for _, id := range slow.SidelinedTooLong(w.table(), w.state.Sidelining, outAfter, w.now) {
		out[id] = true
	}
	return out
}

func rankOf(t *ring.Table, m *ring.Member) int { return t.Settings.PrimaryRank(m.Standing(), m.Zone) }

func (w *world) canSpare(p *ring.Partition, r ring.Replica) bool {
	var others spare.OtherReplicas
	for _, other := range plan.Without(slices.Concat(p.InSync, p.Joining), r) {
		others.Add(w.table().Member(other.Node), p.IsInSync(other), w.live(other) != nil)
	}
	return others.CanSpare(w.table().Member(r.Node), w.replicas, w.minInSync)
}

func (w *world) behind(id ring.NodeID) bool {
	_, behind := w.view.Standbys(w.table())
	return behind[id] > 0
}

func (w *world) useless(p *ring.Partition) bool { return spare.CanDeleteStray(w.table(), p, w.behind) }

func (w *world) mustStay(n *node) string {
	return spare.StopBlocker(w.table(), n.id, func(id ring.NodeID) bool { return w.node(id).runs }, w.behind)
}

func (w *world) ready(n *node) bool {
	ok, _ := spare.CaughtUp(w.table(), n.replica())
	return ok
}

// preferZone asks for the primaries in one zone, and lets a node join.
func (w *world) preferZone() {
	w.must(state.SetPrimaryZones([]string{"a", "b"}))
	w.rest()
	w.addNode()
	w.awaitOperations()
}

func (w *world) preferredZone() string {
	if zones := w.table().Settings.PrimaryZones.All(); len(zones) > 0 {
		return zones[0]
	}
	return ""
}
