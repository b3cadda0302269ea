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
		if part.primary != none && p.nodes[part.primary].rank > part.rank && p.fewestPrimaries(part) != none {
			part.primary = none // another holder is better
		}
		if part.lead != none && p.canBePrimary(part, part.lead) {
			part.primary = part.lead
		}
		if part.primary != none {
			p.nodes[part.primary].primaries.count(part.hot, 1)
		}
	}
	p.eachWithoutPrimary(func(part *placedPartition) {
		if owner := part.owner; owner != none && p.canBePrimary(part, owner) && p.nodes[owner].primaries.canTake() {
			p.setPrimary(part, owner)
		}
	})
	p.eachWithoutPrimary(func(part *placedPartition) {
		if node := p.fewestPrimaries(part); node != none {
			p.setPrimary(part, node)
		} else if at := slices.IndexFunc(part.holders, func(h holder) bool { return h.data }); at >= 0 { // all are away
			p.setPrimary(part, part.holders[at].node)
		}
	})
	p.returnToOwners()
	p.levelPrimaries()
	p.returnToOwners() // otherwise the next plan would use the room that levelling has left
	if p.prefersZones {
		p.fillPrimaries()
	}
}

// setRanks finds the best rank of each partition, among the holders that count. The nodes of a rank share its partitions by weight,
// whatever their zones make of their copies.
func (p *placer) setRanks(counts func(holder) bool) {
	partitions, shares := map[int]float64{}, map[int]float64{}
	for i := range p.partitions {
		part := &p.partitions[i]
		part.rank = math.MaxInt
		for _, h := range part.holders {
			if counts(h) {
				part.rank = min(part.rank, p.nodes[h.node].rank)
			}
		}
		partitions[part.rank]++
	}
	shareOf := func(n *placedNode) float64 { return max(n.copies.weight*float64(oneIf(n.counts)), 1) } // each may have copies
	for i := range p.nodes {
		shares[p.nodes[i].rank] += shareOf(&p.nodes[i])
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		n.primaries.fair = shareOf(n) / shares[n.rank] * partitions[n.rank]
	}
}

// setPrimaryShares sets how many ordinary primaries each node should have.
func (p *placer) setPrimaryShares() {
	p.setRanks(func(h holder) bool { return h.data })
	for i := range p.nodes {
		q := &p.nodes[i].primaries
		q.weight, q.share, q.offset = q.fair, q.fair, p.hot.inUnits(p.nodes[i].near)
	}
	if len(p.hot.parts)+len(p.large.parts) > 0 || p.near(func(*placedNode) bool { return true }) > 0 {
		p.makeUpForHeavy()
	}
	for i := range p.nodes {
		q := &p.nodes[i].primaries
		q.setBounds(slack)
		// With few partitions, rounding up would let a node be primary of far more than 1.10 of its share.
		q.high = min(q.high, max(q.tight, int(float64((q.share+q.offset)*(1+2*slack))-q.offset)))
	}
}

// makeUpForHeavy corrects the shares of ordinary primaries. A node with hot partitions or near reads gets fewer. So does one that has few ordinary
// copies beside its large ones.
func (p *placer) makeUpForHeavy() {
	ordinary, ofRank := map[int]float64{}, map[int][]*quota{}
	for i := range p.partitions {
		switch part := &p.partitions[i]; {
		case part.lead != none:
			p.nodes[part.lead].primaries.offset += p.hot.inUnits(part.hot)
		case part.hot == 0:
			ordinary[part.rank]++
			for _, h := range part.holders {
				p.nodes[h.node].primaries.most += float64(oneIf(h.data && p.nodes[h.node].rank == part.rank))
			}
		}
	}
	for i := range p.nodes {
		ofRank[p.nodes[i].rank] = append(ofRank[p.nodes[i].rank], &p.nodes[i].primaries)
	}
	for rank, quotas := range ofRank {
		pourOver(quotas, ordinary[rank])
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
		p.nodes[part.primary].primaries.count(part.hot, -1)
	}
	part.primary = node
	p.nodes[node].primaries.count(part.hot, 1)
}

