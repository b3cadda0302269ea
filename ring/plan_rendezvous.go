package ring

import "math"

// rendezvousCost returns the cost of a node for a partition by weighted rendezvous hashing; lower is better. Every pair has a random but
// fixed cost, so the order of two nodes does not depend on other nodes. The larger a node's share, the more often it is the cheapest.
func (p *placer) rendezvousCost(id PartitionID, node int32) float64 {
	hash := splitMix64(p.nodes[node].hashSeed ^ splitMix64(uint64(id)+1))
	if p.equalShares {
		return float64(hash >> 1)
	}
	uniform := (float64(hash>>11) + 0.5) / (1 << 53) // lies in (0, 1)
	return -math.Log(uniform) / p.nodes[node].copies.fairShare
}

// splitMix64 is the finalizer of splitmix64: each bit of the result depends on all bits of x.
func splitMix64(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
