package weigh

import (
	"cmp"
	"slices"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

const (
	maxListedHeavy = 16 // applies to hot and to large partitions separately
	minListedLoad  = 5  // requests a second; below, chance decides which partitions a sample finds hot
)

// Balance adds a sample up by node, and lists the heaviest partitions. targets have the shares of the nodes.
func Balance(t *ring.Table, stored *kringv1.Weights, s *Sample, targets []ring.NodeTarget) *kringv1.Balance {
	hot, large := stored.GetLoad().GetPartitions(), stored.GetBytes().GetPartitions()
	b := &kringv1.Balance{HotPartitions: uint32(len(hot)), LargePartitions: uint32(len(large))}
	nodes := make(map[ring.NodeID]*kringv1.Balance_Node, len(t.Members))
	for i := range t.Members {
		n := &kringv1.Balance_Node{NodeId: string(t.Members[i].Node)}
		b.Nodes, nodes[t.Members[i].Node] = append(b.Nodes, n), n
	}
	for i := range t.Partitions {
		p, load, bytes := &t.Partitions[i], s.Load[i], uint64(s.Bytes[i])
		b.Load, b.Bytes = b.Load+load, b.Bytes+bytes
		if n := nodes[p.Primary.Node]; n != nil {
			n.Load += load
		}
		for _, r := range t.Copies(p) {
			if n := nodes[r.Node]; n != nil {
				n.Bytes += bytes
			}
		}
	}
	shared := b.Load // the load of the nodes that should be primaries
	for _, target := range targets {
		if target.LoadShare > 0 {
			shared += s.NearReads[target.Node]
		}
	}
	for _, n := range b.Nodes {
		near := s.NearReads[ring.NodeID(n.NodeId)]
		n.Load, b.Load = n.Load+near, b.Load+near
	}
	for _, target := range targets {
		if n := nodes[target.Node]; n != nil {
			n.LoadShare, n.BytesShare = target.LoadShare*shared, uint64(target.BytesShare*float64(b.Bytes))
		}
	}
	for _, id := range slices.Concat(hot[:min(len(hot), maxListedHeavy)], large[:min(len(large), maxListedHeavy)]) {
		listed := slices.ContainsFunc(b.Heavy, func(h *kringv1.HeavyPartition) bool { return h.GetPartition() == id })
		if p := t.Partition(ring.PartitionID(id)); p != nil && !listed {
			b.Heavy = append(b.Heavy, &kringv1.HeavyPartition{
				Partition: id, Primary: string(p.Primary.Node), Hot: slices.Contains(hot, id), Large: slices.Contains(large, id),
				Load: s.Load[id], Bytes: uint64(s.Bytes[id]),
			})
		}
	}
	for _, id := range hottestOnOverloadedNodes(t, s, b.GetLoad(), nodes) {
		if at := slices.IndexFunc(b.Heavy, func(h *kringv1.HeavyPartition) bool { return h.GetPartition() == uint32(id) }); at >= 0 {
			b.Heavy[at].Hot = true
			continue
		}
		b.Heavy = append(b.Heavy, &kringv1.HeavyPartition{
			Partition: uint32(id), Primary: string(t.Partitions[id].Primary.Node), Hot: true, Load: s.Load[id], Bytes: uint64(s.Bytes[id]),
		})
	}
	return b
}

// hottestOnOverloadedNodes returns the hottest partitions of the nodes that they overload. Operators see them at once,
// while the weights follow only if the load lasts. A node that only has too many primaries, as during a join, has none.
func hottestOnOverloadedNodes(t *ring.Table, s *Sample, load float64, nodes map[ring.NodeID]*kringv1.Balance_Node) (ids []int) {
	mean := load / float64(len(t.Partitions))
	aboveMean := map[ring.NodeID]float64{} // the load that the busy partitions of a node have above the mean
	for i := range t.Partitions {
		if s.Load[i] >= max(heavyFactor*mean, minListedLoad) {
			ids = append(ids, i)
			aboveMean[t.Partitions[i].Primary.Node] += s.Load[i] - mean
		}
	}
	ids = slices.DeleteFunc(ids, func(i int) bool {
		primary := t.Partitions[i].Primary.Node
		share := nodes[primary].GetLoadShare()
		excess := min(nodes[primary].GetLoad()-share, aboveMean[primary])
		return share <= 0 || excess < max(minLoadDifference, minShareDifference*share)
	})
	slices.SortStableFunc(ids, func(a, b int) int { return cmp.Compare(s.Load[b], s.Load[a]) })
	return ids[:min(len(ids), maxListedHeavy)]
}
