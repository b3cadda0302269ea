package ring

import (
	"math"
	"slices"
)

// With groups, each partition has a group (plan_assign.go), and its copies prefer the nodes of that group. Zones, standing and room come
// first. A copy on a node of another group is borrowed. It returns when a node of its own group can take it.

// group is a group of nodes in the working state of Plan.
type group struct {
	nodes []int32
	quota // of the partitions whose group it is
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
		if number == 0 || !n.counts {
			continue
		}
		if _, known := index[number]; !known {
			index[number], groups = int32(len(groups)), append(groups, group{})
		}
		n.group = index[number]
		groups[n.group].nodes = append(groups[n.group].nodes, int32(i))
	}
	if len(groups) < 2 {
		return
	}
	sizes := make([]int, p.zones)
	for i := range p.nodes {
		sizes[p.nodes[i].zone] += oneIf(p.nodes[i].counts)
	}
	_, perZone := zoneLevels(sizes, p.copies)
	sum := 0.0
	for i := range groups {
		groups[i].fair = p.capacity(&groups[i], perZone)
		sum += groups[i].fair
	}
	if sum < 1 {
		return
	}
	p.groups = groups
	for i := range groups {
		groups[i].fair *= float64(len(p.partitions)) / sum
		p.classify(&groups[i], perZone)
	}
}

// within returns how many copies of so many partitions g can hold, in all and by zone. No node exceeds its share, and no zone its limit of
// copies of one partition.
func (p *placer) within(g *group, partitions float64, perZone []int) (copies float64, unlimited map[int32]float64) {
	unlimited = map[int32]float64{}
	var zones []int32 // in a fixed order, so that the sum is always the same
	for _, i := range g.nodes {
		n := &p.nodes[i]
		if !slices.Contains(zones, n.zone) {
			zones = append(zones, n.zone)
		}
		unlimited[n.zone] += min(partitions, n.copies.fair)
	}
	for _, zone := range zones {
		copies += min(unlimited[zone], float64(perZone[zone])*partitions)
	}
	return min(copies, float64(p.copies)*partitions), unlimited
}

// capacity returns how many partitions suit the shares of g's nodes best. A further partition suits if at least half of its copies
// find a place in g. So one node with another weight, or one missing node, does not change the capacity.
func (p *placer) capacity(g *group, perZone []int) float64 {
	const little = 1e-3
	capacity := bisect(1, func(partitions float64) float64 {
		now, _ := p.within(g, partitions, perZone)
		more, _ := p.within(g, partitions+little, perZone)
		return float64(oneIf(more-now < little*(float64(p.copies)/2-little)))
	})
	return math.Round(capacity*100) / 100
}

// classify marks the nodes of g whose shares differ from what the group gives them, because of their weights or zones.
func (p *placer) classify(g *group, perZone []int) {
	_, unlimited := p.within(g, g.fair, perZone)
	own := make([]*quota, len(g.nodes))
	for at, i := range g.nodes {
		zone, fair := p.nodes[i].zone, p.nodes[i].copies.fair
		own[at] = &quota{weight: fair, most: g.fair * min(1, float64(perZone[zone])*min(g.fair, fair)/max(unlimited[zone], 1e-9))}
	}
	pourOver(own, float64(p.copies)*g.fair)
	for at, i := range g.nodes {
		n := &p.nodes[i]
		n.lends, n.overflows = own[at].share < n.copies.fair*(1-slack/2), own[at].share > n.copies.fair*(1+slack/2)
	}
}

// borrowed reports whether a copy of part on node is outside its group.
func (p *placer) borrowed(part *placedPartition, node int32) bool {
	return part.group != none && p.nodes[node].group != part.group
}

// keepsPlace reports whether a copy may move for balance: it keeps the zones, and does not leave its group.
func (p *placer) keepsPlace(part *placedPartition, from, to int32) bool {
	return (!p.borrowed(part, to) || p.borrowed(part, from)) && p.keepsSpread(part, from, to)
}

// mayBalance is keepsPlace, but a copy may leave its group for a node whose group cannot give it its share. That waits until no other
// copy is on its way back, because those change the loads.
func (p *placer) mayBalance(part *placedPartition, from, to int32) bool {
	if !p.returning && (p.nodes[to].lends || p.nodes[from].overflows) {
		return p.keepsSpread(part, from, to)
	}
	return p.keepsPlace(part, from, to)
}

// returnBorrowed moves borrowed copies to their groups. One move can make room for another.
func (p *placer) returnBorrowed() {
	for moved := len(p.groups) > 0; moved; { // terminates: each move leaves one borrowed copy fewer
		moved = false
		for i := range p.partitions {
			moved = p.returnCopy(&p.partitions[i]) || moved
		}
		p.returning = p.returning || moved && !p.initial
	}
}

// returnCopy moves the borrowed copy that part needs least, of those that can return. It reports whether there is one.
func (p *placer) returnCopy(part *placedPartition) bool {
	to := none
	from := p.leastNeeded(part, func(h holder) bool {
		if !p.borrowed(part, h.node) || !p.movable(part, h) {
			return false
		}
		place := p.placeInGroup(part, h.node)
		if place != none {
			to = place
		}
		return place != none
	})
	if to != none {
		p.replace(part, from.node, to)
	}
	part.returning = part.returning || to != none || part.enough && (!part.complete || part.evicted)
	return to != none
}

// mayReturn reports whether an ordinary copy may move back to a node that then has so many more. A copy that mayBalance has sent away
// returns only if both nodes stay within their bounds. Otherwise the two rules would undo each other.
func mayReturn(borrower, to *placedNode, more int) bool {
	return !borrower.lends && !to.overflows || borrower.copies.canGive() && to.copies.load+more <= to.copies.high
}

// placeInGroup returns the emptiest node of the group that can take the copy on from, or none.
func (p *placer) placeInGroup(part *placedPartition, from int32) int32 {
	best, least, giver := none, math.Inf(1), &p.nodes[from]
	for _, to := range p.groups[part.group].nodes {
		n := &p.nodes[to]
		ratio := n.copies.ratio(1)
		if part.large > 0 {
			ratio = n.largeRatio(part.large)
		} else if !mayReturn(giver, n, 1) {
			continue
		}
		if (best == none || ratio < least) && !part.holds(to) && p.keepsSpread(part, from, to) && n.takes(part) {
			best, least = to, ratio
		}
	}
	return best
}
