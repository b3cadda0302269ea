package ring

import "iter"

// levelLarge evens out the copies of large partitions.
func (p *placer) levelLarge() {
	if len(p.large.parts) == 0 {
		return
	}
	s := &scale{bins: make([]bin, len(p.nodes)), weight: func(part *placedPartition) float64 { return part.large }}
	for i := range p.nodes {
		s.bins[i].fair = p.weightOfShare(p.nodes[i].copies.fair)
	}
	for _, part := range p.large.parts {
		for _, h := range part.holders {
			s.put(part, h.node)
		}
	}
	s.level(func(from int32) bool {
		next, found := s.bestStep(from, p.copyTakers)
		if found {
			s.move(next)
			p.replace(next.part, from, next.to)
		}
		return found
	})
	p.setBounds()
}

// weightOfShare converts a number of partitions to their weight if all were equal.
func (p *placer) weightOfShare(partitions float64) float64 {
	return partitions / float64(len(p.partitions)) * WholeWeight
}

// copyTakers returns the nodes to which the copy of part on a node may move for balance.
func (p *placer) copyTakers(part *placedPartition, from int32, wanted func(int32) bool) iter.Seq[int32] {
	nodes := len(p.nodes)
	if !p.movable(part, part.holder(from)) {
		nodes = 0
	}
	return among(nodes, wanted, func(to int32) bool {
		return !part.holds(to) && p.keepsPlace(part, from, to) && p.nodes[to].takes(part)
	})
}

// largeRatio returns how full n is of large copies after adding more weight. It compares only with that of other nodes.
func (n *placedNode) largeRatio(more float64) float64 {
	return (n.large + more) / max(n.copies.fair, 1e-9)
}
