package ring

import (
	"cmp"
	"maps"
	"slices"
)

// MaxGroupSize bounds Settings.GroupSize.
const MaxGroupSize = 64

// Groups returns the group that each member of t should have, side by side with t.Members. Without Settings.GroupSize, and for a
// draining member, that is 0. Members keep their groups as far as these rules allow:
//
//  1. A group has at least GroupSize members, and at least Replicas. It spans as many machines and zones as the copies of a partition
//     can in this cluster. Otherwise it is dissolved.
//  2. Members without a group form a new one if it meets rule 1. A group of twice the size gives them the members that it can spare, so it
//     splits. All groups do that while a member without copies joins, or if rule 3 would cause a split.
//  3. Each remaining member enters the group in which its machine and zone are rarest. Among these, a joiner enters the largest, which
//     then splits soonest. The rest of a dissolved group enters the smallest, which moves the fewest copies.
//
// Members that share many partitions stay together. So coordinators that have lost the groups find them again. A member that is down keeps
// its group, but if the group would be dissolved without it, a joiner enters that group before rules 2 and 3 apply.
func Groups(t *Table) []uint32 {
	g := &grouping{table: t, groupOf: make([]uint32, len(t.Members)), minSize: int(max(t.Settings.GroupSize, t.Settings.Replicas))}
	if t.Settings.GroupSize == 0 {
		return g.groupOf
	}
	var all []int
	zones, machines := keyNumbers{}, keyNumbers{}
	for i := range t.Members {
		zone, machine := failureDomains(&t.Members[i])
		g.zoneOf, g.machineOf = append(g.zoneOf, zones.numberOf(zone)), append(g.machineOf, machines.numberOf(machine))
		if t.Members[i].State != MemberDraining {
			all, g.groupOf[i] = append(all, i), t.Members[i].Group
		}
	}
	g.wantZones, g.wantMachines = g.countFailureDomains(all)
	var loose []int
	for number, members := range g.membersByGroup(all) {
		if number == 0 || !g.isValidGroup(members) {
			loose = append(loose, members...)
		}
	}
	slices.Sort(loose)
	for _, i := range loose {
		g.groupOf[i] = 0
	}
	loose = slices.DeleteFunc(loose, func(i int) bool { return g.standInForDown(i, all) })
	joins := slices.ContainsFunc(loose, func(i int) bool { return g.sharedPartitions(i, i) == 0 })
	g.formGroups(all, loose, joins)
	g.enterGroups(all, slices.DeleteFunc(slices.Clone(loose), func(i int) bool { return g.groupOf[i] != 0 }), joins)
	for before := []uint32(nil); len(loose) > 0 && !slices.Equal(before, g.groupOf); { // terminates: each round adds a group
		before = slices.Clone(g.groupOf)
		g.formGroups(all, nil, false)
	}
	return g.groupOf
}

func groupsOf(t *Table) []uint32 {
	groups := make([]uint32, len(t.Members))
	for i := range t.Members {
		groups[i] = t.Members[i].Group
	}
	return groups
}

// Grouped returns t with the result of Groups. If that changes nothing, it returns t itself.
func (t *Table) Grouped() *Table {
	groups := Groups(t)
	if slices.Equal(groups, groupsOf(t)) {
		return t
	}
	next := *t
	next.Members = slices.Clone(t.Members)
	for i := range next.Members {
		next.Members[i].Group = groups[i]
	}
	return &next
}

// grouping is the working state of Groups. Members are known by their index.
type grouping struct {
	table                   *Table
	groupOf                 []uint32
	minSize                 int
	zoneOf, machineOf       []int32
	wantZones, wantMachines int

	sharedCounts map[[2]int]int // partitions with copies on both members; of a member with itself: its copies. nil: not counted yet
}

func (g *grouping) membersByGroup(members []int) map[uint32][]int {
	groups := map[uint32][]int{}
	for _, i := range members {
		groups[g.groupOf[i]] = append(groups[g.groupOf[i]], i)
	}
	return groups
}

