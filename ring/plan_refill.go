package ring

import (
	"cmp"
	"math"
	"slices"
)

// addMissingCopies gives every partition its missing copies. Partitions with the fewest copies come first.
func (p *placer) addMissingCopies() {
	order := make([]*placedPartition, 0, len(p.partitions))
	for i := range p.partitions {
		if part := &p.partitions[i]; !part.offline && len(part.holders) < p.copiesPerPartition {
			order = append(order, part)
		}
	}
	slices.SortStableFunc(order, func(a, b *placedPartition) int { return cmp.Compare(len(a.holders), len(b.holders)) })
	for len(order) > 0 {
		alike := 1
		for alike < len(order) && len(order[alike].holders) == len(order[0].holders) {
			alike++
		}
		p.addMissingCopiesTo(order[:alike])
		order = order[alike:]
	}
}

// addMissingCopiesTo refills partitions that have the same number of copies. It first gives the preferred owners of all these
// partitions their copies. Rendezvous hashing can choose any node, so it comes second and works around them.
func (p *placer) addMissingCopiesTo(partitions []*placedPartition) {
	for _, part := range partitions {
		if len(part.holders) < p.copiesPerPartition && p.isGoodReceiver(part, part.preferredNode) {
			p.addCopy(part, part.preferredNode)
		}
	}
	for _, part := range partitions {
		if len(part.holders) < p.copiesPerPartition {
			p.computeNodeCosts(part)
		}
		for len(part.holders) < p.copiesPerPartition {
			node := p.pickNodeForCopy(part, none, ReasonRepair)
			if node == none {
				break // every node that may receive copies has one; a later plan tries again
			}
			p.addCopy(part, node)
		}
	}
}

// isGoodReceiver reports whether node should get a copy of part. node must be below its cap, have the least colocation,
// and be not much fuller than another possible node. So a node that returns with an empty disk gets its copies back before
// others get more.
func (p *placer) isGoodReceiver(part *placedPartition, node int32) bool {
	if node == none || part.largeWeight > 0 || p.isMisplaced(part, node) || !p.nodes[node].copies.belowMax() ||
		part.hasCopyOn(node) || !p.nodes[node].canAccept(part) {
		return false
	}
	leaving := p.drainingHolder(part)
	crowding, full := p.colocationScore(part, node, leaving), p.nodes[node].copies.loadRatio(0)-balanceTolerance
	if p.initialLayout {
		full = 0
	}
	if crowding == 0 && full <= 0 {
		return true
	}
	for i := range p.nodes {
		if n := &p.nodes[i]; !part.hasCopyOn(int32(i)) && n.canAccept(part) {
			if other := p.colocationScore(part, int32(i), leaving); other < crowding || other == crowding && n.copies.loadRatio(0) < full {
				return false
			}
		}
	}
	return true
}

// drainingHolder returns a node whose copy of part must leave because it drains, or none. That copy does not crowd its zone: a
// successor in the same zone must be free to take it.
func (p *placer) drainingHolder(part *placedPartition) int32 {
	for _, h := range part.holders {
		if p.nodes[h.node].draining {
			return h.node
		}
	}
	return none
}

// computeNodeCosts computes for pickNodeForCopy how well each node suits part. The preferred owner comes first unless
// another node lacks far more. The others follow in the order of rendezvous hashing.
func (p *placer) computeNodeCosts(part *placedPartition) {
	preferred := p.initialLayout || p.isGoodReceiver(part, part.preferredNode)
	for i := range p.nodes {
		switch {
		case p.nodes[i].standing > StandingAside:
		case int32(i) == part.preferredNode && !preferred:
			p.nodeCosts[i] = p.rendezvousCost(part.id, int32(i))
		default:
			p.nodeCosts[i] = p.nodeCost(part, int32(i))
		}
	}
}

// nodeCost returns how well node suits part; lower is better.
func (p *placer) nodeCost(part *placedPartition, node int32) float64 {
	if part.preferredNode == node {
		return -1
	}
	return p.rendezvousCost(part.id, node)
}

