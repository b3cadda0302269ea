package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestBalanceIsThatAfterAllPlans(t *testing.T) {
	table := joined(fiveNodes(t, 1024), "n6")
	in := inputOf(table, viewOf(table, Healthy), nil)
	preview, err := ToEnd(in)
	require.NoError(t, err)
	require.Greater(t, preview.After[5].Primaries, 150)
	for i, n := range preview.Start.Balance() {
		require.EqualValues(t, preview.After[i].Primaries, n.GetPrimariesAfter(), n.GetNodeId())
		require.EqualValues(t, preview.After[i].Copies, n.GetCopiesAfter(), n.GetNodeId())
	}
}

func TestMovesAwaitAFailedNode(t *testing.T) {
	m := newMover(4)
	m.table.Members = threeMembers()
	awaited := func(out ring.NodeID, failed ...ring.NodeID) []string {
		l := m.remaining()
		l.View, l.nodesToReplace = viewOf(m.table, Healthy), map[ring.NodeID]bool{out: true}
		for _, id := range failed {
			c := l.View[id]
			c.Health = Failed
			l.View[id] = c
		}
		return l.AwaitedNodes()
	}
	require.Empty(t, awaited(""))
	require.Equal(t, []string{"n3"}, awaited("n3", "n3"), "the moves lead to it")
	require.Equal(t, []string{"n1"}, awaited("", "n1"))
	require.Empty(t, awaited("n1", "n1"), "its copies are re-replicated")
	m.change(0, []ring.Replica{copyOn("n3")}, []ring.Replica{copyOn("n1"), copyOn("n2")})
	require.Empty(t, awaited("", "n1"), "a copy moves")
}
