package ring

import (
	"container/heap"
	"slices"
)

// dropSurplus removes copies from partitions that have too many, joiners included. This is the last step of a move. A
// plan removes at most one copy with data from a partition, and never the last one.
func (p *placer) dropSurplus() {
	for _, part := range p.large.parts { // first, because the bounds of the others follow from them
		p.dropSurplusOf(part)
	}
	if len(p.large.parts) > 0 {
		p.setBounds()
	}
	for i := range p.partitions {
		p.dropSurplusOf(&p.partitions[i])
	}
}

func (p *placer) dropSurplusOf(part *placedPartition) {
	for !part.offline && part.enough && len(part.holders) > p.copies {
		h := p.mostDispensable(part)
		if h.data && (!p.mayEvict(part, h) || part.withData() == 1) {
			return
		}
		p.remove(part, h.node, ReasonBalance)
	}
}

func (part *placedPartition) withData() int {
	count := 0
	for _, h := range part.holders {
		if h.data {
			count++
		}
	}
	return count
}

// mostDispensable returns the copy that part needs least. Copies on nodes that are down come first, because their
// content cannot be checked. Next are copies on draining nodes, with the most crowding, on yielding nodes and on the most loaded node. If
// there are several copies, the primary's is the last.
func (p *placer) mostDispensable(part *placedPartition) holder {
	worst := part.holders[0]
	for _, h := range part.holders[1:] {
		if p.lessNeeded(part, h, worst) {
			worst = h
		}
	}
	return worst
}

func (p *placer) lessNeeded(part *placedPartition, a, b holder) bool {
	x, y := &p.nodes[a.node], &p.nodes[b.node]
	if x.alive != y.alive {
		return !x.alive
	}
	if x.drains != y.drains {
		return x.drains
	}
	if za, zb := p.crowding(part, a.node, a.node), p.crowding(part, b.node, b.node); za != zb {
		return za > zb
	}
	if x.counts != y.counts {
		return !x.counts
	}
	if !x.counts && !x.drains && x.load != y.load {
		return x.load > y.load
	}
	if bx, by := p.borrowed(part, a.node), p.borrowed(part, b.node); bx != by {
		borrower, other := x, y
		if by {
			borrower, other = y, x
		}
		if part.large > 0 || !borrower.lends && !other.overflows || borrower.load > borrower.low && other.load <= other.high {
			return bx // as in placeAtHome
		}
	}
	if lx, ly := x.largeRatio(0), y.largeRatio(0); part.large > 0 && lx != ly {
		return lx > ly
	}
	if (part.lead == a.node) != (part.lead == b.node) {
		return part.lead != a.node
	}
	// A copy dropped from a node at its lower bound would be sent there again. A copy on a node above its cap has to
	// leave sooner or later, so it goes first.
	if ox, oy := x.load > x.high && y.load <= y.low, y.load > y.high && x.load <= x.low; ox != oy {
		return ox
	}
	if p.copies > 1 && (part.primary == a.node) != (part.primary == b.node) {
		if sx, sy := x.load > x.low, y.load > y.low; sx != sy {
			return sx // fillNode takes a primary's copy too
		}
		return part.primary != a.node
	}
	// Compare with the caps first, as drainHigh does. With small shares, a node at its cap may be fuller, relative to
	// its share, than a node above its cap.
	if ox, oy := x.load > x.high, y.load > y.high; ox != oy {
		return ox
	}
	if x.receives != y.receives {
		return !x.receives
	}
	if rx, ry := p.surplus(a), p.surplus(b); rx != ry {
		return rx > ry
	}
	return a.coming && !b.coming
}

// surplus returns how full h's node is. If h is joining and its node would be below its share without it, h is no
// surplus: the planner would send it there again.
func (p *placer) surplus(h holder) float64 {
	n := &p.nodes[h.node]
	if h.coming && n.load <= n.low {
		return -1
	}
	return n.ratio(0)
}

// moveOff moves at most one copy of each partition: off draining nodes for ReasonDrain, and otherwise off yielding ones. An operator
// has decided a drain, so it takes any place. A yielding node keeps its copy unless the new place is better in every respect.
func (p *placer) moveOff(why Reason) {
	for i := range p.partitions {
		part := &p.partitions[i]
		from, to := holder{node: none}, none
		for _, h := range part.holders {
			n := &p.nodes[h.node]
			if n.counts || n.drains != (why == ReasonDrain) || !h.data || !p.movable(part, h) || from.node != none && !p.lessNeeded(part, h, from) {
				continue
			}
			p.rank(part)
			if place := p.pick(part, h.node, why); place != none && (n.drains || p.keepsSpread(part, h.node, place)) {
				from, to = h, place
			}
		}
		if to != none {
			p.replace(part, from.node, to, ReasonDrain)
		}
	}
}

