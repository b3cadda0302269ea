package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/movecost"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestEstimateDuration(t *testing.T) {
	table := &ring.Table{Partitions: make([]ring.Partition, 100)}
	moves := make([]Move, 100)
	for i := range moves {
		table.Partitions[i].Primary = ring.Replica{Node: []ring.NodeID{"n1", "n2"}[i%2], Store: 1}
		to := ring.Replica{Node: "n3", Store: 1}
		moves[i] = Move{Partition: ring.PartitionID(i), To: to, Bytes: 1<<20 - movecost.CopyCPUBytes}
	}
	m, share := NewMoves(), 1.0
	shares := func(ring.NodeID) float64 { return share }
	least := func(rate uint64, perNode, all uint32) time.Duration {
		limits := &kringv1.Rebalance{NodeBytesPerSecond: rate, TransfersPerNode: perNode, Transfers: all}
		in := &Input{Table: table, Rebalance: limits}
		return m.EstimateDuration(in, moves, movecost.CopyCPUBytes, shares) - minReplanInterval
	}
	require.Equal(t, 50*time.Second, least(1<<20, 10, 100), "two nodes send 50 MiB each")
	require.Equal(t, 10*(2*idleBatchInterval+minSlotDuration), least(1<<40, 10, 100), "n3 receives ten times ten copies")
	require.Equal(t, 50*(2*idleBatchInterval+minSlotDuration), least(1<<40, 10, 2))
	require.Equal(t, time.Second, least(1<<40, 200, 200), "n3 stores 100 MiB")
	m.Heard(&kringv1.HeartbeatRequest{Id: "n3", Delays: &kringv1.Delays{Millicores: 500}}, movesBegun)
	require.Equal(t, 2*time.Second, least(1<<40, 200, 200), "with half a core")

	logs := &kringv1.CopySizes{Survey: 1}
	for i := range uint32(100) {
		logs.WholeLogs = append(logs.WholeLogs, i)
	}
	for _, id := range []string{"n1", "n2"} {
		m.Heard(&kringv1.HeartbeatRequest{Id: id, CopySizes: logs}, movesBegun)
	}
	require.Equal(t, 43750*time.Millisecond, least(1<<20, 10, 100), "without clients, the copies come from the logs")

	m.hasClients = true
	require.InDelta(t, 50, least(1<<20, 10, 100).Seconds(), 0.1, "beside clients, they come as snapshots")
	require.Equal(t, 50*(4*GatherForClients+minSlotDuration), least(1<<40, 200, 200), "n3 receives two copies at once")
	m.Heard(&kringv1.HeartbeatRequest{Id: "n3", Delays: &kringv1.Delays{Millicores: 10}}, movesBegun)
	require.InDelta(t, 100, least(1<<40, 200, 200).Seconds(), 0.1, "a small node with few requests")
	share = 0.4
	require.InDelta(t, 250, least(1<<40, 200, 200).Seconds(), 0.1, "the same node, saturated")

	in := &Input{Table: table, Rebalance: state.WithDefaults(nil), Measured: map[ring.PartitionID]uint64{}}
	for i := range moves {
		in.Measured[ring.PartitionID(i)], moves[i].Bytes = 1, 1
	}
	tiny := m.EstimateDuration(in, moves, 0, shares)
	in.Measured[0] = 300 << 10
	require.Equal(t, tiny, m.EstimateDuration(in, moves, 0, shares), "a larger copy does not slow the tiny ones down")

	for i := range moves {
		moves[i].From, moves[i].To = table.Partitions[0].Primary, ring.Replica{}
	}
	m.hasClients = false
	require.Equal(t, handoverInterval, least(1<<40, 200, 200), "n1 hands over 50 partitions")
}

// One decision starts many small copies, from all primaries.
func TestSmallCopiesShareSlots(t *testing.T) {
	table := joined(fiveNodes(t, 1024), "n6")
	hasClients := false
	begun := func(bytes uint64, measured bool, limits *kringv1.Rebalance) (copies, senders int) {
		in := inputOf(table, viewOf(table, Healthy), nil)
		in.Rebalance, in.Measured = state.WithDefaults(limits), map[ring.PartitionID]uint64{}
		in.HasClients = hasClients
		for i := 0; measured && i < len(table.Partitions); i++ {
			in.Measured[ring.PartitionID(i)] = bytes
		}
		m, err := Make(in)
		require.NoError(t, err)
		from := map[string]bool{}
		for _, change := range m.changes {
			from[change.GetDesired().GetPrimary().GetNodeId()] = true
		}
		return m.moveCounts.Begun, len(from)
	}
	for bytes, want := range map[uint64]int{1 << 20: 52, 3 << 20: 20, 1 << 30: 8} {
		copies, senders := begun(bytes, true, nil)
		require.Equal(t, []int{want, 5}, []int{copies, senders}, "%d bytes", bytes)
	}
	copies, _ := begun(0, false, nil)
	require.Equal(t, 8, copies, "a copy of unknown size")
	copies, _ = begun(0, true, &kringv1.Rebalance{TransfersPerNode: 1})
	require.Equal(t, 1, copies, "an operator has lowered the limit")

	hasClients = true
	for bytes, want := range map[uint64]int{20 << 10: 64, 200 << 10: 64, 3 << 20: 5, 1 << 30: 2} {
		copies, _ := begun(bytes, true, nil)
		require.Equal(t, want, copies, "%d bytes, beside clients", bytes)
	}
}

func TestJoinerLearnsWhichCopiesItWillNotServe(t *testing.T) {
	table := joined(fiveNodes(t, 64), "n6")
	m, err := Make(inputOf(table, viewOf(table, Healthy), nil))
	require.NoError(t, err)
	var want []uint32
	for id, target := range m.targets {
		if state.NamesNode(target.holders, "n6") && target.primary.Node != "n6" {
			want = append(want, uint32(id))
		}
	}
	require.NotEmpty(t, want)
	require.Equal(t, want, m.futureFollowers["n6"])
}
