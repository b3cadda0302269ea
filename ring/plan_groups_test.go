package ring

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/slowtest"
)

func groupedSettings(size uint32) Settings {
	settings := testSettings(1024, 3)
	settings.GroupSize = size
	return settings
}

// straddling counts the partitions with copies in several groups.
func straddling(table *Table) (count int) {
	for i := range table.Partitions {
		p := &table.Partitions[i]
		count += oneIf(slices.ContainsFunc(p.InSync, func(r Replica) bool { return table.Member(r.Node).Group != table.Member(p.Primary.Node).Group }))
	}
	return count
}

// fullest returns the most copies of a node, against its share.
func fullest(t testing.TB, table *Table) (most float64) {
	target, err := Plan(table, PlanOptions{})
	require.NoError(t, err)
	for _, n := range target.Nodes {
		if n.Share > 0 {
			most = max(most, float64(n.Copies-1)/n.Share) // one copy is rounding
		}
	}
	return most
}

func checkGroups(t testing.TB, table *Table) {
	t.Helper()
	require.Zero(t, straddling(table), "partitions in several groups")
	require.LessOrEqual(t, fullest(t, table), 1.1)
}

func groupSizes(table *Table) []int {
	sizes := map[uint32]int{}
	for _, m := range table.Members {
		sizes[m.Group]++
	}
	return slices.Sorted(maps.Values(sizes))
}

func join(table *Table, zone string, numbers ...int) *Table {
	for _, i := range numbers {
		table = table.WithMember(table.Version+1, testMember(i, zone)).Grouped()
	}
	return table
}

func change(table *Table, id NodeID, f func(*Member)) *Table {
	m := *table.Member(id)
	f(&m)
	return table.WithMember(table.Version+1, m).Grouped()
}

// leave drains and removes nodes, and returns the moved copies against those that the nodes had.
func leave(t *testing.T, table *Table, ids ...NodeID) (*Table, float64) {
	copies, _ := loads(table)
	least := 0
	for _, id := range ids {
		table, least = change(table, id, func(m *Member) { m.State = MemberDraining }), least+copies[id]
	}
	table, moved := settle(t, table, PlanOptions{}, 12)
	for _, id := range ids {
		table = table.WithoutMember(table.Version+1, id)
	}
	return table, float64(moved) / float64(least)
}

func TestNewClusterWithGroups(t *testing.T) {
	for name, members := range map[string][]Member{
		"2": testMembers(2), "5": testMembers(5), "12": testMembers(12), "14": testMembers(14), "4x3": zonedMembers(4, 4, 4), "3x4": zonedMembers(3, 3, 3, 3),
		"2 zones": zonedMembers(6, 6), "one large zone": zonedMembers(6, 1, 1),
	} {
		t.Run(name, func(t *testing.T) {
			table := formed(t, groupedSettings(3), members)
			checkGroups(t, table)
			require.Zero(t, zoneViolations(table))
			require.Equal(t, moves{}, measure(table, checkPlan(t, table, PlanOptions{})))
		})
	}
}

func TestSingleNodesJoinAndLeaveGroups(t *testing.T) {
	slowtest.Mark(t)
	table := formed(t, groupedSettings(3), testMembers(6))
	var joins, leaves []float64
	random := rand.New(rand.NewPCG(1, 78))
	for nodes := 7; nodes <= 30; nodes++ {
		var moved int
		table, moved = settle(t, join(table, "", nodes), PlanOptions{}, 12)
		joins = append(joins, float64(moved)/(3*1024/float64(nodes)))
		checkGroups(t, table)
		require.Len(t, groupSizes(table), nodes/3)
	}
	for nodes := 30; nodes > 6; nodes-- {
		var ratio float64
		table, ratio = leave(t, table, table.Members[random.IntN(nodes)].Node)
		leaves = append(leaves, ratio)
		checkGroups(t, table)
	}
	for what, ratios := range map[string][]float64{"joins": joins, "leaves": leaves} {
		mean := 0.0
		for _, r := range ratios {
			mean += r / float64(len(ratios))
		}
		t.Logf("%s: %.2f times the minimum in the mean, of %.1f", what, mean, ratios)
		require.LessOrEqual(t, mean, 2.0, what)
	}
}

func TestWholeGroupsMoveTheLeast(t *testing.T) {
	for _, nodes := range []int{3, 9, 27} {
		table, moved := settle(t, join(formed(t, groupedSettings(3), testMembers(nodes)), "", 101, 102, 103), PlanOptions{}, 12)
		checkGroups(t, table)
		joined := float64(moved) / (3 * 3 * 1024 / float64(nodes+3))
		table, left := leave(t, table, "n101", "n102", "n103")
		checkGroups(t, table)
		t.Logf("%d nodes: a group joins with %.2f times the minimum, and leaves with %.2f", nodes, joined, left)
		require.LessOrEqual(t, max(joined, left), 1.15)
	}
}

