package plan

import (
	"math"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// Failover returns the configuration changes for lost replicas. A replica is lost if its node has failed or has another
// disk now. Failover is pure: the same partition map and view give the same changes. After the coordinators have
// decided them, it returns none.
//
//   - A lost primary is replaced by an in-sync replica of the best rank. Among these, the preferred node is first choice
//     while it has fewer primaries than its share. Otherwise the node with the fewest primaries for its share is chosen.
//   - Lost replicas leave the in-sync set while at least min_insync replicas stay: first those whose disk is gone, then
//     the old primary. If its node still has the disk, the replica becomes a joiner and returns automatically. If fewer
//     than min_insync live replicas are left, or only one, it stays in sync: see mayDropSilent.
//   - A partition without a live in-sync replica stays unchanged, so that the first replica to return can continue.
//
// preferred may be nil.
func Failover(t *ring.Table, v View, preferred []ring.NodeID) []*kringv1.ChangePartitionCommand {
	living := ReplicasWhere(t, func(m *ring.Member) bool { return v[m.Node].Health != Failed })
	var counts *primaryCounts // nil until a primary is lost
	var changes []*kringv1.ChangePartitionCommand
	for i := range t.Partitions {
		p := &t.Partitions[i]
		if living.HasAll(p.InSync) && living.HasAll(p.Joining) || !hasLostReplica(t, v, p) {
			continue
		}
		next := p.Clone()
		next.Released = false
		why := ""
		if v.isLost(t, p.Primary) {
			owner := ring.NodeID("")
			if i < len(preferred) {
				owner = preferred[i]
			}
			if counts == nil {
				counts = countPrimaries(t, v)
			}
			primary, ok := counts.choosePrimary(t, v, p, owner)
			if !ok {
				continue
			}
			next.Primary = primary
			why = "the primary " + string(p.Primary.Node) + " is lost"
		}
		if demoted := removeLostReplicas(t, v, &next, p.Primary); demoted != "" && why == "" {
			why = "the follower " + string(demoted) + " is lost"
		}
		if why == "" && len(next.Joining) != len(p.Joining) {
			why = "a joiner's disk is gone"
		}
		if why != "" {
			changes = append(changes, changeCommand(&next, why))
		}
	}
	return changes
}

// changeCommand returns the change from p's epoch to p.
func changeCommand(p *ring.Partition, why string) *kringv1.ChangePartitionCommand {
	return &kringv1.ChangePartitionCommand{ExpectedEpoch: uint64(p.Epoch), Desired: ringpb.FromPartition(p), Reason: why}
}

// hasLostReplica reports whether p has a lost in-sync replica or a joiner whose disk is gone. Joiners on failed nodes may
// stay: they cost nothing.
func hasLostReplica(t *ring.Table, v View, p *ring.Partition) bool {
	return slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return v.isLost(t, r) }) ||
		slices.ContainsFunc(p.Joining, func(r ring.Replica) bool { return !t.Holds(r) })
}

// removeLostReplicas removes lost replicas from p's in-sync set as far as min_insync allows, and joiners whose disk is gone. p's
// primary stays. It returns the node of the first replica removed from the in-sync set, or "".
func removeLostReplicas(t *ring.Table, v View, p *ring.Partition, oldPrimary ring.Replica) (first ring.NodeID) {
	p.Joining = slices.DeleteFunc(p.Joining, func(r ring.Replica) bool { return !t.Holds(r) })
	stays := func(r ring.Replica) bool { return r == p.Primary || !v.isLost(t, r) }
	lost := slices.DeleteFunc(slices.Clone(p.InSync), stays)
	if !v.mayDropSilent(t, p.InSync) {
		lost = slices.DeleteFunc(lost, t.Holds)
	}
	rank := func(r ring.Replica) int {
		switch {
		case !t.Holds(r):
			return 0
		case r == oldPrimary:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(lost, func(a, b ring.Replica) int { return rank(a) - rank(b) })
	for _, r := range lost {
		if len(p.InSync) <= int(t.Settings.MinInSync) {
			break
		}
		p.InSync = slices.DeleteFunc(p.InSync, func(m ring.Replica) bool { return m == r })
		if t.Holds(r) {
			p.Joining = append(p.Joining, r)
		}
		if first == "" {
			first = r.Node
		}
	}
	return first
}

// mayDropSilent reports whether replicas that are silent, but may return, may leave an in-sync set in which those of
// remaining stay. Failovers and plans both obey it.
//
// If too few healthy replicas remain to serve, a smaller set would not help. The same applies if only one remains. It
// may have just started with an older copy of its data directory (rule 27), and decides itself when to continue
// without the others.
//
// Suspect replicas do not count. If all nodes fail together, their failures are noticed one after the other.
// Demoting the first would make the partition wait for the others after the restart.
func (v View) mayDropSilent(t *ring.Table, remaining []ring.Replica) bool {
	healthy := Filter(remaining, func(r ring.Replica) bool { return t.Holds(r) && v[r.Node].Health == Healthy })
	return len(healthy) >= max(2, int(t.Settings.MinInSync))
}

// primaryCounts counts the primaries on each node.
type primaryCounts struct {
	counts       map[ring.NodeID]int
	targetCounts map[ring.NodeID]float64 // planned number of primaries by weight, for nodes that may be primaries
}

// countPrimaries counts the primaries. It omits lost ones, because Failover replaces them.
func countPrimaries(t *ring.Table, v View) *primaryCounts {
	c := &primaryCounts{counts: map[ring.NodeID]int{}, targetCounts: map[ring.NodeID]float64{}}
	for i := range t.Partitions {
		if r := t.Partitions[i].Primary; !v.isLost(t, r) {
			c.counts[r.Node]++
		}
	}
	total := 0.0
	for i := range t.Members {
		if m := &t.Members[i]; v.MayBePrimary(m) {
			c.targetCounts[m.Node] = nodeWeightOf(m)
			total += nodeWeightOf(m)
		}
	}
	for id := range c.targetCounts {
		c.targetCounts[id] *= float64(len(t.Partitions)) / total
	}
	return c
}

func nodeWeightOf(m *ring.Member) float64 {
	if m.Weight == 0 {
		return ring.DefaultWeight
	}
	return float64(m.Weight)
}

// choosePrimary returns the in-sync replica that becomes p's primary: one of the best rank. A lost replica is never chosen.
func (c *primaryCounts) choosePrimary(t *ring.Table, v View, p *ring.Partition, owner ring.NodeID) (chosen ring.Replica, ok bool) {
	bestRank, bestRatio := 0, 0.0
	for _, r := range p.InSync {
		if v.isLost(t, r) {
			continue
		}
		m, share := t.Member(r.Node), c.targetCounts[r.Node]
		rank, ratio := t.Settings.PrimaryRank(v.Standing(m), m.Zone), float64(c.counts[r.Node]+1)/max(share, 1)
		if r.Node == owner && float64(c.counts[r.Node]) < math.Floor(share) {
			ratio = 0
		}
		better := rank < bestRank || rank == bestRank && ratio < bestRatio
		if !ok || better {
			chosen, bestRank, bestRatio, ok = r, rank, ratio, true
		}
	}
	if ok {
		c.counts[chosen.Node]++
	}
	return chosen, ok
}
