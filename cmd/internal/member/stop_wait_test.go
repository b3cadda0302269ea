package member

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/node"
	"github.com/kringdb/kring/ring"
)

// gossiping returns the members m1, m2 and so on. Each letter is the state of one: up, waiting, begun, dead or empty.
func gossiping(role gossip.Role, states string) (all []gossip.Member) {
	for i, state := range states {
		all = append(all, gossip.Member{
			ID: fmt.Sprint("m", i+1), Role: role, Alive: state != 'd', Stop: map[rune]gossip.Stop{'w': gossip.StopWaiting, 'b': gossip.StopBegun}[state],
			Disk: map[bool]gossip.Disk{true: gossip.DiskFresh, false: gossip.DiskUsed}[state == 'e'],
		})
	}
	return all
}

// mayStop returns the waiting members that decide to stop.
func mayStop(all []gossip.Member, redundancyOf func(self string) redundancy) (ids []string) {
	for _, m := range all {
		if m.Stop == gossip.StopWaiting && reasonToStay(m.ID, m.Role, all, redundancyOf(m.ID)) == "" {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// viewOf returns the view of a cluster of nodes. Each set has the numbers of the in-sync nodes of a partition.
func viewOf(nodes int, sets ...[]int) *node.View {
	t := &ring.Table{Settings: ring.Settings{Partitions: uint32(len(sets)), Replicas: 3, MinInSync: 2}}
	for i := range nodes {
		t.Members = append(t.Members, ring.Member{Node: ring.NodeID(fmt.Sprint("m", i+1)), Store: ring.StoreID(i + 1), State: ring.MemberUp})
	}
	for _, set := range sets {
		var p ring.Partition
		for _, n := range set {
			p.InSync = append(p.InSync, t.Members[n-1].Replica())
		}
		t.Partitions = append(t.Partitions, p)
	}
	return &node.View{Table: t, Current: true}
}

func TestNodesThatMayStop(t *testing.T) {
	all := [][]int{{1, 2, 3}}
	for name, test := range map[string]struct {
		states string
		sets   [][]int
		change func(*node.View)
		stop   []string
	}{
		"all others are up":           {"uuw", all, nil, []string{"m3"}},
		"another is dead":             {"duw", all, nil, nil},
		"another has begun to stop":   {"ubw", all, nil, nil},
		"another catches up":          {"uuw", [][]int{{1, 2, 3}, {2, 3}}, nil, nil},
		"it catches up itself":        {"uuw", [][]int{{1, 2}}, nil, []string{"m3"}},
		"another has an empty disk":   {"uuw", all, func(v *node.View) { v.Table.Members[0].Store = 9 }, nil},
		"another is down":             {"uuw", all, func(v *node.View) { v.Table.Members[0].State = ring.MemberDown }, nil},
		"another does not answer":     {"uuw", all, func(v *node.View) { v.Silent = []string{"m1"} }, nil},
		"no coordinator answers":      {"uuw", all, func(v *node.View) { v.Current = false }, nil},
		"two share a partition":       {"uww", all, nil, []string{"m2"}},
		"two share none":              {"uuww", [][]int{{1, 2, 3}, {1, 2, 4}}, nil, []string{"m3", "m4"}},
		"the first one must wait":     {"dwwuu", [][]int{{1, 2, 4}, {2, 3, 5}}, nil, []string{"m3"}},
		"the dead one shares nothing": {"duuw", [][]int{{2, 3, 4}}, nil, []string{"m4"}},
		"all stop":                    {"www", all, func(v *node.View) { v.Current = false }, []string{"m1", "m2", "m3"}},
		"the last one stops":          {"bdw", all, nil, []string{"m3"}},
		"one copy":                    {"uw", [][]int{{2}}, func(v *node.View) { v.Table.Settings.Replicas = 1 }, []string{"m2"}},
		"no partition map":            {"uuw", all, func(v *node.View) { v.Table = nil }, []string{"m3"}},
	} {
		t.Run(name, func(t *testing.T) {
			view := viewOf(len(test.states), test.sets...)
			if test.change != nil {
				test.change(view)
			}
			require.Equal(t, test.stop, mayStop(gossiping(gossip.RoleNode, test.states), func(self string) redundancy { return nodeRedundancy{view, self} }))
		})
	}
}

func TestCoordinatorsThatMayStop(t *testing.T) {
	for states, stop := range map[string][]string{
		"uuw": {"m3"}, "duw": nil, "euw": nil, "uww": {"m2"}, "uuwww": {"m3", "m4"}, "www": {"m1", "m2", "m3"}, "uw": {"m2"}, "w": {"m1"},
	} {
		all := gossiping(gossip.RoleCoordinator, states)
		var ids voterRedundancy
		for _, m := range all {
			ids = append(ids, m.ID)
		}
		require.Equal(t, stop, mayStop(all, func(string) redundancy { return ids }), states)
	}
}
