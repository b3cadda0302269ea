package liveness

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
)

// A sidelined node is no move until it is overdue. The moves must then not wait for the places that its joiners seem to take. Until a
// new copy is in sync, the sidelined one is the partition's only reserve.
func TestSidelinedNodeStaysAJoinerUntilItIsReplaced(t *testing.T) {
	w := newFineWorld(fiveNodes, 64, 1)
	n := w.node("n3")
	n.slow, n.lags = true, true
	w.pass(outAfter)
	copies := plan.CountJoins(w.table())[n.id]
	require.Positive(t, copies)
	require.Zero(t, w.began)
	require.Zero(t, w.primaries()[n.id])
	require.Empty(t, w.remaining().Moves)

	w.until(func() bool {
		for _, p := range w.table().Partitions {
			require.True(t, len(p.InSync) >= 3 || p.IsJoining(n.replica()), "partition %d", p.ID)
		}
		return false
	})
	w.verify(t)
	require.Equal(t, copies, w.began)
	require.Zero(t, w.state.CopiesOf(n.id))

	w.heal(n)
	w.settle()
	w.verify(t)
	require.InDelta(t, copies, w.state.CopiesOf(n.id), 4)
}
