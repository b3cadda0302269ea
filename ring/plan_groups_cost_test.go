package ring

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// inSmallestGroup returns a node of the smallest group.
func inSmallestGroup(table *Table) NodeID {
	sizes := map[uint32]int{}
	for _, m := range table.Members {
		sizes[m.Group]++
	}
	return slices.MinFunc(table.Members, func(a, b Member) int { return sizes[a.Group] - sizes[b.Group] }).Node
}

func TestJoinerEntersTheGroupOfADeadNode(t *testing.T) {
	for _, nodes := range []int{7, 8, 10} {
		table := formed(t, groupedSettings(3), testMembers(nodes)).Grouped()
		dead := inSmallestGroup(table)
		options := PlanOptions{Out: []NodeID{dead}, LookAhead: true}
		table = failOver(t, change(table, dead, func(m *Member) { m.State = MemberDown }), dead)
		table, _ = settle(t, table, options, 12)
		table, joined := settle(t, join(table, "", 99), options, 12)
		require.Equal(t, table.Member(dead).Group, table.Member("n99").Group)
		table, removed := settle(t, table.WithoutMember(table.Version+1, dead), PlanOptions{LookAhead: true}, 12)
		checkGroups(t, table)
		require.LessOrEqual(t, float64(joined+removed), 1.7*3*1024/float64(nodes), "%d nodes", nodes)
	}
}

func TestRemovalThatDissolvesAGroupMovesLittle(t *testing.T) {
	for nodes := 6; nodes <= 14; nodes++ {
		table := formed(t, groupedSettings(3), testMembers(nodes)).Grouped()
		leaving := inSmallestGroup(table)
		copies, _ := loads(table)
		table = change(table, leaving, func(m *Member) { m.State = MemberDraining })
		table, moved := settle(t, table, PlanOptions{LookAhead: true}, 12)
		checkGroups(t, table.WithoutMember(table.Version+1, leaving))
		ratio := float64(moved) / float64(copies[leaving])
		t.Logf("%d nodes: %.2f times the minimum, groups of %v", nodes, ratio, groupSizes(table))
		assert.LessOrEqual(t, ratio, 2.5, "%d nodes", nodes)
	}
}

func TestJoinerGetsItsShareBesideTightDisks(t *testing.T) {
	for name, test := range map[string]struct {
		members []Member
		zone    string
	}{"zones": {zonedMembers(2, 2, 1), "z2"}, "no zones": {testMembers(5), ""}, "8 nodes": {testMembers(8), ""}} {
		for _, lookAhead := range []bool{false, true} {
			table := formed(t, groupedSettings(3), test.members)
			options := PlanOptions{Rooms: map[NodeID]Room{}, LookAhead: lookAhead}
			options.Bytes = func(PartitionID) uint64 { return 1 << 20 }
			for _, m := range table.Members {
				options.Rooms[m.Node] = Room{}
			}
			table, moved := settle(t, join(table, test.zone, 99), options, 12)
			copies, _ := loads(table)
			share := 3 * 1024 / float64(len(table.Members))
			assert.GreaterOrEqual(t, float64(copies["n99"]), 0.94*share, name)
			assert.Equal(t, copies["n99"], moved, name)
		}
	}
}
