package ring

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A single copy has two holders while it moves. They may share a zone, so a drain moves no further copy.
func TestDrainOfSingleCopiesMovesOnlyThose(t *testing.T) {
	table := formed(t, testSettings(192, 1), zonedMembers(4, 2))
	m := table.Members[0]
	m.State = MemberDraining
	table = table.WithMember(table.Version+1, m)
	copies, _ := loads(table)
	target, err := Plan(table, PlanOptions{})
	require.NoError(t, err)
	require.Equal(t, copies[m.Node], measure(table, target).adds)
}

// The last step of a move keeps the primary's copy, unless its node is above its cap. The next plan would then repeat the move.
func TestPrimaryAboveItsCapEndsItsMove(t *testing.T) {
	members := testMembers(3)
	members[0].Weight, members[2].Weight = 200, 200
	away, small, large := members[0].Replica(), members[1].Replica(), members[2].Replica()
	for smallHolds, want := range map[int][]Replica{4: {away, large}, 3: {away, small}} { // its cap is 3
		table := formed(t, testSettings(6, 2), members)
		for i := range table.Partitions {
			p := &table.Partitions[i]
			p.Primary, p.InSync = large, []Replica{away, large}
			if i < smallHolds {
				p.InSync = []Replica{small, large}
			}
		}
		table.Partitions[0].Primary, table.Partitions[0].InSync = small, []Replica{away, small, large}
		target, err := Plan(table, PlanOptions{Closed: []NodeID{away.Node}})
		require.NoError(t, err)
		require.Equal(t, want, target.Placements[0].Holders, "the small node holds %d", smallHolds)
	}
}
