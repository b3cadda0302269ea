package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

// sideline does what the nodes do when one of them is sidelined.
func (w *world) sideline(id ring.NodeID) {
	m := *w.table.Member(id)
	m.Sidelined = true
	w.set(m)
	for _, c := range Failover(w.table, View{id: {Health: Failed}, "n01": {}, "n02": {}}, nil) {
		w.decide(c)
	}
}

func TestSidelinedNodeIsNoMove(t *testing.T) {
	w := newWorld(t, 1, ring.Settings{ClusterID: "k", Partitions: 64, Replicas: 3, MinInSync: 2}, []string{""}, 5)
	w.sideline("n03")
	w.quieten(1000)
	require.Zero(t, w.began)
	require.Zero(t, primariesOf(w.table)["n03"])
	require.Positive(t, CountJoins(w.table)["n03"])
	require.Empty(t, w.planner.plan.List(w.input()))
}

// TestOverdueNodeStaysAJoinerUntilItIsReplaced: the moves must not wait for the places that its joiners seem to take. And until a
// new copy is in sync, the sidelined one is the partition's only reserve.
func TestOverdueNodeStaysAJoinerUntilItIsReplaced(t *testing.T) {
	w := newWorld(t, 1, ring.Settings{ClusterID: "k", Partitions: 64, Replicas: 3, MinInSync: 2}, []string{""}, 5)
	w.sideline("n03")
	slow, copies := w.table.Member("n03").Replica(), CountJoins(w.table)["n03"]
	w.tamper = func(in *Input) {
		w.out["n03"] = true
		for i := range in.Table.Partitions {
			p := &in.Table.Partitions[i]
			require.True(t, len(p.InSync) >= 3 || p.IsJoining(slow), "partition %d", i)
		}
	}
	w.settle(5000)
	require.Empty(t, w.wrong)
	require.Equal(t, copies, w.began)
	require.Zero(t, CountJoins(w.table)["n03"]+CountCopies(w.table)["n03"])

	m := *w.table.Member("n03")
	m.Sidelined, w.tamper = false, nil
	delete(w.out, "n03")
	w.set(m)
	w.happened("n03 is well")
	w.settle(5000)
	w.verify()
	require.InDelta(t, copies, CountCopies(w.table)["n03"], 4)
}
