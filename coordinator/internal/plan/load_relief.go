package plan

import (
	"cmp"
	"slices"

	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/ring"
)

// followerLoadFraction is the part of a primary's work that a follower has too, if half of the requests are writes.
const followerLoadFraction = 1.0 / 3

// sortByLoadRelief sorts each queue of partitions, so that the moves with the most relief for each byte come first.
//
// A move shifts the work of a follower to its joiner. If the joiner is the planned primary, a handover then shifts the larger rest. The
// relief is that work, times the difference between the loads of the two nodes. So a busy node gives first, an empty one takes first, and
// a hot partition moves before an ordinary one. Moves in progress count as done.
func (m *Plan) sortByLoadRelief(in *Input, queues [][]ring.PartitionID) {
	if !slices.ContainsFunc(queues, func(queue []ring.PartitionID) bool { return len(queue) > 1 }) {
		return
	}
	weights := partitionLoads(in)
	loads := m.nodeLoads(in.Table, weights)
	reliefs := make([]float64, len(weights))
	for _, queue := range queues {
		for _, id := range queue {
			v := &m.diffs[id]
			to := v.toAdd[0]
			relief := followerLoadFraction * (loads[v.replacedCopy(0).Node] - loads[to.Node])
			if m.targets[id].primary == to {
				relief += (1 - followerLoadFraction) * (loads[in.Table.Partitions[id].Primary.Node] - loads[to.Node])
			}
			reliefs[id] = relief * weights[id] / float64(in.copyBytesOf(id)+movecost.CopyCPUBytes)
		}
		slices.SortStableFunc(queue, func(a, b ring.PartitionID) int { return cmp.Compare(reliefs[b], reliefs[a]) })
	}
}

// partitionLoads returns the weight of each partition's requests.
func partitionLoads(in *Input) []float64 {
	hot, partitions := in.Weights.Load.Heavy, len(in.Table.Partitions)
	rest := float64(ring.WholeWeight)
	for _, h := range hot {
		rest -= float64(h.Weight)
	}
	weights := slices.Repeat([]float64{max(rest, 1) / float64(max(partitions-len(hot), 1))}, partitions)
	for _, h := range hot {
		if int(h.Partition) < partitions {
			weights[h.Partition] = float64(h.Weight)
		}
	}
	return weights
}

// nodeLoads returns the work of each node after the moves in progress, relative to the node's weight.
func (m *Plan) nodeLoads(t *ring.Table, weights []float64) map[ring.NodeID]float64 {
	loads := make(map[ring.NodeID]float64, len(m.members))
	for i := range t.Partitions {
		holders, primary := t.Partitions[i].InSync, t.Partitions[i].Primary
		if v := &m.diffs[i]; !v.idle && len(v.toAdd) == 0 {
			holders, primary = m.targets[i].holders, m.targets[i].primary
		}
		for _, r := range holders {
			loads[r.Node] += followerLoadFraction * weights[i]
		}
		loads[primary.Node] += (1 - followerLoadFraction) * weights[i]
	}
	for i := range m.members {
		loads[m.members[i].Node] /= float64(max(m.members[i].Weight, 1))
	}
	return loads
}