// countFailureDomains returns over how many zones and machines the members can spread the copies of a partition.
func (g *grouping) countFailureDomains(members []int) (zones, machines int) {
	distinct := func(domains []int32) int {
		var seen []int32
		for _, i := range members {
			if len(seen) < int(g.table.Settings.Replicas) && !slices.Contains(seen, domains[i]) {
				seen = append(seen, domains[i])
			}
		}
		return len(seen)
	}
	return distinct(g.zoneOf), distinct(g.machineOf)
}

func (g *grouping) isValidGroup(members []int) bool {
	return g.missingMembers(members) == 0
}

// missingMembers returns how many members a group needs at least to become valid.
func (g *grouping) missingMembers(members []int) int {
	zones, machines := g.countFailureDomains(members)
	return max(g.minSize-len(members), g.wantZones-zones, g.wantMachines-machines, 0)
}

// standInForDown puts a joiner into the first group that needs it in place of a member that is down, and reports
// whether there is one. Otherwise the removal of that member would dissolve the group.
func (g *grouping) standInForDown(joiner int, all []int) bool {
	if g.sharedPartitions(joiner, joiner) > 0 {
		return false
	}
	groups := g.membersByGroup(all)
	delete(groups, 0)
	for _, number := range slices.Sorted(maps.Keys(groups)) {
		up := slices.DeleteFunc(groups[number], func(i int) bool { return g.table.Members[i].State == MemberDown })
		if g.missingMembers(append(up, joiner)) < g.missingMembers(up) {
			g.groupOf[joiner] = number
			return true
		}
	}
	return false
}

// formGroups applies rule 2. It first forms the groups that the copies show already.
func (g *grouping) formGroups(all, loose []int, joins bool) {
	groups := g.membersByGroup(all)
	delete(groups, 0)
	var spare []int
	for _, members := range groups {
		if len(members) < 2*g.minSize && (!joins || len(members) == g.minSize) {
			continue
		}
		given := g.spareMembers(members, preferClose)
		// Whether a group splits must not depend on its copies: plans move them, and would each see other groups.
		if len(loose) == 0 && !g.isValidGroup(given) {
			given = g.spareMembers(members, preferLargeZones)
		}
		spare = append(spare, given...)
	}
	pool := slices.Concat(g.sortedByCopies(loose), g.sortedByCopies(spare))
	var number uint32
	var placed []int
	for _, rule := range [...]pickRule{onlyClose, preferClose} {
		for at := 0; at < len(pool) && g.isValidGroup(pool); {
			formed := g.pickMembers(pool[at], pool, rule)
			if !g.isValidGroup(formed) {
				at++
				continue
			}
			for number++; groups[number] != nil; {
				number++
			}
			for _, i := range formed {
				g.groupOf[i] = number
			}
			pool = slices.DeleteFunc(pool, func(i int) bool { return slices.Contains(formed, i) })
			placed = append(placed, formed...)
		}
		pool = slices.DeleteFunc(pool, func(i int) bool { return g.groupOf[i] == 0 && g.sharesManyPartitions(i, placed) }) // they follow their copies
	}
}

// enterGroups applies rule 3. If the rest of a dissolved group would make another group split, it takes spare members
// instead. The split could separate its members, and then both groups would exchange most of their partitions.
func (g *grouping) enterGroups(all, loose []int, joins bool) {
	enter := func() {
		for _, i := range loose {
			if g.groupOf[i] == 0 {
				g.groupOf[i] = g.bestGroupFor(i, g.membersByGroup(all))
			}
		}
	}
	enter()
	groups := g.membersByGroup(all)
	if joins || !slices.ContainsFunc(loose, func(i int) bool { return len(groups[g.groupOf[i]]) >= 2*g.minSize }) {
		return
	}
	for _, i := range loose {
		g.groupOf[i] = 0
	}
	g.formGroups(all, loose, true)
	enter()
}

// spareMembers returns the members without which a group is still valid.
func (g *grouping) spareMembers(members []int, rule pickRule) []int {
	kept := g.pickMembers(g.sortedByCopies(members)[0], members, rule)
	if !g.isValidGroup(kept) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(members), func(i int) bool { return slices.Contains(kept, i) })
}

