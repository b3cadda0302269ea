package preview

import (
	"fmt"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/ring"
)

// groupStats says how far the copies of a partition map keep to groups. Few distinct sets of copies are what groups are for.
type groupStats struct {
	groups, copySets     int
	crossGroupPartitions int // partitions with copies in several groups
}

func groupStatsOf(t *ring.Table) (g groupStats) {
	t = t.Grouped()
	groups, sets := map[uint32]bool{}, map[string]bool{}
	for i := range t.Partitions {
		copies, in := t.Partitions[i].InSync, map[uint32]bool{}
		for _, r := range copies {
			if m := t.Member(r.Node); m != nil && m.Group != 0 {
				groups[m.Group], in[m.Group] = true, true
			}
		}
		sets[fmt.Sprint(state.NodesOf(copies))] = true
		if len(in) > 1 {
			g.crossGroupPartitions++
		}
	}
	g.groups, g.copySets = len(groups), len(sets)
	return g
}

// compareGroups returns a note on the sets of copies, and a warning if the change loses the gain of groups. Both may be empty.
func compareGroups(before, after *ring.Table) (note, warning string) {
	if after.Settings.GroupSize == 0 {
		return "", ""
	}
	was, is := groupStatsOf(before), groupStatsOf(after)
	if is.copySets != was.copySets {
		note = fmt.Sprintf("the partitions have %d distinct sets of copies instead of %d", is.copySets, was.copySets)
	}
	switch {
	case is.crossGroupPartitions > was.crossGroupPartitions+len(after.Partitions)/20:
		warning = fmt.Sprintf("the groups lose their gain: %d of %d partitions have copies in several groups, and there are %d distinct sets of copies; "+
			"give the nodes of a group equal weights, and all zones equally many nodes", is.crossGroupPartitions, len(after.Partitions), is.copySets)
	case before.Settings.GroupSize > 0 && is.groups < was.groups && is.copySets > 2*was.copySets:
		warning = fmt.Sprintf("the groups lose their gain: their number falls from %d to %d, and there are %d distinct sets of copies instead of %d; "+
			"choose a number of nodes that is a multiple of the copies", was.groups, is.groups, is.copySets, was.copySets)
	}
	return note, warning
}