// spreadZones moves copies of partitions that are unevenly spread over machines or zones. The copy with the most
// crowding moves to a node with less, if such a node can take it.
func (p *placer) spreadZones() {
	for i := range p.partitions {
		part := &p.partitions[i]
		for !part.offline && p.spreadOnce(part) {
			continue // terminates: each move lowers the crowding of this partition
		}
	}
}

func (p *placer) spreadOnce(part *placedPartition) bool {
	from, crowd := holder{node: none}, 0
	for _, h := range part.holders {
		if !p.movable(part, h) {
			continue
		}
		count := p.crowding(part, h.node, h.node)
		if count > crowd || count == crowd && from.node != none && p.lessNeeded(part, h, from) {
			from, crowd = h, count
		}
	}
	if from.node == none {
		return false
	}
	p.rank(part)
	to := p.pick(part, from.node, ReasonSpread)
	if to == none || p.crowding(part, to, from.node) >= crowd {
		return false
	}
	p.replace(part, from.node, to, ReasonSpread)
	return true
}

// fillLow fills nodes that are below their share up to the lower bound. New nodes need this most. The copies come from
// the most loaded holders: first of partitions that prefer the node, then in the order of rendezvous hashing.
//
// A plan moves one copy of a partition at most. If the nodes lack more than that, each first gets its part of the partitions. Otherwise
// the last node would stay empty until the next plan.
func (p *placer) fillLow() {
	lacking, movable := 0, 0
	for i := range p.nodes {
		if n := &p.nodes[i]; n.receives {
			lacking += max(n.low-n.load, 0)
		}
	}
	for i := range p.partitions {
		movable += oneIf(p.mayGive(&p.partitions[i]))
	}
	for _, portion := range [...]int{min(movable, lacking), lacking} {
		for i := range p.nodes {
			if n := &p.nodes[i]; n.receives && n.load < n.low {
				p.fillNode(int32(i), n.load+(n.low-n.load)*portion/lacking)
			}
		}
		if portion == lacking {
			return
		}
	}
}

// mayGive reports whether part is ordinary and has a copy that may move.
func (p *placer) mayGive(part *placedPartition) bool {
	return part.large == 0 && slices.ContainsFunc(part.holders, func(h holder) bool { return p.movable(part, h) })
}

// fillNode moves copies to a node until it has as many as goal.
func (p *placer) fillNode(node int32, goal int) {
	candidates := cheapestFirst{rest: make(candidateHeap, 0, len(p.partitions))}
	for i := range p.partitions {
		part := &p.partitions[i]
		if !part.holds(node) && p.mayGive(part) {
			candidates.rest = append(candidates.rest, candidate{part, p.cost(part, node)})
		}
	}
	heap.Init(&candidates.rest)
	n := &p.nodes[node]
	// The first round takes partitions that prefer the node, from every holder that can spare them. Each later round
	// accepts less loaded givers, so that taking copies also levels the other nodes. If the followers' copies are not enough, as in
	// a preferred zone, the rounds repeat with the primaries' copies.
	for turn := range 2 * giverRounds {
		round, primaries := turn%giverRounds, turn >= giverRounds || p.copies == 1
		for c := range candidates.all {
			if n.load >= goal {
				return
			}
			if round == 0 && c.cost >= 0 {
				break
			}
			if !n.fits(c.part) {
				continue
			}
			if from := p.giver(c.part, node, round, primaries); from != none {
				p.replace(c.part, from, node, ReasonBalance)
			}
		}
	}
}

const giverRounds = 5

// giver returns the most loaded holder of part that can give its copy to node in this round, or none.
func (p *placer) giver(part *placedPartition, node int32, round int, primaries bool) int32 {
	best := none
	if part.holds(node) {
		return none
	}
	for _, h := range part.holders {
		n := &p.nodes[h.node]
		limits := [giverRounds]int{n.low, n.high, n.tight, int(n.share), n.low}
		if h.node == part.primary && !primaries || n.load <= limits[round] || part.pinned(h.node) || !p.movable(part, h) ||
			!p.mayBalance(part, h.node, node) {
			continue
		}
		if best == none || n.ratio(0) > p.nodes[best].ratio(0) {
			best = h.node
		}
	}
	return best
}
