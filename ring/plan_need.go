package ring

// rival is a copy that may have to leave its partition.
type rival struct {
	holder
	*placedNode
	crowding                int
	large                   bool // its partition is
	borrowed, lead, primary bool // a single copy is no primary here, because no other could take over
}

// leavesFirst has the comparisons that choose the copy that a partition needs least. Each reports whether a should leave before b, and
// the first that tells them apart decides. The last step of a move drops that copy. So a comparison must agree with the step that has
// begun the move: otherwise the joiner leaves, and the next plan sends it again.
var leavesFirst = [...]func(a, b rival) bool{
	isDown, drains, crowds, yields, returnsBorrowed, hasMoreLarge, sparesLead, isOverWhileOtherLacks, canSpareBesidePrimary, sparesPrimary, isOver,
	isClosed, isFuller, isJoiner,
}

// isDown: the content of a copy on a node that is down cannot be checked.
func isDown(a, b rival) bool { return !a.alive && b.alive }

// drains agrees with moveOff for a drain.
func drains(a, b rival) bool { return a.drains && !b.drains }

// crowds agrees with spreadZones.
func crowds(a, b rival) bool { return a.crowding > b.crowding }

// yields agrees with moveOff for yielding nodes. Of two, the fuller one is relieved.
func yields(a, b rival) bool {
	return !a.counts && (b.counts || !a.drains && a.copies.load > b.copies.load)
}

// returnsBorrowed agrees with returnBorrowed. The copy in its group counts already.
func returnsBorrowed(a, b rival) bool {
	return a.borrowed && !b.borrowed && (a.large || mayReturn(a.placedNode, b.placedNode, 0))
}

// hasMoreLarge agrees with levelLarge.
func hasMoreLarge(a, b rival) bool { return a.large && a.largeRatio(0) > b.largeRatio(0) }

// sparesLead agrees with moveHot: a copy that has come for its load stays.
func sparesLead(_, b rival) bool { return b.lead }

// isOverWhileOtherLacks: fillLow would send the copy to b again, and a has to lose one in any case. This outweighs a handover.
func isOverWhileOtherLacks(a, b rival) bool { return a.copies.exceeds() && !b.copies.canGive() }

// canSpareBesidePrimary agrees with fillLow, which takes a primary's copy too.
func canSpareBesidePrimary(a, b rival) bool {
	return (a.primary || b.primary) && a.copies.canGive() && !b.copies.canGive()
}

// sparesPrimary saves a handover.
func sparesPrimary(_, b rival) bool { return b.primary }

// isOver agrees with drainHigh. With small shares, a node at its cap may be fuller, relative to its share, than a node above its cap.
func isOver(a, b rival) bool { return a.copies.exceeds() && !b.copies.exceeds() }

// isClosed prefers to keep copies on nodes that may receive them.
func isClosed(a, b rival) bool { return !a.receives && b.receives }

// isFuller evens out the rest. It spares a joiner that fillLow would send again.
func isFuller(a, b rival) bool {
	needed := func(r rival) bool { return r.coming && !r.copies.canGive() }
	return !needed(a) && (needed(b) || a.copies.ratio(0) > b.copies.ratio(0))
}

// isJoiner ends a move that gains nothing.
func isJoiner(a, b rival) bool { return a.coming && !b.coming }

// lessNeeded reports whether part needs one copy less than the other.
func (p *placer) lessNeeded(part *placedPartition, one, other holder) bool {
	rivalOf := func(h holder) rival {
		return rival{
			holder: h, placedNode: &p.nodes[h.node], crowding: p.crowding(part, h.node, h.node), large: part.large > 0,
			borrowed: p.borrowed(part, h.node), lead: part.lead == h.node, primary: part.primary == h.node && p.copies > 1,
		}
	}
	a, b := rivalOf(one), rivalOf(other)
	for _, first := range leavesFirst {
		if before := first(a, b); before != first(b, a) {
			return before
		}
	}
	return false
}

// leastNeeded returns the copy that part needs least, of those that may leave. It is the last for which may has returned true. If
// there is none, its node is none.
func (p *placer) leastNeeded(part *placedPartition, may func(holder) bool) holder {
	least := holder{node: none}
	for _, h := range part.holders {
		if (least.node == none || p.lessNeeded(part, h, least)) && may(h) {
			least = h
		}
	}
	return least
}
