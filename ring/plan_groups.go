package ring

import (
	"math"
	"slices"
)

// With groups, each partition has a group (plan_groups_assign.go), and its copies prefer the nodes of that group. Zones, standing and room come
// first. A copy on a node of another group is borrowed. It returns when a node of its own group can take it, and mayReturnToGroup allows it.

// group is a group of nodes in the working state of Plan.
type group struct {
	number uint32 // Member.Group
	nodes  []int32
	quota  // counts the partitions whose group it is
}

// addGroups finds the groups and their shares. With fewer than two that can hold partitions, the plan has no groups.
func (p *placer) addGroups(t *Table) {
	var groups []group
	index := map[uint32]int32{}
	numbers := make(map[NodeID]uint32, len(t.Members))
	for i := range t.Members {
		numbers[t.Members[i].Node] = t.Members[i].Group
	}
	for i := range p.nodes {
		n, number := &p.nodes[i], numbers[p.nodes[i].replica.Node]
		if number == 0 || !n.hasShare {
			continue
		}
		if _, known := index[number]; !known {
			index[number], groups = int32(len(groups)), append(groups, group{number: number})
		}
		n.group = index[number]
		groups[n.group].nodes = append(groups[n.group].nodes, int32(i))
	}
	if len(groups) < 2 {
		return
	}
	sizes := make([]int, p.zoneCount)
	for i := range p.nodes {
		sizes[p.nodes[i].zone] += oneIf(p.nodes[i].hasShare)
	}
	_, perZone := copiesPerZone(sizes, p.copiesPerPartition)
	sum := 0.0
	for i := range groups {
		groups[i].fairShare = p.groupCapacity(&groups[i], perZone)
		sum += groups[i].fairShare
	}
	if sum < 1 {
		return
	}
	p.groups = groups
	for i := range groups {
		groups[i].fairShare *= float64(len(p.partitions)) / sum
		p.markGroupImbalance(&groups[i], perZone)
	}
}

// copiesFittingGroup returns how many copies of so many partitions g can hold, in all and by zone. No node exceeds its share, and no zone its limit of
// copies of one partition.
func (p *placer) copiesFittingGroup(g *group, partitions float64, perZone []int) (copies float64, unlimited map[int32]float64) {
	unlimited = map[int32]float64{}
	var zones []int32 // kept in a fixed order, so that the sum is always the same
	for _, i := range g.nodes {
		n := &p.nodes[i]
		if !slices.Contains(zones, n.zone) {
			zones = append(zones, n.zone)
		}
		unlimited[n.zone] += min(partitions, n.copies.fairShare)
	}
	for _, zone := range zones {
		copies += min(unlimited[zone], float64(perZone[zone])*partitions)
	}
	return min(copies, float64(p.copiesPerPartition)*partitions), unlimited
}

// groupCapacity returns how many partitions suit the shares of g's nodes best. A further partition suits if at least half of its copies
// find a place in g. So one node with another weight, or one missing node, does not change the capacity.
func (p *placer) groupCapacity(g *group, perZone []int) float64 {
	const little = 1e-3
	capacity := bisect(1, func(partitions float64) float64 {
		now, _ := p.copiesFittingGroup(g, partitions, perZone)
		more, _ := p.copiesFittingGroup(g, partitions+little, perZone)
		return float64(oneIf(more-now < little*(float64(p.copiesPerPartition)/2-little)))
	})
	return math.Round(capacity*100) / 100
}

// markGroupImbalance marks the nodes of g whose shares differ from what the group gives them, because of their weights or zones.
func (p *placer) markGroupImbalance(g *group, perZone []int) {
	_, unlimited := p.copiesFittingGroup(g, g.fairShare, perZone)
	own := make([]*quota, len(g.nodes))
	for at, i := range g.nodes {
		zone, fair := p.nodes[i].zone, p.nodes[i].copies.fairShare
		own[at] = &quota{weight: fair, maxShare: g.fairShare * min(1, float64(perZone[zone])*min(g.fairShare, fair)/max(unlimited[zone], 1e-9))}
	}
	distributeByWeight(own, float64(p.copiesPerPartition)*g.fairShare)
	for at, i := range g.nodes {
		n := &p.nodes[i]
		n.underfilledByGroup, n.overfilledByGroup = own[at].share < n.copies.fairShare*(1-balanceTolerance/2), own[at].share > n.copies.fairShare*(1+balanceTolerance/2)
		p.groupsLend = p.groupsLend || n.underfilledByGroup || n.overfilledByGroup
	}
}

