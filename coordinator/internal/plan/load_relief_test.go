package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// firstMoves returns the first plan beside clients, and the joiner of each move that it begins.
func firstMoves(t *testing.T, in *Input) (*Plan, map[ring.PartitionID]ring.Replica) {
	t.Helper()
	in.HasClients = true
	m, err := Make(in)
	require.NoError(t, err)
	begun := map[ring.PartitionID]ring.Replica{}
	for _, c := range m.changes {
		p := ringpb.ToPartition(c.GetDesired())
		begun[p.ID] = p.Joining[0]
	}
	return m, begun
}

// Six nodes join three, so that one plan cannot fill them all.
func TestAllJoinersWorkFromTheStart(t *testing.T) {
	table := formedTable(t, 3, 64)
	for _, id := range []ring.NodeID{"n4", "n5", "n6", "n7", "n8", "n9"} {
		table = joined(table, id)
	}
	m, begun := firstMoves(t, inputOf(table, viewOf(table, Healthy), nil))
	for _, n := range m.nodeTargets[3:] {
		require.InDelta(t, 64.0/6, n.Copies, 4, n.Node)
	}
	require.Len(t, begun, 3*slotsUnderLoad)
	for id, joiner := range begun {
		require.Equal(t, joiner, m.targets[id].primary, "the moves that bring a primary come first")
	}
}

// Places become free one by one, so the senders must take turns from one look to the next too.
func TestSenderWithFewestMovesGoesFirst(t *testing.T) {
	table, led := formedTable(t, 3, 64), map[ring.NodeID][]ring.PartitionID{}
	for _, p := range table.Partitions {
		led[p.Primary.Node] = append(led[p.Primary.Node], p.ID)
	}
	busy, idle := led["n1"], led["n2"]
	used := newMoveSlots(inputOf(table, viewOf(table, Healthy), nil), true)
	used.acquire(&table.Partitions[busy[0]], "n4")
	queue := []ring.PartitionID{busy[1], busy[2], idle[0], idle[1]}
	used.sortBySenders(queue)
	require.Equal(t, []ring.PartitionID{idle[0], busy[1], idle[1], busy[2]}, queue)
}

func TestHotAndSmallPartitionsMoveFirst(t *testing.T) {
	table := joined(fiveNodes(t, 64), "n6")
	m, begun := firstMoves(t, inputOf(table, viewOf(table, Healthy), nil))
	var last ring.PartitionID // the last of those that bring a primary, and do not begin first
	for id := range ring.PartitionID(64) {
		if m.targets[id].primary.Node == "n6" && m.diffs[id].maxConcurrentAdds > 0 && begun[id].IsZero() {
			last = id
		}
	}
	require.NotZero(t, last)
	in := inputOf(table, viewOf(table, Healthy), nil)
	in.Bytes = func(id ring.PartitionID) uint64 { return map[bool]uint64{true: 1 << 20, false: 8 << 20}[id == last] }
	_, begun = firstMoves(t, in)
	require.Contains(t, begun, last)

	in = inputOf(table, viewOf(table, Healthy), nil)
	in.Weights.Load.Heavy = []ring.Heavy{{Partition: last, Weight: ring.WholeWeight / 10}}
	queue := [][]ring.PartitionID{nil}
	for id := range ring.PartitionID(64) {
		if len(m.diffs[id].toAdd) > 0 {
			queue[0] = append(queue[0], id)
		}
	}
	m.sortByLoadRelief(in, queue)
	require.Equal(t, last, queue[0][0])
}

// A handover that is requested together with another change of its partition fails, and is not repeated for seconds.
func TestNoHandoverBesideAChange(t *testing.T) {
	table := joined(fiveNodes(t, 64), "n6")
	in := inputOf(table, viewOf(table, Healthy), nil)
	m, begun := firstMoves(t, in)
	desiredHandovers := func() (ids []ring.PartitionID) {
		m.refresh(in)
		for _, w := range m.desiredPrimaries {
			ids = append(ids, w.partition)
		}
		return ids
	}
	decide := func(p ring.Partition) {
		next, err := in.Table.Change(in.Table.Partitions[p.ID].Epoch, p)
		require.NoError(t, err)
		in.Table = in.Table.WithPartition(in.Table.Version+1, next)
	}
	for id, joiner := range begun {
		p := table.Partitions[id].Clone()
		p.Joining = []ring.Replica{joiner}
		decide(p)
		p.InSync, p.Joining = append(p.InSync, joiner), nil
		decide(p)
		require.NotContains(t, desiredHandovers(), id, "the old copy leaves first")
		p.InSync = m.targets[id].holders
		decide(p)
		require.Contains(t, desiredHandovers(), id)
	}
}
