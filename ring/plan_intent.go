package ring

import "slices"

// Intent is what the earlier moves of a partition were for. The partition map shows only that a copy joins. Without an
// Intent, a plan must guess the copy that the joiner replaces, and the group to which the partition is moving.
type Intent struct {
	// Replacements are the moves that have begun and not ended.
	Replacements []Replacement
	// Group is the Member.Group to which the partition is moving; 0: none.
	Group uint32
	// Destination is Placement.Destination of the last plan, if the inputs have not changed since.
	Destination []Replica
	// Visited are the nodes from or to which a copy has moved since the members, settings or weights last changed. No
	// move for balance goes to them. So each such move lowers the number of nodes that the partition can still visit,
	// and every sequence of plans ends.
	Visited []NodeID
	// Behind are the nodes that have a copy which does not follow the log. They are the last choice for a new copy.
	Behind []NodeID
}

// Replacement says that the copy on To replaces the one on From.
type Replacement struct{ From, To NodeID }

// dropReplacedCopies counts the moves in progress as done, before any other step looks at the loads.
func (p *placer) dropReplacedCopies() {
	for i := range p.partitions {
		part := &p.partitions[i]
		for _, r := range part.intent.Replacements {
			from, to := part.holderOn(p.indexOfNode(r.From)), part.holderOn(p.indexOfNode(r.To))
			hasSurplus := part.fullyReplicated && len(part.holders) > p.copiesPerPartition
			if !hasSurplus || !from.hasData || to.node == none || !p.mayEvict(part, from) {
				continue
			}
			if p.isReplacementValid(part, from, to) {
				p.releaseCopy(part, from.node)
			}
		}
	}
	if len(p.large.parts) > 0 {
		p.setCopyBounds()
	}
}

// isReplacementValid reports whether a move should end as it was intended. It should not if another copy must leave
// first, or if new inputs have removed its reason, as the cancellation of an operation does.
func (p *placer) isReplacementValid(part *placedPartition, from, to holder) bool {
	source, receiver := p.evictionCandidateOf(part, from), &p.nodes[to.node]
	if slices.ContainsFunc(part.holders, func(h holder) bool {
		return precedes(requiredEvictionOrder, p.evictionCandidateOf(part, h), source)
	}) {
		return false
	}
	return p.hasVisited(part, to.node) ||
		part.largeWeight == 0 && source.copies.aboveMin() && !receiver.copies.aboveMax()
}

func (p *placer) hasVisited(part *placedPartition, node int32) bool {
	return slices.Contains(part.intent.Visited, p.nodes[node].replica.Node)
}

// acceptsForBalance reports whether a copy of part may move to node for balance.
func (p *placer) acceptsForBalance(part *placedPartition, node int32) bool {
	if !p.nodes[node].canAccept(part) {
		return false
	}
	returns := !p.allowsReturns && p.hasVisited(part, node)
	p.refusedReturn = p.refusedReturn || returns
	return !returns
}

// intendedGroup returns the group to which part is moving, or none. Groups may be formed again under the same numbers,
// so the group must have a copy.
func (p *placer) intendedGroup(part *placedPartition) int32 {
	for _, h := range part.holders {
		g := p.nodes[h.node].group
		if g != none && p.groups[g].number == part.intent.Group && p.groups[g].fairShare > 0 {
			return g
		}
	}
	return none
}

// countMovingPartitions returns the number of partitions with a copy that does not have the data yet.
func (p *placer) countMovingPartitions() (count int) {
	for i := range p.partitions {
		count += oneIf(p.partitions[i].copiesWithData() < len(p.partitions[i].holders))
	}
	return count
}
