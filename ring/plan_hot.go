package ring

import (
	"iter"
	"math"
)

// The lead of a hot partition is the holder that should be its primary once all holders are in sync. The plan chooses the leads
// before it balances the copies, and then leaves their copies where they are.

// hotScale evens out the leads.
type hotScale struct {
	scale
	*placer
	// Handovers of ordinary partitions can bring a node's load from its leads plus bound up to its leads plus free.
	bound, free []float64
}

// levelHot chooses the leads, by handovers alone.
func (p *placer) levelHot() {
	if len(p.hot.parts) > 0 {
		s := p.newHotScale()
		s.level(s.handOver)
	}
}

// moveHot is levelHot, but it also moves copies of hot partitions where handovers leave a node far from its share.
func (p *placer) moveHot() {
	if len(p.hot.parts) > 0 {
		s := p.newHotScale()
		s.level(s.handOver)
		s.level(func(from int32) bool { return s.handOver(from) || s.moveCopy(from) })
	}
}

// newHotScale gives each hot partition a lead. That is its present one if possible, and otherwise the holder with the least load.
func (p *placer) newHotScale() *hotScale {
	s := &hotScale{
		scale:  scale{bins: make([]bin, len(p.nodes)), weight: func(part *placedPartition) float64 { return part.hot }},
		placer: p, bound: make([]float64, len(p.nodes)), free: make([]float64, len(p.nodes)),
	}
	p.setRanks(func(holder) bool { return true })
	whole := 1 + p.near(func(n *placedNode) bool { return n.primaries.fair > 0 })/WholeWeight
	for i := range p.nodes {
		s.bins[i] = bin{fair: p.weightOfShare(p.nodes[i].primaries.fair) * whole, load: p.nodes[i].near}
	}
	s.countOrdinary()
	for _, part := range p.hot.parts {
		if part.lead != none && !p.nodes[part.lead].mayLead(part) {
			part.lead = none
		}
		if part.lead != none {
			s.put(part, part.lead)
		}
	}
	for _, part := range p.hot.parts {
		if part.lead != none {
			continue
		}
		least := math.Inf(1)
		for to := range s.holderTakers(part, none, func(to int32) bool { return s.scale.ratio(to, part.hot) < least }) {
			part.lead, least = to, s.scale.ratio(to, part.hot)
		}
		if part.lead != none {
			s.put(part, part.lead)
		}
	}
	return s
}

// near returns the weight of the near reads of some nodes.
func (p *placer) near(counts func(*placedNode) bool) (sum float64) {
	for i := range p.nodes {
		sum += p.nodes[i].near * float64(oneIf(counts(&p.nodes[i])))
	}
	return sum
}

func (s *hotScale) countOrdinary() {
	for i := range s.partitions {
		part, able, last := &s.partitions[i], 0, none
		for _, h := range part.holders {
			if part.hot == 0 && s.nodes[h.node].mayLead(part) {
				s.free[h.node] += s.hot.unit
				able, last = able+1, h.node
			}
		}
		if able == 1 {
			s.bound[last] += s.hot.unit
		}
	}
}

// holderTakers returns the holders that could be the lead of part.
func (s *hotScale) holderTakers(part *placedPartition, from int32, wanted func(int32) bool) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for _, h := range part.holders {
			if h.node != from && s.nodes[h.node].mayLead(part) && wanted(h.node) && !yield(h.node) {
				return
			}
		}
	}
}

// overloaded reports whether a node would stay far above its share, even if it gave all ordinary primaries away.
func (s *hotScale) overloaded(node int32) bool { return s.scale.ratio(node, s.bound[node]) > 1+2*slack }

// starved reports whether a node would stay far below its share, even if it took all ordinary primaries.
func (s *hotScale) starved(node int32) bool { return s.scale.ratio(node, s.free[node]) < 1-2*slack }

func (s *hotScale) setLead(next step) {
	s.move(next)
	next.part.lead = next.to
}

func (s *hotScale) handOver(from int32) bool {
	next, found := s.bestStep(from, s.holderTakers)
	if found {
		s.setLead(next)
	}
	if found || !s.overloaded(from) {
		return found
	}
	steps := s.chain(from, s.holderTakers)
	for _, next := range steps {
		s.setLead(next)
	}
	return len(steps) > 0
}

// movesForLoad reports whether copies of a hot partition may move for its load. Those of a large one follow its bytes.
func (p *placer) movesForLoad(part *placedPartition) bool {
	return part.large == 0 && part.bytes <= p.movableBytes
}

// moveCopy gives a hot partition of from to a node without a copy.
func (s *hotScale) moveCopy(from int32) bool {
	overloaded := s.overloaded(from)
	next, found := s.bestStep(from, func(part *placedPartition, _ int32, wanted func(int32) bool) iter.Seq[int32] {
		nodes := len(s.nodes)
		if !s.movesForLoad(part) {
			nodes = 0
		}
		return among(nodes, wanted, func(to int32) bool {
			n := &s.nodes[to]
			return (overloaded || s.starved(to)) && !part.holds(to) && n.mayLead(part) && s.makesWay(part, to) != none && n.takes(part)
		})
	})
	if found {
		s.replace(next.part, s.makesWay(next.part, next.to), next.to)
		s.setLead(next)
	}
	return found
}

// makesWay returns the holder whose copy of part should move to a node, or none.
func (p *placer) makesWay(part *placedPartition, to int32) int32 {
	return p.leastNeeded(part, func(h holder) bool { return p.movable(part, h) && p.keepsPlace(part, h.node, to) }).node
}

// pinned reports whether the copy of part on node is exempt from the balance of ordinary copies.
func (part *placedPartition) pinned(node int32) bool { return part.large > 0 || part.lead == node }
