package ring

import (
	"math"
	"slices"
)

// choosePrimaries gives every partition a primary among the holders of the best rank that have its data.
func (p *placer) choosePrimaries() {
	p.setPrimaryShares()
	for i := range p.partitions {
		part := &p.partitions[i]
		if part.primary != none && p.nodes[part.primary].primaryRank > part.bestPrimaryRank && p.holderWithFewestPrimaries(part) != none {
			part.primary = none // another holder is better
		}
		if part.desiredPrimary != none && p.canBePrimary(part, part.desiredPrimary) {
			part.primary = part.desiredPrimary
		}
		if part.primary != none {
			p.nodes[part.primary].primaries.adjustCount(part.hotWeight, 1)
		}
	}
	p.eachWithoutPrimary(func(part *placedPartition) {
		if owner := part.preferredNode; owner != none && p.canBePrimary(part, owner) && p.nodes[owner].primaries.belowMax() {
			p.setPrimary(part, owner)
		}
	})
	p.eachWithoutPrimary(func(part *placedPartition) {
		if node := p.holderWithFewestPrimaries(part); node != none {
			p.setPrimary(part, node)
		} else if at := slices.IndexFunc(part.holders, func(h holder) bool { return h.hasData }); at >= 0 { // all are away
			p.setPrimary(part, part.holders[at].node)
		}
	})
	p.restorePreferredPrimaries()
	p.balancePrimaries()
	p.restorePreferredPrimaries() // otherwise the next plan would use the room that levelling has left
	if p.hasPrimaryZones {
		p.fillPrimaries()
	}
}

// setPrimaryRanks finds the best rank of each partition, among the holders that count. The nodes of a rank share its partitions by weight,
// whatever their zones make of their copies.
func (p *placer) setPrimaryRanks(counts func(holder) bool) {
	partitions, shares := map[int]float64{}, map[int]float64{}
	for i := range p.partitions {
		part := &p.partitions[i]
		part.bestPrimaryRank = math.MaxInt
		for _, h := range part.holders {
			if counts(h) {
				part.bestPrimaryRank = min(part.bestPrimaryRank, p.nodes[h.node].primaryRank)
			}
		}
		partitions[part.bestPrimaryRank]++
	}
	shareOf := func(n *placedNode) float64 { return max(n.copies.weight*float64(oneIf(n.hasShare)), 1) } // each may have copies
	for i := range p.nodes {
		shares[p.nodes[i].primaryRank] += shareOf(&p.nodes[i])
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		n.primaries.fairShare = shareOf(n) / shares[n.primaryRank] * partitions[n.primaryRank]
	}
}

// setPrimaryShares sets how many ordinary primaries each node should have.
func (p *placer) setPrimaryShares() {
	p.setPrimaryRanks(func(h holder) bool { return h.hasData })
	for i := range p.nodes {
		q := &p.nodes[i].primaries
		q.weight, q.share, q.heavyOffset = q.fairShare, q.fairShare, p.hot.asOrdinaryPartitions(p.nodes[i].nearReadWeight)
	}
	if len(p.hot.parts)+len(p.large.parts) > 0 || p.nearReadWeight(func(*placedNode) bool { return true }) > 0 {
		p.adjustSharesForHeavy()
	}
	for i := range p.nodes {
		q := &p.nodes[i].primaries
		q.setBounds(primaryTolerance)
		// With few partitions, rounding up would let a node be primary of far more than 1.10 of its share.
		q.maxLoad = min(q.maxLoad, max(q.targetLoad, int(float64((q.share+q.heavyOffset)*(1+2*balanceTolerance))-q.heavyOffset)))
	}
}

// adjustSharesForHeavy corrects the shares of ordinary primaries. A node with hot partitions or near reads gets fewer. So does one that has few ordinary
// copies beside its large ones.
func (p *placer) adjustSharesForHeavy() {
	ordinary, ofRank := map[int]float64{}, map[int][]*quota{}
	for i := range p.partitions {
		switch part := &p.partitions[i]; {
		case part.desiredPrimary != none:
			p.nodes[part.desiredPrimary].primaries.heavyOffset += p.hot.asOrdinaryPartitions(part.hotWeight)
		case part.hotWeight == 0:
			ordinary[part.bestPrimaryRank]++
			for _, h := range part.holders {
				p.nodes[h.node].primaries.maxShare += float64(oneIf(h.hasData && p.nodes[h.node].primaryRank == part.bestPrimaryRank))
			}
		}
	}
	for i := range p.nodes {
		ofRank[p.nodes[i].primaryRank] = append(ofRank[p.nodes[i].primaryRank], &p.nodes[i].primaries)
	}
	for rank, quotas := range ofRank {
		distributeByWeight(quotas, ordinary[rank])
	}
}

func (p *placer) eachWithoutPrimary(f func(*placedPartition)) {
	for i := range p.partitions {
		if part := &p.partitions[i]; part.primary == none && !part.offline {
			f(part)
		}
	}
}

func (p *placer) setPrimary(part *placedPartition, node int32) {
	if part.primary != none {
		p.nodes[part.primary].primaries.adjustCount(part.hotWeight, -1)
	}
	part.primary = node
	p.nodes[node].primaries.adjustCount(part.hotWeight, 1)
}

