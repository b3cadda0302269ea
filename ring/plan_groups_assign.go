package ring

import (
	"iter"
	"slices"
)

// The group of a partition is the one that its Intent names, or else the one with most of its copies, until the balance
// of the groups gives it another. The balance first chooses partitions that already have a copy in the new group.

// assignGroups gives each partition a group. Heavy partitions come first, as they do among nodes.
func (p *placer) assignGroups() {
	if len(p.groups) == 0 {
		return
	}
	p.setGroupBounds()
	for i := range p.partitions {
		if g := p.intendedGroup(&p.partitions[i]); g != none {
			p.assignGroup(&p.partitions[i], g)
		}
	}
	p.assignByCopies()
	p.balanceHeavyAcrossGroups(p.large.parts, func(part *placedPartition) float64 { return part.largeWeight }, func(*placedPartition) bool { return true })
	p.balanceHeavyAcrossGroups(p.hot.parts, func(part *placedPartition) float64 { return part.hotWeight }, p.mayMoveForLoad)
	p.setGroupBounds()
	p.balanceGroups()
	p.markGroupsWithoutRoom()
}

// setGroupBounds is setBounds for groups.
func (p *placer) setGroupBounds() {
	ordinary, quotas := float64(len(p.partitions)-len(p.large.parts)), make([]*quota, len(p.groups))
	for i := range p.groups {
		g := &p.groups[i]
		g.weight, g.heavyOffset, g.maxShare, quotas[i] = g.fairShare, 0, ordinary, &g.quota
	}
	for _, part := range p.large.parts {
		if part.group != none {
			p.groups[part.group].heavyOffset += p.large.asOrdinaryPartitions(part.largeWeight)
		}
	}
	distributeByWeight(quotas, ordinary)
	for _, g := range quotas {
		g.setBounds(p.copyTolerance())
		g.minLoad = min(g.minLoad+1, int(g.share)) // so that each of its nodes can reach its own lower bound
	}
}

// fullness is the load with one more partition, relative to the share. It ignores large partitions.
func (g *group) fullness() float64 { return float64(g.load+1) / g.share }

func (p *placer) assignGroup(part *placedPartition, group int32) {
	if part.group != none {
		p.groups[part.group].adjustCount(part.largeWeight, -1)
	}
	p.groups[group].adjustCount(part.largeWeight, 1)
	p.reserveGroupSpace(part, -part.bytes)
	part.group = group
	p.reserveGroupSpace(part, part.bytes)
}

// reserveGroupSpace records the room that part still needs in its group. Otherwise several partitions would start
// moving to a group that has room for one. They would return, and start again.
func (p *placer) reserveGroupSpace(part *placedPartition, bytes int64) {
	if part.group != none && p.copiesInGroup(part, part.group) < p.copiesPerPartition {
		for _, i := range p.groups[part.group].nodes {
			p.nodes[i].groupReservedBytes += bytes * int64(oneIf(!part.hasCopyOn(i)))
		}
	}
}

// copiesInGroup counts the copies of part in a group, joiners included.
func (p *placer) copiesInGroup(part *placedPartition, group int32) (count int) {
	for _, h := range part.holders {
		count += oneIf(p.nodes[h.node].group == group)
	}
	return count
}

// assignByCopies chooses the group with the most copies. Among equal groups, the emptiest wins, so the clear cases go first. A partition without
// a copy in any group goes to the group of its preferred node if that has room.
func (p *placer) assignByCopies() {
	for least := p.copiesPerPartition; least >= 0; least-- {
		for i := range p.partitions {
			part := &p.partitions[i]
			if part.offline || part.group != none {
				continue
			}
			best, most := none, 0
			for _, h := range part.holders {
				if g := p.nodes[h.node].group; g != none && p.groups[g].fairShare > 0 {
					if count := p.copiesInGroup(part, g); count > most || count == most && p.groups[g].fullness() < p.groups[best].fullness() {
						best, most = g, count
					}
				}
			}
			if g := p.groupOfPreferredNode(part); best == none && g != none && p.groups[g].load < int(p.groups[g].share) {
				best = g
			}
			if best != none && most >= least {
				p.assignGroup(part, best)
			}
		}
	}
	for i := range p.partitions {
		if part := &p.partitions[i]; !part.offline && part.group == none {
			p.assignGroup(part, p.emptiestGroup(p.allGroups(part), func(int32) bool { return true }))
		}
	}
}

func (p *placer) groupOfPreferredNode(part *placedPartition) int32 {
	if part.preferredNode == none {
		return none
	}
	return p.nodes[part.preferredNode].group
}

// These return groups to which part could move, the cheapest kind first.

func (p *placer) groupsWithCopies(part *placedPartition) iter.Seq[int32] {
	return func(yield func(int32) bool) {
		for _, h := range part.holders {
			if g := p.nodes[h.node].group; g != none && !yield(g) {
				return
			}
		}
	}
}

func (p *placer) preferredGroup(part *placedPartition) iter.Seq[int32] {
	return slices.Values(slices.DeleteFunc([]int32{p.groupOfPreferredNode(part)}, func(g int32) bool { return g == none }))
}