// canBePrimary reports whether node has part's data in the plan and may become primary.
func (p *placer) canBePrimary(part *placedPartition, node int32) bool {
	return p.nodes[node].mayLead(part) && part.holder(node).data
}

// mayLead reports whether n answers, and no holder of part has a better rank.
func (n *placedNode) mayLead(part *placedPartition) bool {
	return n.rank == part.rank && n.standing < StandingAway
}

// fewestPrimaries returns the holder that can be primary of part and is primary of the fewest partitions for its share, or
// none.
func (p *placer) fewestPrimaries(part *placedPartition) int32 {
	best, ratio := none, 0.0
	for _, h := range part.holders {
		n := &p.nodes[h.node]
		if !h.data || !n.mayLead(part) {
			continue
		}
		r := float64(n.primaries.load+1) / n.primaries.share
		if best == none || r < ratio || r == ratio && h.node < best {
			best, ratio = h.node, r
		}
	}
	return best
}

// returnToOwners makes the preferred owner primary if both nodes then stay within their slack. One return can
// make room for another, so it repeats until none is possible.
func (p *placer) returnToOwners() {
	for returned := true; returned; { // terminates: each return gives one more partition to its owner
		returned = false
		for i := range p.partitions {
			part := &p.partitions[i]
			if part.offline || part.hot > 0 || part.owner == none || part.owner == part.primary || !p.canBePrimary(part, part.owner) {
				continue
			}
			giver, taker := &p.nodes[part.primary], &p.nodes[part.owner]
			if taker.primaries.canTake() && giver.primaries.canGive() {
				p.setPrimary(part, part.owner)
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
			if part.hot == 0 && taker.primaries.lacks() && giver.primaries.canGive() && p.canBePrimary(part, h.node) {
				p.setPrimary(part, h.node)
			}
		}
	}
}

// levelPrimaries moves primaries away from nodes that have more than their cap. If necessary it does so over several
// nodes: a hands b a partition that b also holds, and b hands another one to c.
func (p *placer) levelPrimaries() {
	primaryOf := make([][]*placedPartition, len(p.nodes))
	for i := range p.partitions {
		if part := &p.partitions[i]; !part.offline && part.hot == 0 {
			primaryOf[part.primary] = append(primaryOf[part.primary], part)
		}
	}
	noShare, noRoom := make([]bool, len(p.nodes)), make([]bool, len(p.nodes))
	for i := range p.nodes {
		for n := &p.nodes[i]; n.standing < StandingAway && n.primaries.exceeds(); {
			if !p.passOn(int32(i), primaryOf, false, noShare) && !p.passOn(int32(i), primaryOf, true, noRoom) {
				break
			}
		}
	}
}

// handover is how a search reached a node: node from gives part to it.
type handover struct {
	from int32
	part *placedPartition
}

// passOn takes one primary from node, along the shortest chain of co-holders. The chain ends at a
// node below its share or, if need is set, below its cap. passOn reports whether there is such a chain.
// If there is none, it adds the nodes that it has reached to deadEnds. No later handover opens a way out of those nodes.
func (p *placer) passOn(node int32, primaryOf [][]*placedPartition, need bool, deadEnds []bool) bool {
	if deadEnds[node] {
		return false
	}
	came := make([]handover, len(p.nodes))
	queue := []int32{node}
	for next := 0; next < len(queue); next++ {
		at := queue[next]
		for _, part := range primaryOf[at] {
			if part.primary != at {
				continue
			}
			for _, h := range part.holders {
				if h.node == node || deadEnds[h.node] || came[h.node].part != nil || !h.data || !p.nodes[h.node].mayLead(part) {
					continue
				}
				came[h.node] = handover{at, part}
				if n := &p.nodes[h.node]; float64(n.primaries.load+1) <= n.primaries.share || need && n.primaries.canTake() {
					for to := h.node; to != node; to = came[to].from {
						p.setPrimary(came[to].part, to)
						primaryOf[to] = append(primaryOf[to], came[to].part) // its giver lists it too, and skips it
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