// canBePrimary reports whether node has part's data in the plan and may become primary.
func (p *placer) canBePrimary(part *placedPartition, node int32) bool {
	return p.nodes[node].eligibleAsPrimary(part) && part.holderOn(node).hasData
}

// eligibleAsPrimary reports whether n answers, and no holder of part has a better rank.
func (n *placedNode) eligibleAsPrimary(part *placedPartition) bool {
	return n.primaryRank == part.bestPrimaryRank && n.standing < StandingAway
}

// holderWithFewestPrimaries returns the holder that can be primary of part and is primary of the fewest partitions for its share, or
// none.
func (p *placer) holderWithFewestPrimaries(part *placedPartition) int32 {
	best, ratio := none, 0.0
	for _, h := range part.holders {
		n := &p.nodes[h.node]
		if !h.hasData || !n.eligibleAsPrimary(part) {
			continue
		}
		r := float64(n.primaries.load+1) / n.primaries.share
		if best == none || r < ratio || r == ratio && h.node < best {
			best, ratio = h.node, r
		}
	}
	return best
}

// restorePreferredPrimaries makes the preferred owner primary if both nodes then stay within their slack. One return can
// make room for another, so it repeats until none is possible.
func (p *placer) restorePreferredPrimaries() {
	for returned := true; returned; { // terminates: each return gives one more partition to its owner
		returned = false
		for i := range p.partitions {
			part := &p.partitions[i]
			if part.offline || part.hotWeight > 0 || part.preferredNode == none || part.preferredNode == part.primary || !p.canBePrimary(part, part.preferredNode) {
				continue
			}
			giver, taker := &p.nodes[part.primary], &p.nodes[part.preferredNode]
			if taker.primaries.belowMax() && giver.primaries.aboveMin() {
				p.setPrimary(part, part.preferredNode)
				returned = true
			}
		}
	}
}

// fillPrimaries fills nodes up to their lower bound of primaries. Without a preferred zone, the ring does that, because it names
// each node as the owner of about its share. With one, most owners are in other zones.
func (p *placer) fillPrimaries() {
	for i := range p.partitions {
		part := &p.partitions[i]
		for _, h := range part.holders {
			giver, taker := &p.nodes[part.primary], &p.nodes[h.node]
			if part.hotWeight == 0 && taker.primaries.belowMin() && giver.primaries.aboveMin() && p.canBePrimary(part, h.node) {
				p.setPrimary(part, h.node)
			}
		}
	}
}

// balancePrimaries moves primaries away from nodes that have more than their cap. If necessary it does so over several
// nodes: a hands b a partition that b also holds, and b hands another one to c.
func (p *placer) balancePrimaries() {
	primaryOf := make([][]*placedPartition, len(p.nodes))
	for i := range p.partitions {
		if part := &p.partitions[i]; !part.offline && part.hotWeight == 0 {
			primaryOf[part.primary] = append(primaryOf[part.primary], part)
		}
	}
	noShare, noRoom := make([]bool, len(p.nodes)), make([]bool, len(p.nodes))
	for i := range p.nodes {
		for n := &p.nodes[i]; n.standing < StandingAway && n.primaries.aboveMax(); {
			if !p.shedPrimaryViaChain(int32(i), primaryOf, false, noShare) && !p.shedPrimaryViaChain(int32(i), primaryOf, true, noRoom) {
				break
			}
		}
	}
}

// chainLink is how a search reached a node: node from gives part to it.
type chainLink struct {
	from int32
	part *placedPartition
}

// shedPrimaryViaChain takes one primary from node, along the shortest chain of co-holders. The chain ends at a
// node below its share or, if upToMax is set, below its cap. shedPrimaryViaChain reports whether there is such a chain.
// If there is none, it adds the nodes that it has reached to deadEnds. No later handover opens a way out of those nodes.
func (p *placer) shedPrimaryViaChain(node int32, primaryOf [][]*placedPartition, upToMax bool, deadEnds []bool) bool {
	if deadEnds[node] {
		return false
	}
	reachedBy := make([]chainLink, len(p.nodes))
	queue := []int32{node}
	for next := 0; next < len(queue); next++ {
		at := queue[next]
		for _, part := range primaryOf[at] {
			if part.primary != at {
				continue
			}
			for _, h := range part.holders {
				if h.node == node || deadEnds[h.node] || reachedBy[h.node].part != nil || !h.hasData || !p.nodes[h.node].eligibleAsPrimary(part) {
					continue
				}
				reachedBy[h.node] = chainLink{at, part}
				if n := &p.nodes[h.node]; float64(n.primaries.load+1) <= n.primaries.share || upToMax && n.primaries.belowMax() {
					for to := h.node; to != node; to = reachedBy[to].from {
						p.setPrimary(reachedBy[to].part, to)
						// Its donor lists it too, and skips it.
						primaryOf[to] = append(primaryOf[to], reachedBy[to].part)
					}
					return true
				}
				queue = append(queue, h.node)
			}
		}
	}
	for _, at := range queue {
		deadEnds[at] = true
	}
	return false
}