// sortedByCopies sorts members by their copies, the fullest first.
func (g *grouping) sortedByCopies(members []int) []int {
	return slices.SortedFunc(slices.Values(members), func(a, b int) int {
		return cmp.Or(cmp.Compare(g.sharedPartitions(b, b), g.sharedPartitions(a, a)), a-b)
	})
}

// pickRule says how much it matters for a group that its members are close, which is to share many partitions.
type pickRule int

const (
	onlyClose pickRule = iota
	preferClose
	preferLargeZones // leaves the members of small zones for another group, even if they are close
)

// pickMembers returns first and the members of pool that suit it best, up to the size of a group.
func (g *grouping) pickMembers(first int, pool []int, rule pickRule) []int {
	inZone := map[int32]int{}
	for _, i := range pool {
		inZone[g.zoneOf[i]]++
	}
	chosen := []int{first}
	for len(chosen) < g.minSize {
		best, bestOrder := -1, [4]int{}
		for _, i := range pool {
			near := g.sharesManyPartitions(i, chosen)
			if slices.Contains(chosen, i) || rule == onlyClose && !near {
				continue
			}
			// Large zones come first, so that small ones last for the most groups.
			order := [4]int{g.colocationScore(i, chosen), oneIf(!near), -inZone[g.zoneOf[i]], -g.sharedPartitions(i, first)}
			if rule == preferLargeZones {
				order[1], order[2] = order[2], order[1]
			}
			if best < 0 || slices.Compare(order[:], bestOrder[:]) < 0 {
				best, bestOrder = i, order
			}
		}
		if best < 0 {
			break
		}
		chosen = append(chosen, best)
	}
	return chosen
}

// bestGroupFor applies rule 3. Without any group, all members form the first one.
func (g *grouping) bestGroupFor(member int, groups map[uint32][]int) uint32 {
	best, bestOrder := uint32(1), [3]int{}
	delete(groups, 0)
	for at, number := range slices.Sorted(maps.Keys(groups)) {
		order := [3]int{oneIf(!g.sharesManyPartitions(member, groups[number])), g.colocationScore(member, groups[number]), len(groups[number])}
		if g.sharedPartitions(member, member) == 0 {
			order[2] = -order[2]
		}
		if at == 0 || slices.Compare(order[:], bestOrder[:]) < 0 {
			best, bestOrder = number, order
		}
	}
	return best
}

func (g *grouping) colocationScore(member int, others []int) (sum int) {
	for _, i := range others {
		sum += oneIf(g.zoneOf[i] == g.zoneOf[member]) + sameMachinePenalty*oneIf(g.machineOf[i] == g.machineOf[member])
	}
	return sum
}

// sharesManyPartitions reports whether member shares nearly as many of its partitions with one of the others as it would in the largest group.
func (g *grouping) sharesManyPartitions(member int, others []int) bool {
	least := 0.75 * float64(g.table.Settings.Replicas-1) / float64(max(2*g.minSize-2, 1)) * float64(g.sharedPartitions(member, member))
	return slices.ContainsFunc(others, func(i int) bool { return float64(g.sharedPartitions(member, i)) > least })
}

// sharedPartitions returns how many partitions have copies on both members.
func (g *grouping) sharedPartitions(a, b int) int {
	if g.sharedCounts == nil {
		g.sharedCounts = map[[2]int]int{}
		index := make(map[NodeID]int, len(g.groupOf))
		for i := range g.table.Members {
			index[g.table.Members[i].Node] = i
		}
		for i := range g.table.Partitions {
			copies := g.table.Copies(&g.table.Partitions[i])
			for _, r := range copies {
				for _, other := range copies {
					if g.table.Holds(r) && g.table.Holds(other) {
						g.sharedCounts[[2]int{index[r.Node], index[other.Node]}]++
					}
				}
			}
		}
	}
	return g.sharedCounts[[2]int{a, b}]
}