// markGroupsWithoutRoom marks the nodes of groups that stay below their shares for lack of room. A node of such a group
// that has room then gets its share from other groups.
func (p *placer) markGroupsWithoutRoom() {
	for i := range p.groups {
		g := &p.groups[i]
		if !g.belowMin() || !slices.ContainsFunc(g.nodes, func(n int32) bool { return p.nodes[n].lacksSpace }) {
			continue
		}
		for _, n := range g.nodes {
			p.nodes[n].underfilledByGroup, p.nodes[n].overfilledByGroup = true, false
		}
		p.groupsLend = true
	}
}

// isOutsideGroup reports whether a copy of part on node is outside its group.
func (p *placer) isOutsideGroup(part *placedPartition, node int32) bool {
	return part.group != none && p.nodes[node].group != part.group
}

// keepsGroupAndSpread reports whether a copy may move for balance: it keeps the zones, and does not leave its group.
func (p *placer) keepsGroupAndSpread(part *placedPartition, from, to int32) bool {
	return (!p.isOutsideGroup(part, to) || p.isOutsideGroup(part, from)) && p.keepsSpread(part, from, to)
}

// mayMoveForBalance is keepsGroupAndSpread, but a copy may leave its group for a node whose group cannot give it its share. That waits until no other
// copy is on its way back, because those change the loads.
func (p *placer) mayMoveForBalance(part *placedPartition, from, to int32) bool {
	if !p.returningToGroups && (p.nodes[to].underfilledByGroup || p.nodes[from].overfilledByGroup) {
		return p.keepsSpread(part, from, to)
	}
	return p.keepsGroupAndSpread(part, from, to)
}

// returnCopiesToGroups moves borrowed copies to their groups. One move can make room for another.
func (p *placer) returnCopiesToGroups() {
	for moved := len(p.groups) > 0; moved; { // terminates: each move leaves one borrowed copy fewer
		moved = false
		for i := range p.partitions {
			moved = p.returnCopyToGroup(&p.partitions[i]) || moved
		}
		p.returningToGroups = p.returningToGroups || moved && !p.initialLayout
	}
}

// returnCopyToGroup moves the borrowed copy that part needs least, of those that can return. It reports whether there is one.
func (p *placer) returnCopyToGroup(part *placedPartition) bool {
	to := none
	from := p.pickCopyToEvict(part, func(h holder) bool {
		if !p.isOutsideGroup(part, h.node) || !p.movable(part, h) {
			return false
		}
		place := p.pickNodeInGroup(part, h.node)
		if place != none {
			to = place
		}
		return place != none
	})
	if to != none {
		p.replaceCopy(part, from.node, to)
	}
	part.returningToGroup = part.returningToGroup || to != none || part.fullyReplicated && (!part.stable || part.copyEvicted)
	return to != none
}

// mayReturnToGroup reports whether an ordinary copy may move back to a node that then has so many more. A copy that mayMoveForBalance has sent away
// returns only if both nodes stay within their bounds. While groups lend copies, so does any other, unless it leaves a node above its cap. No return
// then adds to the number of copies by which nodes miss their bounds. Each move for balance lowers that number, so the two rules cannot undo each
// other, not even by way of a third node.
func mayReturnToGroup(groupsLend bool, borrower, to *placedNode, more int) bool {
	sentAway := borrower.underfilledByGroup || to.overfilledByGroup
	return !sentAway && (!groupsLend || borrower.copies.aboveMax()) || borrower.copies.aboveMin() && to.copies.load+more <= to.copies.maxLoad
}

// pickNodeInGroup returns the emptiest node of the group that can take the copy on from, or none.
func (p *placer) pickNodeInGroup(part *placedPartition, from int32) int32 {
	best, least, giver := none, math.Inf(1), &p.nodes[from]
	for _, to := range p.groups[part.group].nodes {
		n := &p.nodes[to]
		ratio := n.copies.loadRatio(1)
		if part.largeWeight > 0 {
			ratio = n.largeLoadRatio(part.largeWeight)
		} else if !mayReturnToGroup(p.groupsLend, giver, n, 1) {
			continue
		}
		if (best == none || ratio < least) && !part.hasCopyOn(to) && p.keepsSpread(part, from, to) &&
			p.acceptsForBalance(part, to) {
			best, least = to, ratio
		}
	}
	return best
}
