package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

// joined returns table with another node.
func joined(table *ring.Table, id ring.NodeID) *ring.Table {
	return table.WithMember(table.Version+1, ring.Member{Node: id, Store: 100, Boot: 1, Address: "x", Weight: 100, State: ring.MemberUp})
}

// drained returns table with node id draining.
func drained(table *ring.Table, id ring.NodeID) *ring.Table {
	m := *table.Member(id)
	m.State = ring.MemberDraining
	return table.WithMember(table.Version+1, m)
}

func TestAWholePlan(t *testing.T) {
	table := joined(fiveNodes(t, 1024), "n6")
	in := inputOf(table, viewOf(table, Healthy), nil)
	in.Bytes = func(ring.PartitionID) uint64 { return 7 }
	w, err := ToEnd(in)
	require.NoError(t, err)
	require.Len(t, w.Moves, 486, "95 percent of a sixth of 3072")
	for _, mv := range w.Moves {
		require.Equal(t, ring.NodeID("n6"), mv.To.Node)
		require.True(t, mv.touches("n6") && mv.touches(mv.From.Node))
		require.Contains(t, table.Partitions[mv.Partition].InSync, mv.From)
		require.Equal(t, ring.ReasonBalance, mv.Reason)
		require.EqualValues(t, 7, mv.Bytes)
		require.False(t, mv.UnderWay || mv.paused || mv.urgent)
	}
	require.Equal(t, "n6: 0 copies, leads 0, share 512.0", w.Before[5].String())
	require.Equal(t, 486, w.After[5].Copies)
	for _, n := range w.After {
		require.InEpsilon(t, 512, n.Copies, 0.06, "%v", n)
		require.InEpsilon(t, 1024.0/6, n.Primaries, 0.12, "%v", n)
		require.LessOrEqual(t, n.Primaries, 187, "1.10 of the mean: %v", n)
	}
	require.Equal(t, table, in.Table, "the table was written to")

	in.Table = drained(drained(fiveNodes(t, 1024), "n1"), "n4") // many partitions have copies on both
	require.EqualValues(t, 3, in.Table.Settings.Replicas)
	w, err = ToEnd(in)
	require.NoError(t, err)
	require.Equal(t, 1024, w.After[1].Copies, "three nodes hold everything")
	require.Zero(t, w.After[0].Copies+w.After[3].Copies+w.After[0].Primaries)
	require.Equal(t, w.Before[0].Copies+w.Before[3].Copies, len(w.Moves), "each once")
	require.Equal(t, ring.ReasonDrain, w.Moves[0].Reason)
}

func TestTheListOfMoves(t *testing.T) {
	table := joined(fiveNodes(t, 64), "n6")
	in := inputOf(table, viewOf(table, Healthy), nil)
	in.Rebalance.TransfersPerNode, in.Rebalance.Transfers = 3, 3
	m, err := Make(in)
	require.NoError(t, err)
	require.Len(t, m.changes, 3)
	require.Equal(t, 3, m.moveCounts.Begun)
	all := m.List(in)
	require.Len(t, all, m.moveCounts.Begun+m.moveCounts.Waiting)

	in.Table = applyChanges(t, table, m.changes)
	m.refresh(in)
	require.Empty(t, m.changes, "no more than the limits allow")
	require.Equal(t, 3, m.moveCounts.UnderWay)
	after := m.List(in)
	require.Len(t, after, len(all))
	for i, mv := range after {
		require.Equal(t, i < 3, mv.UnderWay, "what is under way comes first")
	}
	again, err := Make(in)
	require.NoError(t, err)
	for i, mv := range again.List(in) {
		require.Equal(t, [3]any{after[i].Partition, after[i].To, after[i].UnderWay}, [3]any{mv.Partition, mv.To, mv.UnderWay},
			"a new leader finds the same under way and to come")
	}

	in.Rebalance.Paused = true
	m.refresh(in)
	require.Equal(t, Counts{UnderWay: 3, Held: len(all) - 3}, m.moveCounts)
	require.True(t, m.List(in)[3].paused)
	in.Rebalance.Paused, in.Held = false, map[ring.NodeID]bool{"n6": true}
	m.refresh(in)
	require.Equal(t, len(all)-3, m.moveCounts.Held)
}
