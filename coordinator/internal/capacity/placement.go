package capacity

import (
	"math"
	"slices"

	"github.com/kringdb/kring/ring"
)

// maxPeers is the largest number of peers for which the cost of writes was measured.
const maxPeers = 11

// share is the part of the cluster's load that one node has.
type share struct {
	primary float64 // the load of the partitions of which it is the primary
	copy    float64 // the load of those of which it has a copy
}

// placement says where the load of the partitions is.
type placement struct {
	shares map[ring.NodeID]share // only nodes with copies
	// writeFactor is the cost of writes, relative to a cluster of three nodes.
	writeFactor float64
}

// newPlacement returns the placement of these shares. The more peers a node has, the smaller are its frames to each.
func newPlacement(shares map[ring.NodeID]share, groupSize uint32) placement {
	nodes := float64(len(shares))
	if size := float64(groupSize); size > 0 && nodes >= size {
		nodes /= math.Floor(nodes / size)
	}
	return placement{shares: shares, writeFactor: math.Sqrt(min(max(nodes-1, 2), maxPeers) / 2)}
}

// partitionLoads returns each partition's part of the load. measured is some seconds old and may be nil, so the part of
// the present requests that it does not explain is spread evenly.
func partitionLoads(partitions int, measured []float64, requests float64) []float64 {
	loads, total := make([]float64, partitions), 0.0
	copy(loads, measured)
	for _, load := range loads {
		total += load
	}
	rest := max(requests-total, 1)
	for i := range loads {
		loads[i] = (loads[i] + rest/float64(partitions)) / (total + rest)
	}
	return loads
}

// placementOf returns the placement of a partition map.
func (m *Model) placementOf(t *ring.Table) placement {
	shares := make(map[ring.NodeID]share, len(t.Members))
	for i := range t.Partitions {
		p := &t.Partitions[i]
		for _, r := range t.Copies(p) {
			s := shares[r.Node]
			s.copy += m.loads[i]
			if r == p.Primary {
				s.primary += m.loads[i]
			}
			shares[r.Node] = s
		}
	}
	return newPlacement(shares, t.Settings.GroupSize)
}

// afterFailover returns the placement once the other copies have replaced the primaries of a node.
func (m *Model) afterFailover(lost ring.NodeID) placement {
	shares := make(map[ring.NodeID]share, len(m.present.shares))
	for id, s := range m.present.shares {
		if id != lost {
			shares[id] = s
		}
	}
	for i := range m.table.Partitions {
		p := &m.table.Partitions[i]
		if p.Primary.Node != lost {
			continue
		}
		for _, r := range p.InSync {
			if s, stays := shares[r.Node]; stays {
				s.primary += m.loads[i] / float64(len(p.InSync)-1)
				shares[r.Node] = s
			}
		}
	}
	return newPlacement(shares, m.table.Settings.GroupSize)
}

// balanced returns the placement that a cluster of these members reaches, without making a plan.
func (m *Model) balanced(members []ring.Member) placement {
	settings := m.table.Settings
	rank := func(i int) int { return settings.PrimaryZones.Index(members[i].Zone) }
	bestRank, weights := math.MaxInt, make([]float64, len(members))
	for i := range members {
		bestRank = min(bestRank, rank(i))
	}
	total := 0.0
	for i := range members {
		if rank(i) == bestRank {
			weights[i] = float64(max(members[i].Weight, 1))
			total += weights[i]
		}
	}
	hottest := slices.Max(m.loads) // no number of nodes divides one partition
	shares := make(map[ring.NodeID]share, len(members))
	for i, copies := range ring.EvenShares(members, int(settings.Replicas)) {
		s := share{primary: weights[i] / total, copy: copies}
		if s.primary > 0 {
			s.primary, hottest = max(s.primary, hottest), 0
		}
		shares[members[i].Node] = s
	}
	return newPlacement(shares, settings.GroupSize)
}
