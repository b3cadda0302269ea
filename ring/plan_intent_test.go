package ring

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// withFourthCopy returns a balanced cluster in which a further copy of partition 0 is in sync.
func withFourthCopy(t *testing.T, members []Member) (table *Table, old []Replica, added Replica) {
	table = formed(t, testSettings(64, 3), members)
	p := table.Partitions[0].Clone()
	old = slices.Clone(p.InSync)
	added = members[slices.IndexFunc(members, func(m Member) bool { return !p.IsInSync(m.Replica()) })].Replica()
	p.InSync = append(p.InSync, added)
	return table.WithPartition(table.Version+1, p), old, added
}

func dropsOf(t *testing.T, table *Table, from, to Replica) []Replica {
	target, err := Plan(table, PlanOptions{Intents: map[PartitionID]Intent{
		0: {Replacements: []Replacement{{from.Node, to.Node}}, Visited: []NodeID{from.Node, to.Node}},
	}})
	require.NoError(t, err)
	return target.Placements[0].Drops(&table.Partitions[0])
}

func TestAMoveDropsTheCopyThatItsIntentNames(t *testing.T) {
	table, old, added := withFourthCopy(t, testMembers(5))
	for _, from := range old {
		require.Equal(t, []Replica{from}, dropsOf(t, table, from, added))
	}
	draining := *table.Member(old[1].Node)
	draining.State = MemberDraining
	require.Equal(t, old[1:2], dropsOf(t, table.WithMember(9, draining), old[0], added), "a drain comes first")
}

func TestAMoveForBalanceReturnsNoCopy(t *testing.T) {
	joiner := testMember(4, "")
	table := formed(t, testSettings(16, 3), testMembers(3)).WithMember(9, joiner)
	plan := func(visited int) *Target {
		intents := map[PartitionID]Intent{}
		for id := range PartitionID(visited) {
			intents[id] = Intent{Visited: []NodeID{joiner.Node}}
		}
		target, err := Plan(table, PlanOptions{Intents: intents})
		require.NoError(t, err)
		for id := range intents {
			require.NotContains(t, target.Placements[id].Holders, joiner.Replica())
		}
		return target
	}
	free := plan(0).Nodes[3].Copies
	require.Equal(t, free, plan(4).Nodes[3].Copies, "other partitions move instead")
	require.Zero(t, plan(4).Held)
	require.Equal(t, free, plan(16).Held)
}
