package liveness

import (
	"math"
	"slices"
	"strings"

	"github.com/kringdb/kring/coordinator/internal/plan"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// checkChanges verifies the rules for the changes of one step of the planner. It does not use the planner's own counts.
func (w *world) checkChanges(changes []*kringv1.ChangePartitionCommand) {
	if len(changes) == 0 {
		return
	}
	all, limits := slices.Clone(w.table().Partitions), w.state.Control().Rebalance
	for _, c := range changes {
		next := ringpb.ToPartition(c.GetDesired())
		p := &all[next.ID]
		if next.Primary != p.Primary {
			w.bad("the planner replaces the primary of %s", describe(p))
		}
		for _, r := range slices.Concat(plan.Without(p.InSync, next.InSync...), plan.Without(p.Joining, next.Joining...)) {
			w.left[moveKey{p.ID, r}] = true
		}
		w.checkCopies(p, &next, c.GetReason())
		w.checkJoiners(all, &next, limits, strings.HasPrefix(c.GetReason(), "a copy is missing"))
		*p = next
	}
}

// receives reports whether the joiner r is a move in progress. Slow and full nodes may stay joiners for ever.
func (w *world) receives(r ring.Replica) bool {
	return w.live(r) != nil && !w.table().Member(r.Node).Aside() && !w.view[r.Node].NoSpace
}

// supply counts the copies of p that may stay, the live ones among them that could take a write, and its moves that continue in next.
func (w *world) supply(p, next *ring.Partition) (counted, writable, coming int) {
	for _, r := range slices.Concat(p.InSync, p.Joining) {
		m, dead := w.table().Member(r.Node), w.live(r) == nil
		if m.Store != r.Store || m.Full || w.wasOut[r.Node] || m.State == ring.MemberDraining && (p.IsJoining(r) || dead) {
			continue
		}
		counted++
		if next.IsJoining(r) && w.receives(r) {
			coming++
		} else if p.IsInSync(r) && !dead {
			writable++
		}
	}
	return counted, writable + coming, coming
}

// checkJoiners verifies the new joiners of next. all has the partitions before that change.
func (w *world) checkJoiners(all []ring.Partition, next *ring.Partition, limits *kringv1.Rebalance, rereplicates bool) {
	p, replicas := &all[next.ID], int(w.table().Settings.Replicas)
	counted, writable, coming := w.supply(p, next)
	urgent := writable < w.minInSync
	moves := counted >= replicas && !urgent // and is no re-replication
	for _, r := range plan.Without(next.Joining, p.Joining...) {
		w.began++
		if w.left[moveKey{p.ID, r}] {
			w.back++
			w.note("%s has just left %s, and joins again", r.Node, describe(p))
		}
		switch n := w.live(r); {
		case n == nil || n.stopped || w.table().Member(r.Node).State == ring.MemberDraining || moves && w.view[r.Node].Full:
			w.bad("%s may not get a copy of %s", r.Node, describe(p))
		case moves && (limits.GetPaused() || w.held[r.Node]):
			w.bad("%s joins %s while moves are paused", r.Node, describe(p))
		case coming > len(plan.Filter(slices.Concat(p.InSync, p.Joining), w.table().StandsBy)) && writable >= replicas && counted >= replicas:
			// The replacement of a sidelined copy need not wait for another move.
			w.bad("%s joins %s, which has enough joiners", r.Node, describe(p))
		case !urgent && w.capacity == nil: // with capacity, sizes are measured, so small copies share a slot
			w.checkLimits(all, p.Primary.Node, r.Node, limits, rereplicates)
		}
		writable, coming = writable+1, coming+1
	}
}

// checkLimits verifies that the operator's limits allow one more move. Only re-replications count against a re-replication.
func (w *world) checkLimits(all []ring.Partition, from, to ring.NodeID, limits *kringv1.Rebalance, rereplicates bool) {
	in, out, sum := map[ring.NodeID]uint32{to: 1}, uint32(1), uint32(0)
	for i := range all {
		for _, r := range all[i].Joining {
			if !w.receives(r) || len(w.living(all[i].InSync)) == 0 || rereplicates && w.isComplete(&all[i]) {
				continue
			}
			in[r.Node]++
			if all[i].Primary.Node == from {
				out++
			}
		}
	}
	per := limits.GetTransfersPerNode()
	for _, n := range in {
		sum += min(n, per)
	}
	if in[to] > per || out > per || sum > limits.GetTransfers() {
		w.bad("limits %v: %s receives %d, %s sends %d, in all %d", limits, to, in[to], from, out, sum)
	}
}

// isComplete reports whether p has all its copies on live nodes, without the joiners that receive one.
func (w *world) isComplete(p *ring.Partition) bool {
	sidelined := plan.Filter(p.Joining, func(r ring.Replica) bool { return w.live(r) != nil && !w.receives(r) })
	return len(w.living(p.InSync))+len(sidelined) >= int(w.table().Settings.Replicas)
}

func (w *world) primaries() map[ring.NodeID]int {
	counts := map[ring.NodeID]int{}
	for i := range w.sizes {
		counts[w.table().Partitions[i].Primary.Node]++
	}
	return counts
}

// settle lets a cluster come to rest in which nothing hinders the plan.
func (w *world) settle() {
	w.rest()
	if !w.idle() {
		w.bad("it rests before the end of its plan")
	}
	w.checkZones()
}

// checkShares verifies a healthy cluster after all moves are complete.
func (w *world) checkShares() {
	target, err := ring.Plan(w.table(), ring.PlanOptions{})
	if err != nil {
		w.bad("%v", err)
		return
	}
	copies, leads := plan.CountCopies(w.table()), w.primaries()
	taking, total := 0, 0.0
	for i := range w.table().Members {
		if w.table().Members[i].State == ring.MemberUp {
			taking++
			total += float64(w.table().Members[i].Weight)
		}
	}
	want := min(int(w.table().Settings.Replicas), len(w.table().Members))
	for i := range w.table().Partitions {
		// A draining node keeps a copy that no other node can take, but does not get back one that it has lost.
		p := &w.table().Partitions[i]
		least := min(want, taking+w.keptByDraining(p))
		if len(p.InSync) < least || len(p.InSync) > want || len(p.Joining) > 0 {
			w.bad("partition %d rests with %v in sync, %v joining", i, p.InSync, p.Joining)
		}
	}
	for i := range w.table().Members {
		m, share := &w.table().Members[i], target.Nodes[i].Share
		if m.State == ring.MemberDraining {
			if taking >= want && copies[m.Node] > 0 {
				w.bad("%s drains and rests with %d copies", m.Node, copies[m.Node])
			}
			continue
		}
		// While a draining node keeps copies that no other node can take, the shares are uneven.
		if taking < want {
			continue
		}
		if got := copies[m.Node]; got > int(math.Ceil(share*1.05)) || got < int(math.Floor(share*0.95)) {
			w.bad("%s has %d copies, its share is %.1f", m.Node, got, share)
		}
		lead := float64(m.Weight) / total * float64(len(w.table().Partitions))
		if got := leads[m.Node]; got > max(int(math.Ceil(lead)), int(lead*1.10)) && want > 1 {
			w.bad("%s leads %d partitions, its share is %.1f", m.Node, got, lead)
		}
	}
}

// keptByDraining counts the draining nodes that have had their copy of p in sync since the last event.
func (w *world) keptByDraining(p *ring.Partition) (count int) {
	for _, r := range w.atLastEvent.Partitions[p.ID].InSync {
		if m := w.table().Member(r.Node); w.live(r) != nil && m.State == ring.MemberDraining {
			count++
		}
	}
	return count
}

// checkZones verifies that no zone has two copies of a partition more than another zone with a free node.
func (w *world) checkZones() {
	zoneOf, sizes := map[ring.NodeID]string{}, map[string]int{}
	for i := range w.table().Members {
		m := &w.table().Members[i]
		zoneOf[m.Node] = m.Zone
		if m.Zone == "" {
			zoneOf[m.Node] = "node " + string(m.Node)
		}
		if m.State == ring.MemberUp {
			sizes[zoneOf[m.Node]]++
		}
	}
	for i := range w.table().Partitions {
		counts, most, least := map[string]int{}, 0, math.MaxInt
		for _, r := range w.table().Partitions[i].InSync {
			counts[zoneOf[r.Node]]++
			most = max(most, counts[zoneOf[r.Node]])
		}
		for zone, size := range sizes {
			if counts[zone] < size {
				least = min(least, counts[zone])
			}
		}
		if least < most-1 {
			w.bad("partition %d has %d copies in one zone and %d in another that could take one", i, most, least)
		}
	}
}

// spread returns the highest count divided by the mean, for nodes that are not draining.
func (w *world) spread(counts map[ring.NodeID]int) float64 {
	highest, total, nodes := 0, 0, 0
	for i := range w.table().Members {
		if m := &w.table().Members[i]; m.State != ring.MemberDraining {
			highest, total, nodes = max(highest, counts[m.Node]), total+counts[m.Node], nodes+1
		}
	}
	return float64(highest) / (float64(total) / float64(nodes))
}
