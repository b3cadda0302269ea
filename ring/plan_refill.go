package ring

import (
	"cmp"
	"math"
	"slices"
)

// refill gives every partition its missing copies. Partitions with the fewest copies come first.
func (p *placer) refill() {
	order := make([]*placedPartition, 0, len(p.partitions))
	for i := range p.partitions {
		if part := &p.partitions[i]; !part.offline && len(part.holders) < p.copies {
			order = append(order, part)
		}
	}
	slices.SortStableFunc(order, func(a, b *placedPartition) int { return cmp.Compare(len(a.holders), len(b.holders)) })
	for len(order) > 0 {
		alike := 1
		for alike < len(order) && len(order[alike].holders) == len(order[0].holders) {
			alike++
		}
		p.refillAlike(order[:alike])
		order = order[alike:]
	}
}

// refillAlike refills partitions that have the same number of copies. It first gives the preferred owners of all these
// partitions their copies. Rendezvous hashing can choose any node, so it comes second and works around them.
func (p *placer) refillAlike(partitions []*placedPartition) {
	for _, part := range partitions {
		if len(part.holders) < p.copies && p.suits(part, part.owner) {
			p.add(part, part.owner)
		}
	}
	for _, part := range partitions {
		if len(part.holders) < p.copies {
			p.rank(part)
		}
		for len(part.holders) < p.copies {
			node := p.pick(part, none, ReasonRepair)
			if node == none {
				break // every node that may receive copies has one; a later plan tries again
			}
			p.add(part, node)
		}
	}
}

// suits reports whether node should get a copy of part. node must be below its cap, have the least crowding,
// and be not much fuller than another possible node. So a node that returns with an empty disk gets its copies back before
// others get more.
func (p *placer) suits(part *placedPartition, node int32) bool {
	if node == none || part.large > 0 || p.borrowed(part, node) || !p.nodes[node].copies.canTake() || part.holds(node) || !p.nodes[node].takes(part) {
		return false
	}
	leaving := p.draining(part)
	crowding, full := p.crowding(part, node, leaving), p.nodes[node].copies.ratio(0)-slack
	if p.initial {
		full = 0
	}
	if crowding == 0 && full <= 0 {
		return true
	}
	for i := range p.nodes {
		if n := &p.nodes[i]; !part.holds(int32(i)) && n.takes(part) {
			if other := p.crowding(part, int32(i), leaving); other < crowding || other == crowding && n.copies.ratio(0) < full {
				return false
			}
		}
	}
	return true
}

// draining returns a node whose copy of part must leave because it drains, or none. That copy does not crowd its zone: a
// successor in the same zone must be free to take it.
func (p *placer) draining(part *placedPartition) int32 {
	for _, h := range part.holders {
		if p.nodes[h.node].drains {
			return h.node
		}
	}
	return none
}

// rank computes for pick how well each node suits part. The preferred owner comes first unless another node lacks far
// more. The others follow in the order of rendezvous hashing.
func (p *placer) rank(part *placedPartition) {
	preferred := p.initial || p.suits(part, part.owner)
	for i := range p.nodes {
		switch {
		case p.nodes[i].standing > StandingAside:
		case int32(i) == part.owner && !preferred:
			p.costs[i] = p.rendezvous(part.id, int32(i))
		default:
			p.costs[i] = p.cost(part, int32(i))
		}
	}
}

// cost returns how well node suits part; lower is better.
func (p *placer) cost(part *placedPartition, node int32) float64 {
	if part.owner == node {
		return -1
	}
	return p.rendezvous(part.id, node)
}

