package ring

import (
	"iter"
	"math"
)

// The desired primary of a hot partition is the holder that should be its primary once all holders are in sync. The
// plan chooses the desired primaries before it balances the copies, and then leaves their copies where they are.

// hotBalancer evens out the desired primaries.
type hotBalancer struct {
	binBalancer
	*placer
	// Handovers of ordinary partitions can vary a node's load between these two, on top of its hot partitions.
	minOrdinaryLoad, maxOrdinaryLoad []float64
}

// balanceHotByHandover chooses the desired primaries, by handovers alone.
func (p *placer) balanceHotByHandover() {
	if len(p.hot.parts) > 0 {
		s := p.newHotBalancer()
		s.balance(s.handOver)
	}
}

// balanceHotWithMoves is balanceHotByHandover, but it also moves copies of hot partitions where handovers leave a node far from its share.
func (p *placer) balanceHotWithMoves() {
	if len(p.hot.parts) > 0 {
		s := p.newHotBalancer()
		s.balance(s.handOver)
		s.balance(func(from int32) bool { return s.handOver(from) || s.moveCopy(from) })
	}
}

// newHotBalancer gives each hot partition a desired primary. That is its present one if possible, and otherwise the
// holder with the least load.
func (p *placer) newHotBalancer() *hotBalancer {
	s := &hotBalancer{
		binBalancer: binBalancer{bins: make([]bin, len(p.nodes)), weight: func(part *placedPartition) float64 { return part.hotWeight }},
		placer:      p, minOrdinaryLoad: make([]float64, len(p.nodes)), maxOrdinaryLoad: make([]float64, len(p.nodes)),
	}
	p.setPrimaryRanks(func(holder) bool { return true })
	whole := 1 + p.nearReadWeight(func(n *placedNode) bool { return n.primaries.fairShare > 0 })/WholeWeight
	for i := range p.nodes {
		s.bins[i] = bin{fairShare: p.weightOfShare(p.nodes[i].primaries.fairShare) * whole, load: p.nodes[i].nearReadWeight}
	}
	s.computeOrdinaryLoads()
	for _, part := range p.hot.parts {
		if part.desiredPrimary != none && !p.nodes[part.desiredPrimary].eligibleAsPrimary(part) {
			part.desiredPrimary = none
		}
		if part.desiredPrimary != none {
			s.addToBin(part, part.desiredPrimary)
		}
	}
	for _, part := range p.hot.parts {
		if part.desiredPrimary != none {
			continue
		}
		least := math.Inf(1)
		for to := range s.primaryCandidates(part, none, func(to int32) bool { return s.binBalancer.loadRatio(to, part.hotWeight) < least }) {
			part.desiredPrimary, least = to, s.binBalancer.loadRatio(to, part.hotWeight)
		}
		if part.desiredPrimary != none {
			s.addToBin(part, part.desiredPrimary)
		}
	}
	return s
}

// nearReadWeight returns the weight of the near reads of some nodes.
func (p *placer) nearReadWeight(counts func(*placedNode) bool) (sum float64) {
	for i := range p.nodes {
		sum += p.nodes[i].nearReadWeight * float64(oneIf(counts(&p.nodes[i])))
	}
	return sum
}

func (b *hotBalancer) computeOrdinaryLoads() {
	for i := range b.partitions {
		part, able, last := &b.partitions[i], 0, none
		for _, h := range part.holders {
			if part.hotWeight == 0 && b.nodes[h.node].eligibleAsPrimary(part) {
				b.maxOrdinaryLoad[h.node] += b.hot.ordinaryWeight
				able, last = able+1, h.node
			}
		}
		if able == 1 {
			b.minOrdinaryLoad[last] += b.hot.ordinaryWeight
		}
	}
}

// primaryCandidates returns the holders that could be the desired primary of part.
func (b *hotBalancer) primaryCandidates(part *placedPartition, from int32, wanted func(int32) bool) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for _, h := range part.holders {
			if h.node != from && b.nodes[h.node].eligibleAsPrimary(part) && wanted(h.node) && !yield(h.node) {
				return
			}
		}
	}
}

// overloaded reports whether a node would stay far above its share, even if it gave all ordinary primaries away.
func (b *hotBalancer) overloaded(node int32) bool {
	return b.binBalancer.loadRatio(node, b.minOrdinaryLoad[node]) > 1+2*balanceTolerance
}

// underloaded reports whether a node would stay far below its share, even if it took all ordinary primaries.
func (b *hotBalancer) underloaded(node int32) bool {
	return b.binBalancer.loadRatio(node, b.maxOrdinaryLoad[node]) < 1-2*balanceTolerance
}

func (b *hotBalancer) setDesiredPrimary(next binMove) {
	b.applyMove(next)
	next.part.desiredPrimary = next.to
}

func (b *hotBalancer) handOver(from int32) bool {
	next, found := b.bestMove(from, b.primaryCandidates)
	if found {
		b.setDesiredPrimary(next)
	}
	if found || !b.overloaded(from) {
		return found
	}
	steps := b.findMoveChain(from, b.primaryCandidates)
	for _, next := range steps {
		b.setDesiredPrimary(next)
	}
	return len(steps) > 0
}

// mayMoveForLoad reports whether copies of a hot partition may move for its load. Those of a large one follow its bytes.
func (p *placer) mayMoveForLoad(part *placedPartition) bool {
	return part.largeWeight == 0 && part.bytes <= p.maxHotMoveBytes
}

// moveCopy gives a hot partition of from to a node without a copy.
func (b *hotBalancer) moveCopy(from int32) bool {
	overloaded := b.overloaded(from)
	next, found := b.bestMove(from, func(part *placedPartition, _ int32, wanted func(int32) bool) iter.Seq[int32] {
		nodes := len(b.nodes)
		if !b.mayMoveForLoad(part) {
			nodes = 0
		}
		return filterIndexes(nodes, wanted, func(to int32) bool {
			n := &b.nodes[to]
			return (overloaded || b.underloaded(to)) && !part.hasCopyOn(to) && n.eligibleAsPrimary(part) &&
				b.pickHolderToReplace(part, to) != none && b.acceptsForBalance(part, to)
		})
	})
	if found {
		b.replaceCopy(next.part, b.pickHolderToReplace(next.part, next.to), next.to)
		b.setDesiredPrimary(next)
	}
	return found
}

// pickHolderToReplace returns the holder whose copy of part should move to a node, or none.
func (p *placer) pickHolderToReplace(part *placedPartition, to int32) int32 {
	return p.pickCopyToEvict(part, func(h holder) bool { return p.movable(part, h) && p.keepsGroupAndSpread(part, h.node, to) }).node
}

// isPinnedTo reports whether the copy of part on node is exempt from the balance of ordinary copies.
func (part *placedPartition) isPinnedTo(node int32) bool {
	return part.largeWeight > 0 || part.desiredPrimary == node
}