func (p *placer) allGroups(*placedPartition) iter.Seq[int32] {
	all := func(int32) bool { return true }
	return filterIndexes(len(p.groups), all, all)
}

// emptiestGroup returns the emptiest of the groups for which may is true, or none.
func (p *placer) emptiestGroup(groups iter.Seq[int32], may func(int32) bool) int32 {
	best := none
	for g := range groups {
		if (best == none || p.groups[g].fullness() < p.groups[best].fullness()) && may(g) {
			best = g
		}
	}
	return best
}

// mayMoveToGroup reports whether a group can become the new group of part: the move has begun or can begin, and the group has a place for each
// copy.
func (p *placer) mayMoveToGroup(part *placedPartition, to int32) bool {
	committed := len(part.intent.Visited) > 0 && p.intendedGroup(part) != none // nothing has changed since its choice
	if to == part.group || committed || !part.stable && p.copiesInGroup(part, to) == 0 {
		return false
	}
	places := 0
	for _, i := range p.groups[to].nodes {
		n := &p.nodes[i]
		needed := n.groupReservedBytes + part.bytes
		if p.copiesInGroup(part, to) == 0 { // the room shrinks by more than the copies take
			needed += needed / 8
		}
		if part.hasCopyOn(i) || n.canAccept(part) && needed <= n.freeSpace.Ample {
			places++
		} else if n.acceptsCopies {
			n.lacksSpace = true // so that the leader plans again when there may be more room
		}
	}
	return places >= p.copiesPerPartition
}

// balanceHeavyAcrossGroups evens out heavy partitions among the groups.
func (p *placer) balanceHeavyAcrossGroups(parts []*placedPartition, weight func(*placedPartition) float64, moves func(*placedPartition) bool) {
	if len(parts) == 0 {
		return
	}
	s := &binBalancer{bins: make([]bin, len(p.groups)), weight: weight}
	for i := range p.groups {
		s.bins[i].fairShare = p.weightOfShare(p.groups[i].fairShare)
	}
	for _, part := range parts {
		if part.group != none {
			s.addToBin(part, part.group)
		}
	}
	for _, groupsOf := range []func(*placedPartition) iter.Seq[int32]{p.groupsWithCopies, p.allGroups} {
		s.balance(func(from int32) bool {
			next, found := s.bestMove(from, func(part *placedPartition, _ int32, wanted func(int32) bool) iter.Seq[int32] {
				return func(yield func(int32) bool) {
					for to := range groupsOf(part) {
						if moves(part) && wanted(to) && p.mayMoveToGroup(part, to) && !yield(to) {
							return
						}
					}
				}
			})
			if found {
				s.applyMove(next)
				p.assignGroup(next.part, next.to)
			}
			return found
		})
	}
}

// balanceGroups brings the groups within their bounds, with ordinary partitions. It fills the low groups from the fullest ones, and then drains
// the groups above their caps.
func (p *placer) balanceGroups() {
	low, tight, high := func(g *group) int { return g.minLoad }, func(g *group) int { return g.targetLoad }, func(g *group) int { return g.maxLoad }
	share := func(g *group) int { return int(g.share) }
	var ordinary []*placedPartition
	for i := range p.partitions {
		if part := &p.partitions[i]; part.group != none && part.largeWeight == 0 && part.hotWeight == 0 {
			ordinary = append(ordinary, part)
		}
	}
	// A partition with borrowed copies has to move some in any case, so its new group costs least.
	slices.SortStableFunc(ordinary, func(a, b *placedPartition) int { return p.copiesInGroup(a, a.group) - p.copiesInGroup(b, b.group) })
	type round struct{ above, below func(*group) int } // the bounds of the donor and of the receiver
	for _, rounds := range [][]round{{{high, low}, {tight, low}, {share, low}, {low, low}}, {{high, tight}, {high, high}}} {
		for _, groupsOf := range []func(*placedPartition) iter.Seq[int32]{p.groupsWithCopies, p.preferredGroup, p.allGroups} {
			for _, r := range rounds {
				p.reassignGroups(ordinary, groupsOf, func(g *group) bool { return g.load > r.above(g) }, func(g *group) bool { return g.load < r.below(g) })
			}
		}
	}
}

func (p *placer) reassignGroups(parts []*placedPartition, groupsOf func(*placedPartition) iter.Seq[int32], gives, takes func(*group) bool) {
	anyTakes := func() bool { return slices.ContainsFunc(p.groups, func(g group) bool { return takes(&g) }) }
	for i, wanted := 0, anyTakes(); wanted && i < len(parts); i++ {
		part := parts[i]
		if !gives(&p.groups[part.group]) {
			continue
		}
		if to := p.emptiestGroup(groupsOf(part), func(g int32) bool { return takes(&p.groups[g]) && p.mayMoveToGroup(part, g) }); to != none {
			p.assignGroup(part, to)
			wanted = anyTakes()
		}
	}
}
