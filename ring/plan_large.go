package ring

import "iter"

// balanceLarge evens out the copies of large partitions.
func (p *placer) balanceLarge() {
	if len(p.large.parts) == 0 {
		return
	}
	s := &binBalancer{bins: make([]bin, len(p.nodes)), weight: func(part *placedPartition) float64 { return part.largeWeight }}
	for i := range p.nodes {
		s.bins[i].fairShare = p.weightOfShare(p.nodes[i].copies.fairShare)
	}
	for _, part := range p.large.parts {
		for _, h := range part.holders {
			s.addToBin(part, h.node)
		}
	}
	s.balance(func(from int32) bool {
		next, found := s.bestMove(from, p.copyReceivers)
		if found {
			s.applyMove(next)
			p.replaceCopy(next.part, from, next.to)
		}
		return found
	})
	p.setCopyBounds()
}

// weightOfShare converts a number of partitions to their weight if all were equal.
func (p *placer) weightOfShare(partitions float64) float64 {
	return partitions / float64(len(p.partitions)) * WholeWeight
}

// copyReceivers returns the nodes to which the copy of part on a node may move for balance.
func (p *placer) copyReceivers(part *placedPartition, from int32, wanted func(int32) bool) iter.Seq[int32] {
	nodes := len(p.nodes)
	if !p.movable(part, part.holderOn(from)) {
		nodes = 0
	}
	return filterIndexes(nodes, wanted, func(to int32) bool {
		return !part.hasCopyOn(to) && p.keepsGroupAndSpread(part, from, to) && p.acceptsForBalance(part, to)
	})
}

// largeLoadRatio returns how full n is of large copies after adding more weight. It compares only with that of other nodes.
func (n *placedNode) largeLoadRatio(more float64) float64 {
	return (n.largeWeight + more) / max(n.copies.fairShare, 1e-9)
}