func TestGroupsCanBeSwitchedOnAndOff(t *testing.T) {
	for _, members := range [][]Member{testMembers(12), zonedMembers(4, 4, 4), testMembers(7)} {
		table := formed(t, testSettings(1024, 3), members)
		table.Settings.GroupSize = 3
		table, moved := settle(t, table, PlanOptions{}, 12)
		checkGroups(t, table)
		require.LessOrEqual(t, moved, 1600)
		table.Settings.GroupSize = 0
		table, moved = settle(t, table, PlanOptions{}, 12)
		require.Equal(t, []int{len(members)}, groupSizes(table))
		require.Less(t, moved, 30)
	}
}

func TestGroupsAreFoundAgain(t *testing.T) {
	for name, table := range map[string]*Table{
		"12":    join(formed(t, groupedSettings(3), testMembers(9)), "", 10, 11, 12),
		"14":    join(formed(t, groupedSettings(3), testMembers(12)), "", 13, 14),
		"zones": join(formed(t, groupedSettings(3), zonedMembers(3, 3, 3, 3)), "z1", 13),
	} {
		table, _ := settle(t, table, PlanOptions{}, 12)
		for i := range table.Members {
			table.Members[i].Group = 0
		}
		_, moved := settle(t, table, PlanOptions{}, 12)
		require.Zero(t, moved, name)
	}
}

func TestGroupBorrowsANode(t *testing.T) {
	whole := formed(t, groupedSettings(3), testMembers(12))
	down := failOver(t, change(whole, "n1", func(m *Member) { m.State = MemberDown }), "n1")
	require.Equal(t, groupSizes(whole), groupSizes(down))
	for name, test := range map[string]struct {
		table   *Table
		options PlanOptions
	}{
		"dead": {down, PlanOptions{Out: []NodeID{"n1"}}}, "slow or full": {whole, PlanOptions{Yielding: []NodeID{"n1"}}},
	} {
		t.Run(name, func(t *testing.T) {
			table, moved := settle(t, test.table, test.options, 12)
			copies, _ := loads(table)
			require.Zero(t, copies["n1"])
			require.LessOrEqual(t, moved, 256*11/10)
			table, _ = settle(t, change(table, "n1", func(m *Member) { m.State = MemberUp }), PlanOptions{}, 12)
			checkGroups(t, table)
		})
	}
}

// A node whose share differs from that of its group borrows or lends copies.
func TestSharesComeBeforeGroups(t *testing.T) {
	for name, table := range map[string]*Table{
		"a heavy node":      change(formed(t, groupedSettings(3), testMembers(12)), "n1", func(m *Member) { m.Weight = 200 }),
		"a light node":      change(formed(t, groupedSettings(3), testMembers(12)), "n1", func(m *Member) { m.Weight = 50 }),
		"a joiner in zones": join(formed(t, groupedSettings(3), zonedMembers(4, 4, 4)), "z0", 13),
	} {
		t.Run(name, func(t *testing.T) {
			table, moved := settle(t, table, PlanOptions{}, 12)
			t.Logf("%d copies have moved, and %d partitions borrow", moved, straddling(table))
			require.LessOrEqual(t, fullest(t, table), 1.1)
			require.LessOrEqual(t, straddling(table), 300)
			require.LessOrEqual(t, moved, 400)
			for _, n := range checkPlan(t, table, PlanOptions{}).Nodes {
				require.GreaterOrEqual(t, float64(n.Copies), 0.9*n.Share, n.Node)
			}
		})
	}
}

func TestHeavyPartitionsChangeTheirGroup(t *testing.T) {
	before, load := formed(t, groupedSettings(3), testMembers(12)), zipf(1024)
	after, _ := settle(t, before, PlanOptions{Weights: Weights{Load: skewOf(load), MovableBytes: 1}}, 12)
	require.LessOrEqual(t, worst(after, after.Members, load, primaryOf), 1.15)
	checkGroups(t, after)

	for _, rest := range []float64{0, 0.01} {
		bytes := heavyWhere(before, 12, rest, func(p *Partition) bool { return holdsNode(p.InSync, "n1") })
		after, moved := settle(t, before, PlanOptions{Weights: Weights{Bytes: skewOf(bytes)}}, 12)
		require.LessOrEqual(t, worst(after, after.Members, bytes, copiesOf), 1.06, fmt.Sprint(rest))
		require.Equal(t, 27, moved)
		require.Zero(t, straddling(after))
	}
}