// pick returns the node that should get a copy of part, or none. The caller must call rank first. Nodes with ample room come
// first, and then those with the least crowding. The copy on node leaving does not count, because it is about to move. Next are
// nodes that receive copies for any reason, then those of the group, then the emptiest, then those with the best rank. pick exceeds a cap only if all
// those nodes are at their caps.
//
// Only a re-replication or a drain may use a node that stands aside or yields. A re-replication does so last, because its
// partition needs another in-sync copy more than another zone. Only a re-replication may leave a disk low.
func (p *placer) pick(part *placedPartition, leaving int32, why Reason) int32 {
	best, bestOrder, bestCost := none, [6]int{}, 0.0
	for i := range p.nodes {
		n := &p.nodes[i]
		if n.standing > StandingAside || !n.receives && why > ReasonDrain || part.holds(int32(i)) {
			continue
		}
		tight := !n.fits(part)
		if tight && (why != ReasonRepair || part.bytes > n.room.Tight) {
			continue
		}
		tier, cost := n.copies.tier(), p.costs[i]
		if cost < 0 && tier < 3 {
			tier = 0
		}
		if tier == 3 {
			cost = n.copies.ratio(1)
		}
		if part.large > 0 {
			tier, cost = 0, n.largeRatio(part.large)
		}
		order := [6]int{
			oneIf(tight), oneIf(why == ReasonRepair && !n.receives), p.crowding(part, int32(i), leaving), oneIf(!n.receives),
			oneIf(p.borrowed(part, int32(i)) || n.overflows && tier == 3), tier,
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

// tier returns how urgently q needs partitions: 0 below its lower bound, 1 below its share, 2 below its cap, 3 at its cap.
func (q *quota) tier() int {
	return slices.IndexFunc([]int{q.low, q.tight, q.high, math.MaxInt}, func(bound int) bool { return q.load < bound })
}

func (part *placedPartition) holds(node int32) bool { return part.holder(node).node != none }

// sameMachine is the crowding by one copy on the same machine. It outweighs all copies in the same zone.
const sameMachine = 64

// crowding measures how many copies of part would fail together with one on node. Each copy in its zone adds 1, and each
// on its machine adds sameMachine. The copy on node except does not count.
func (p *placer) crowding(part *placedPartition, node, except int32) int {
	n, sum := &p.nodes[node], 0
	for _, h := range part.holders {
		if other := &p.nodes[h.node]; h.node != except && other.zone == n.zone {
			sum++
			if other.machine == n.machine {
				sum += sameMachine
			}
		}
	}
	return sum
}

func (p *placer) add(part *placedPartition, node int32) {
	part.holders = append(part.holders, holder{node: node, data: p.initial})
	p.noteCopy(part.id, node, true)
	p.nodes[node].count(part, 1)
	p.nodes[node].reserve(part.bytes)
}

// replace moves a copy of part from node from to node to. If partitions have a single copy, the old one stays until the
// new one has the data. A later plan then drops it as surplus. The load of from counts as if the copy had left.
func (p *placer) replace(part *placedPartition, from, to int32) {
	if p.copies == 1 && !p.initial && part.holder(from).data {
		part.evicted = true
		p.nodes[from].count(part, -1)
	} else {
		p.remove(part, from)
	}
	p.add(part, to)
}

// holder returns the copy of part on node. If there is none, its node is none.
func (part *placedPartition) holder(node int32) holder {
	for _, h := range part.holders {
		if h.node == node {
			return h
		}
	}
	return holder{node: none}
}

func (p *placer) remove(part *placedPartition, node int32) {
	h := part.holder(node)
	part.evicted = part.evicted || h.data && !p.initial
	if !h.data { // a stored copy frees its space only later
		p.nodes[node].reserve(-part.bytes)
	}
	part.holders = slices.DeleteFunc(part.holders, func(other holder) bool { return other == h })
	p.noteCopy(part.id, node, false)
	p.nodes[node].count(part, -1)
	if part.primary == node {
		part.primary = none
	}
	if part.lead == node {
		part.lead = none
	}
}

// movable reports whether the plan may take h from part. It may always take a copy that it has added itself. It may
// take a surviving copy only if the set is complete and can lose it. Joiners stay.
func (p *placer) movable(part *placedPartition, h holder) bool {
	return p.initial || !h.data && !h.coming || h.data && part.complete && p.mayEvict(part, h)
}

// mayEvict reports whether part may lose h, a copy with data. It loses one in each plan. A yielding sidelined copy may be the second,
// because the first cannot leave while the sidelined copy is behind.
func (p *placer) mayEvict(part *placedPartition, h holder) bool {
	n := &p.nodes[h.node]
	return !part.evicted || n.standing == StandingAside && !n.counts && part.withData() > 1
}

// keepsSpread reports whether moving a copy of part from one node to the other keeps the machines and zones at least as
// even as they are.
func (p *placer) keepsSpread(part *placedPartition, from, to int32) bool {
	return p.crowding(part, to, from) <= p.crowding(part, from, from)
}