// pickNodeForCopy returns the node that should get a copy of part, or none. The caller must call computeNodeCosts
// first. Nodes with ample room come first, and then those with the least colocation. The copy on node leaving does not
// count, because it is about to move. Next are nodes that receive copies for any reason, then those of the group, then
// the emptiest, then those with the lowest cost. pickNodeForCopy exceeds a cap only if all those nodes are at their
// caps.
//
// Only a re-replication, a drain or a move off a full disk may use a node that stands aside or yields. A re-replication
// does so last, because its partition needs another in-sync copy more than another zone. Only it may leave a disk low.
func (p *placer) pickNodeForCopy(part *placedPartition, leaving int32, why Reason) int32 {
	best, bestOrder, bestCost := none, [7]int{}, 0.0
	for i := range p.nodes {
		n := &p.nodes[i]
		if n.standing > StandingAside || !n.acceptsCopies && why > ReasonDrain || part.hasCopyOn(int32(i)) {
			continue
		}
		tight := !n.checkSpace(part)
		if tight && (why != ReasonRepair || part.bytes > n.freeSpace.Tight) {
			continue
		}
		tier, cost := n.copies.loadTier(), p.nodeCosts[i]
		if cost < 0 && tier < 3 {
			tier = 0
		}
		if tier == 3 {
			cost = n.copies.loadRatio(1)
		}
		if part.largeWeight > 0 {
			tier, cost = 0, n.largeLoadRatio(part.largeWeight)
		}
		order := [7]int{
			oneIf(slices.Contains(part.intent.Behind, n.replica.Node)),
			oneIf(tight), oneIf(why == ReasonRepair && !n.acceptsCopies), p.colocationScore(part, int32(i), leaving), oneIf(!n.acceptsCopies),
			oneIf(p.isMisplaced(part, int32(i)) || part.destination == nil && n.overfilledByGroup && tier == 3), tier,
		}
		if best == none || cmp.Or(slices.Compare(order[:], bestOrder[:]), cmp.Compare(cost, bestCost)) < 0 {
			best, bestOrder, bestCost = int32(i), order, cost
		}
	}
	return best
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// loadTier returns how urgently q needs partitions: 0 below its lower bound, 1 below its share, 2 below its cap, 3 at its cap.
func (q *quota) loadTier() int {
	return slices.IndexFunc([]int{q.minLoad, q.targetLoad, q.maxLoad, math.MaxInt}, func(bound int) bool { return q.load < bound })
}

func (part *placedPartition) hasCopyOn(node int32) bool { return part.holderOn(node).node != none }

// sameMachinePenalty is the colocation by one copy on the same machine. It outweighs all copies in the same zone.
const sameMachinePenalty = 64

// colocationScore measures how many copies of part would fail together with one on node. Each copy in its zone adds 1, and each
// on its machine adds sameMachinePenalty. The copy on node except does not count. A single copy has no colocation, although its
// partition has two holders during a move.
func (p *placer) colocationScore(part *placedPartition, node, except int32) int {
	if p.copiesPerPartition == 1 {
		return 0
	}
	n, sum := &p.nodes[node], 0
	for _, h := range part.holders {
		if other := &p.nodes[h.node]; h.node != except && other.zone == n.zone {
			sum++
			if other.machine == n.machine {
				sum += sameMachinePenalty
			}
		}
	}
	return sum
}

func (p *placer) addCopy(part *placedPartition, node int32) {
	part.holders = append(part.holders, holder{node: node, hasData: p.initialLayout})
	p.updateCopyIndex(part.id, node, true)
	p.nodes[node].adjustCopyCount(part, 1)
	p.nodes[node].reserveSpace(part.bytes)
}

// replaceCopy moves a copy of part from node from to node to. If partitions have a single copy, the old one stays until the
// new one has the data. A later plan then drops it as surplus. The load of from counts as if the copy had left.
func (p *placer) replaceCopy(part *placedPartition, from, to int32) {
	p.releaseCopy(part, from)
	p.addCopy(part, to)
}

// releaseCopy is the half of replaceCopy that concerns the old copy.
func (p *placer) releaseCopy(part *placedPartition, node int32) {
	if p.copiesPerPartition == 1 && !p.initialLayout && part.holderOn(node).hasData && part.copiesWithData() == 1 {
		part.copyEvicted, part.keepsSource = true, true
		p.nodes[node].adjustCopyCount(part, -1)
	} else {
		p.removeCopy(part, node)
	}
}

// holderOn returns the copy of part on node. If there is none, its node is none.
func (part *placedPartition) holderOn(node int32) holder {
	for _, h := range part.holders {
		if h.node == node {
			return h
		}
	}
	return holder{node: none}
}

func (p *placer) removeCopy(part *placedPartition, node int32) {
	h := part.holderOn(node)
	part.copyEvicted = part.copyEvicted || h.hasData && !p.initialLayout
	if !h.hasData { // a stored copy frees its space only later
		p.nodes[node].reserveSpace(-part.bytes)
	}
	part.holders = slices.DeleteFunc(part.holders, func(other holder) bool { return other == h })
	p.updateCopyIndex(part.id, node, false)
	p.nodes[node].adjustCopyCount(part, -1)
	if part.primary == node {
		part.primary = none
	}
	if part.desiredPrimary == node {
		part.desiredPrimary = none
	}
}

// movable reports whether the plan may take h from part. It may always take a copy that it has added itself. It may
// take a surviving copy only if the set is complete and can lose it. Joiners stay.
func (p *placer) movable(part *placedPartition, h holder) bool {
	return p.initialLayout || !h.hasData && !h.joining || h.hasData && part.stable && p.mayEvict(part, h)
}

// mayEvict reports whether part may lose h, a live copy with data: only as the first copy that it loses in this plan. A
// yielding sidelined copy may be the second, because the first cannot leave while the sidelined copy is behind.
func (p *placer) mayEvict(part *placedPartition, h holder) bool {
	n := &p.nodes[h.node]
	return !part.copyEvicted || n.standing == StandingAside && !n.hasShare && part.copiesWithData() > 1
}

// keepsSpread reports whether moving a copy of part from one node to the other keeps the machines and zones at least as
// even as they are.
func (p *placer) keepsSpread(part *placedPartition, from, to int32) bool {
	return p.colocationScore(part, to, from) <= p.colocationScore(part, from, from)
}
