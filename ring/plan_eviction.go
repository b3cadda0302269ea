package ring

import "slices"

// evictionCandidate is a copy that may have to leave its partition.
type evictionCandidate struct {
	holder
	*placedNode
	colocation                                int
	isLarge                                   bool // its partition is large
	leaves                                    bool // its partition has a destination without it
	groupsLend                                bool // see placer
	outsideGroup, isDesiredPrimary, isPrimary bool // a single copy is no primary here, because no other could take over
}

// evictionRule reports whether a should leave before b. In a list of rules, the first that tells them apart decides.
type evictionRule func(a, b evictionCandidate) bool

// requiredEvictionOrder protects redundancy, so it overrules the Intent of a move.
var requiredEvictionOrder = []evictionRule{evictDownFirst, evictDrainingFirst, evictColocatedFirst, evictYieldingFirst}

// evictionOrder chooses the copy that a partition needs least, if no Intent names it. It then guesses what an earlier
// plan wanted. So a rule must agree with the step that may have begun the move: otherwise the joiner leaves, and the
// next plan sends it again.
var evictionOrder = append(slices.Clip(requiredEvictionOrder),
	evictOutOfDestinationFirst, evictFullerYieldingFirst, evictOutOfGroupFirst, evictHigherLargeLoadFirst,
	keepDesiredPrimary, evictAboveMaxFirst, evictAboveMinEvenIfPrimary, keepPrimary,
	evictNonReceivingFirst, evictFullerFirst, evictJoinerFirst,
)

// evictDownFirst: the content of a copy on a node that is down cannot be checked.
func evictDownFirst(a, b evictionCandidate) bool { return !a.alive && b.alive }

// evictDrainingFirst agrees with evacuateNodes for a drain.
func evictDrainingFirst(a, b evictionCandidate) bool { return a.draining && !b.draining }

// evictColocatedFirst agrees with spreadZones.
func evictColocatedFirst(a, b evictionCandidate) bool { return a.colocation > b.colocation }

// evictYieldingFirst agrees with evacuateNodes for yielding nodes.
func evictYieldingFirst(a, b evictionCandidate) bool { return !a.hasShare && b.hasShare }

func evictOutOfDestinationFirst(a, b evictionCandidate) bool { return a.leaves && !b.leaves }

// evictFullerYieldingFirst relieves the fuller of two yielding nodes.
func evictFullerYieldingFirst(a, b evictionCandidate) bool {
	return !a.hasShare && !a.draining && a.copies.load > b.copies.load
}

// evictOutOfGroupFirst agrees with returnCopiesToGroups. The copy in its group counts already.
func evictOutOfGroupFirst(a, b evictionCandidate) bool {
	return a.outsideGroup && !b.outsideGroup && (a.isLarge || mayReturnToGroup(a.groupsLend, a.placedNode, b.placedNode, 0))
}

// evictHigherLargeLoadFirst agrees with balanceLarge.
func evictHigherLargeLoadFirst(a, b evictionCandidate) bool {
	return a.isLarge && a.largeLoadRatio(0) > b.largeLoadRatio(0)
}

// keepDesiredPrimary agrees with balanceHotWithMoves: a copy that has come for its load stays.
func keepDesiredPrimary(_, b evictionCandidate) bool { return b.isDesiredPrimary }

// evictAboveMaxFirst agrees with shedOverloaded, which takes a primary's copy too. With small shares, a node at its cap may be fuller,
// relative to its share, than a node above its cap.
func evictAboveMaxFirst(a, b evictionCandidate) bool {
	return a.copies.aboveMax() && !b.copies.aboveMax()
}

// evictAboveMinEvenIfPrimary agrees with fillUnderloaded, which takes a primary's copy too.
func evictAboveMinEvenIfPrimary(a, b evictionCandidate) bool {
	return (a.isPrimary || b.isPrimary) && a.copies.aboveMin() && !b.copies.aboveMin()
}

// keepPrimary saves a handover.
func keepPrimary(_, b evictionCandidate) bool { return b.isPrimary }

// evictNonReceivingFirst prefers to keep copies on nodes that may receive them.
func evictNonReceivingFirst(a, b evictionCandidate) bool { return !a.acceptsCopies && b.acceptsCopies }

// evictFullerFirst evens out the rest. It spares a joiner that fillUnderloaded would send again.
func evictFullerFirst(a, b evictionCandidate) bool {
	needed := func(r evictionCandidate) bool { return r.joining && !r.copies.aboveMin() }
	return !needed(a) && (needed(b) || a.copies.loadRatio(0) > b.copies.loadRatio(0))
}

// evictJoinerFirst ends a move that gains nothing.
func evictJoinerFirst(a, b evictionCandidate) bool { return a.joining && !b.joining }

// evictsBefore reports whether part needs one copy less than the other.
func (p *placer) evictsBefore(part *placedPartition, one, other holder) bool {
	return precedes(evictionOrder, p.evictionCandidateOf(part, one), p.evictionCandidateOf(part, other))
}

func (p *placer) evictionCandidateOf(part *placedPartition, h holder) evictionCandidate {
	return evictionCandidate{
		holder: h, placedNode: &p.nodes[h.node], colocation: p.colocationScore(part, h.node, h.node),
		isLarge: part.largeWeight > 0, groupsLend: p.groupsLend, outsideGroup: p.isOutsideGroup(part, h.node),
		isDesiredPrimary: part.desiredPrimary == h.node, isPrimary: part.primary == h.node && p.copiesPerPartition > 1,
		leaves: part.destination != nil && p.isMisplaced(part, h.node),
	}
}

func precedes(order []evictionRule, a, b evictionCandidate) bool {
	for _, first := range order {
		if before := first(a, b); before != first(b, a) {
			return before
		}
	}
	return false
}

// pickCopyToEvict returns the copy that part needs least, of those that may leave. It is the last for which may has returned true. If
// there is none, its node is none.
func (p *placer) pickCopyToEvict(part *placedPartition, may func(holder) bool) holder {
	least := holder{node: none}
	for _, h := range part.holders {
		if (least.node == none || p.evictsBefore(part, h, least)) && may(h) {
			least = h
		}
	}
	return least
}
