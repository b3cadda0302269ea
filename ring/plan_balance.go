package ring

import (
	"container/heap"
	"slices"
)

// dropSurplus removes copies from partitions that have too many, joiners included. This is the last step of a move. A
// plan removes at most one live copy with data from a partition, and never the last one.
func (p *placer) dropSurplus() {
	for _, part := range p.large.parts { // first, because the bounds of the others follow from them
		p.dropSurplusOf(part)
	}
	if len(p.large.parts) > 0 {
		p.setCopyBounds()
	}
	for i := range p.partitions {
		p.dropSurplusOf(&p.partitions[i])
	}
}

func (p *placer) dropSurplusOf(part *placedPartition) {
	for !part.offline && !part.keepsSource && part.fullyReplicated && len(part.holders) > p.copiesPerPartition {
		h := p.pickCopyToEvict(part, func(holder) bool { return true })
		isLiveCopy := h.hasData && p.nodes[h.node].alive
		if isLiveCopy && (!p.mayEvict(part, h) || part.copiesWithData() == 1) {
			return
		}
		p.removeCopy(part, h.node)
	}
}

func (part *placedPartition) copiesWithData() (count int) {
	for _, h := range part.holders {
		count += oneIf(h.hasData)
	}
	return count
}

// evacuateNodes moves at most one copy of each partition: off draining and full nodes for ReasonDrain, and otherwise off yielding
// ones. An operator has decided a drain, and a full node takes no writes, so any node with room may receive these copies. A
// yielding node keeps its copy unless the new place is better in every respect.
func (p *placer) evacuateNodes(why Reason) {
	for i := range p.partitions {
		part := &p.partitions[i]
		to := none
		from := p.pickCopyToEvict(part, func(h holder) bool {
			n := &p.nodes[h.node]
			mustLeave := n.draining || n.standing == StandingFull
			if n.hasShare || mustLeave != (why == ReasonDrain) || !h.hasData || !p.movable(part, h) {
				return false
			}
			p.computeNodeCosts(part)
			place := p.pickNodeForCopy(part, h.node, why)
			if place != none && (n.draining || p.keepsSpread(part, h.node, place)) {
				to = place
				return true
			}
			return false
		})
		if to != none {
			p.replaceCopy(part, from.node, to)
		}
	}
}

// spreadZones moves copies of partitions that are unevenly spread over machines or zones. The copy with the most
// colocation moves to a node with less, if such a node can take it.
func (p *placer) spreadZones() {
	for i := range p.partitions {
		part := &p.partitions[i]
		for !part.offline && p.spreadOnce(part) {
			continue // terminates: each move lowers the colocation of this partition
		}
	}
}

func (p *placer) spreadOnce(part *placedPartition) bool {
	from, crowd := holder{node: none}, 0
	for _, h := range part.holders {
		if !p.movable(part, h) {
			continue
		}
		count := p.colocationScore(part, h.node, h.node)
		if count > crowd || count == crowd && from.node != none && p.evictsBefore(part, h, from) {
			from, crowd = h, count
		}
	}
	if from.node == none {
		return false
	}
	p.computeNodeCosts(part)
	to := p.pickNodeForCopy(part, from.node, ReasonSpread)
	if to == none || p.colocationScore(part, to, from.node) >= crowd {
		return false
	}
	p.replaceCopy(part, from.node, to)
	return true
}

// fillUnderloaded fills nodes up to their fillGoal. New nodes need this most. The copies come from
// the most loaded holders: first of partitions that prefer the node, then in the order of rendezvous hashing.
//
// A plan moves one copy of a partition at most. If the nodes lack more than that, each first gets its part of the partitions. Otherwise
// the last node would stay empty until the next plan.
func (p *placer) fillUnderloaded() {
	lacking, movable := 0, 0
	for i := range p.nodes {
		if n := &p.nodes[i]; n.acceptsCopies {
			lacking += max(n.fillGoal()-n.copies.load, 0)
		}
	}
	for i := range p.partitions {
		movable += oneIf(p.hasMovableCopy(&p.partitions[i]))
	}
	for _, portion := range [...]int{min(movable, lacking), lacking} {
		for i := range p.nodes {
			if n := &p.nodes[i]; n.acceptsCopies && n.copies.load < n.fillGoal() {
				p.fillNode(int32(i), n.copies.load+(n.fillGoal()-n.copies.load)*portion/lacking)
			}
		}
		if portion == lacking {
			return
		}
	}
}

// hasMovableCopy reports whether part is ordinary and has a copy that may move.
func (p *placer) hasMovableCopy(part *placedPartition) bool {
	return part.largeWeight == 0 && slices.ContainsFunc(part.holders, func(h holder) bool { return p.movable(part, h) })
}

// fillNode moves copies to a node until it has as many as goal.
func (p *placer) fillNode(node int32, goal int) {
	candidates := lazySortedCandidates{unsorted: make(candidateHeap, 0, len(p.partitions))}
	for i := range p.partitions {
		part := &p.partitions[i]
		if !part.hasCopyOn(node) && p.hasMovableCopy(part) {
			candidates.unsorted = append(candidates.unsorted, candidate{part, p.nodeCost(part, node)})
		}
	}
	heap.Init(&candidates.unsorted)
	n := &p.nodes[node]
	// The first round takes partitions that prefer the node, from every holder that can spare them. Each later round
	// accepts less loaded donors, so that taking copies also levels the other nodes. If the followers' copies are not
	// enough, as in a preferred zone, the rounds repeat with the primaries' copies.
	for turn := range 2 * donorRounds {
		round, primaries := turn%donorRounds, turn >= donorRounds || p.copiesPerPartition == 1
		for c := range candidates.all {
			if n.copies.load >= goal {
				return
			}
			if round == 0 && c.cost >= 0 {
				break
			}
			if !p.acceptsForBalance(c.part, node) {
				continue
			}
			if from := p.pickDonor(c.part, node, round, primaries); from != none {
				p.replaceCopy(c.part, from, node)
			}
		}
	}
}

const donorRounds = 5

// pickDonor returns the most loaded holder of part that can give its copy to node in this round, or none.
func (p *placer) pickDonor(part *placedPartition, node int32, round int, primaries bool) int32 {
	if part.hasCopyOn(node) {
		return none
	}
	best := none
	for _, h := range part.holders {
		n := &p.nodes[h.node]
		goal := n.fillGoal()
		limits := [donorRounds]int{goal, n.copies.maxLoad, n.copies.targetLoad, int(n.copies.share), goal}
		if h.node == part.primary && !primaries || n.copies.load <= limits[round] || part.isPinnedTo(h.node) || !p.movable(part, h) ||
			!p.mayMoveForBalance(part, h.node, node) {
			continue
		}
		if best == none || n.copies.loadRatio(0) > p.nodes[best].copies.loadRatio(0) {
			best = h.node
		}
	}
	return best
}
