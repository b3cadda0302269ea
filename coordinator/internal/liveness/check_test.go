package liveness

import (
	"cmp"
	"slices"
	"time"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/ring"
)

// serves reports whether p takes writes.
func (w *world) serves(p *ring.Partition) bool {
	return len(p.InSync) >= w.minInSync && !slices.ContainsFunc(p.InSync, func(r ring.Replica) bool {
		n := w.live(r)
		return n == nil || w.free(n) < fullBytes
	})
}

// whole returns the live copies of p that have all its data.
func (w *world) whole(p *ring.Partition) []ring.Replica {
	return plan.Filter(slices.Concat(p.InSync, p.Joining), func(r ring.Replica) bool {
		n := w.live(r)
		return n != nil && (p.IsInSync(r) || n.copies[p.ID].current)
	})
}

// zonesOf counts the zones of live replicas.
func (w *world) zonesOf(set []ring.Replica) int {
	zones := map[string]bool{}
	for _, r := range set {
		if w.live(r) != nil {
			zones[cmp.Or(w.node(r.Node).zone, string(r.Node))] = true
		}
	}
	return len(zones)
}

// able counts the nodes that can certainly hold a copy of every partition.
func (w *world) able() (count int) {
	for _, n := range w.nodes {
		if m := w.table().Member(n.id); m != nil && n.runs && !n.lags && n.disk == largeDisk && m.State != ring.MemberDraining {
			count++
		}
	}
	return count
}

// checkCopies verifies that a change of the planner keeps the copies and the zones, and fills no disk.
func (w *world) checkCopies(p, next *ring.Partition, why string) {
	// A move to a draining node may be cancelled. The planner cannot know that its joiner has just caught up.
	before := plan.Filter(w.whole(p), func(r ring.Replica) bool {
		m := w.table().Member(r.Node)
		return p.IsInSync(r) || m.Aside() || m.State != ring.MemberDraining
	})
	after := w.whole(next)
	if len(after) < min(len(before), w.replicas) {
		w.bad("%s keeps %d copies: %s", describe(p), len(after), why)
	}
	staying := func(p *ring.Partition) []ring.Replica {
		return plan.Filter(w.whole(p), func(r ring.Replica) bool { return w.table().Member(r.Node).State != ring.MemberDraining })
	}
	if zones := w.zonesOf(after); zones < min(w.zonesOf(staying(p)), w.replicas) {
		w.bad("%s keeps %d zones: %s", describe(p), zones, why)
	}
	for _, r := range plan.Without(next.Joining, p.Joining...) {
		if n := w.node(r.Node); w.free(n) < fullBytes {
			w.bad("%s gets a copy on the full disk of %s: %s", describe(p), r.Node, why)
		}
	}
}

// checkRest verifies a world that has come to rest.
func (w *world) checkRest() {
	able := w.able()
	for i := range w.sizes {
		p := &w.table().Partitions[i]
		if !slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return w.live(r) != nil }) {
			continue
		}
		// A joiner cannot take over, so a partition does without a live copy only if two others remain.
		if !w.serves(p) && able >= max(w.minInSync, min(w.replicas, 2)) && w.hasRoomInItsZones(p) {
			w.bad("%s takes no writes", describe(p))
		}
		if whole := len(w.whole(p)); whole < min(w.replicas, able) && w.hasRoomInItsZones(p) {
			w.bad("%s has %d copies, and %d nodes are able", describe(p), whole, able)
		}
		w.checkPrimary(p)
	}
	w.checkStrays()
	before := w.index
	w.newLeader()
	for range 5 * time.Second / w.tick {
		w.step()
	}
	if w.index != before {
		w.bad("a new leader finds work where the old one had come to rest")
	}
}

// hasRoomInItsZones is false if a copy of p must stay on an unhealthy node, because its zone has no other place and no
// other zone is free. The partition must serve all the same if the other copies are enough.
func (w *world) hasRoomInItsZones(p *ring.Partition) bool {
	if len(w.zones) == 0 {
		return true
	}
	sound := plan.Filter(w.whole(p), func(r ring.Replica) bool { return w.free(w.node(r.Node)) >= fullBytes })
	if len(sound) < max(w.minInSync, min(w.replicas, 2)) || !w.serves(p) {
		return true
	}
	held := slices.Concat(p.InSync, p.Joining)
	return slices.ContainsFunc(w.nodes, func(n *node) bool {
		m := w.table().Member(n.id)
		return n.runs && n.well() && m.State != ring.MemberDraining && !slices.Contains(held, n.replica()) &&
			w.zonesOf(append(slices.Clone(sound), n.replica())) > w.zonesOf(sound)
	})
}

// checkPrimary verifies that an unhealthy node is the primary only if no other can be, and that the preferred zone has
// the primary.
func (w *world) checkPrimary(p *ring.Partition) {
	t, primary := w.table(), w.live(p.Primary)
	if primary == nil {
		w.bad("%s has a dead primary", describe(p))
		return
	}
	degraded := primary.skewed || primary.damaged || t.Member(primary.id).Sidelined || w.free(primary) < lowBytes
	for _, r := range p.InSync {
		n := w.live(r)
		if n == nil || !n.well() || t.Member(n.id).State != ring.MemberUp || t.Member(primary.id).State != ring.MemberUp {
			continue
		}
		if degraded || w.preferredZone() != "" && n.zone == w.preferredZone() && primary.zone != n.zone {
			w.bad("%s should have %s as its primary", describe(p), n.id)
		}
	}
}

// checkStrays verifies that a node deletes the copies that a complete partition no longer needs.
func (w *world) checkStrays() {
	for _, n := range w.nodes {
		for i := range n.copies {
			p := &w.table().Partitions[i]
			sound := plan.Filter(w.whole(p), func(r ring.Replica) bool { return w.node(r.Node).disk == largeDisk })
			if n.runs && n.copies[i].stored && !p.IsInSync(n.replica()) && !p.IsJoining(n.replica()) && len(sound) >= w.replicas {
				w.bad("%s keeps its unneeded copy of %s", n.id, describe(p))
			}
		}
	}
}
