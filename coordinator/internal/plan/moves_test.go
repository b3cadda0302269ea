package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

var movesBegun = time.Unix(1_000_000, 0)

// movesTable returns five nodes. n4 joins partition 0, which lacks a copy, and partition 1, which lacks none.
func movesTable(t *testing.T) (table *ring.Table, source, other ring.NodeID) {
	t.Helper()
	table = fiveNodes(t, 16)
	n4 := table.Member("n4").Replica()
	for _, id := range []ring.PartitionID{0, 1} {
		p := table.Partitions[id].Clone()
		p.Primary, p.InSync, p.Joining = table.Members[int(id)].Replica(), nil, []ring.Replica{n4}
		for _, m := range table.Members {
			if m.Node != "n4" && len(p.InSync) < 2+int(id) {
				p.InSync = append(p.InSync, m.Replica())
			}
		}
		table.Partitions[id] = p
	}
	return table, "n1", "n2"
}

func movesSettings() *kringv1.Rebalance { return state.WithDefaults(nil) }

func movesBeat(node string, sent, received uint64, incoming ...*kringv1.TransferProgress) *kringv1.HeartbeatRequest {
	return &kringv1.HeartbeatRequest{
		Id: node, Role: kringv1.HeartbeatRole_HEARTBEAT_ROLE_NODE, BootCount: 1, TransferBytesSent: sent, TransferBytesReceived: received,
		Transfers: incoming,
	}
}

func TestMovesAreReported(t *testing.T) {
	table, source, _ := movesTable(t)
	m := NewMoves()
	m.Forget(movesBegun)
	require.Nil(t, m.Limits(source), "nothing is known yet: nodes keep to what they were told")
	now := movesBegun
	progress := func(done uint64) *kringv1.TransferProgress {
		return &kringv1.TransferProgress{
			Partition: 0, From: &kringv1.Replica{NodeId: "n1"}, BytesDone: done, BytesTotal: 100 << 20, StartedUnixMillis: 5,
			Phase: kringv1.TransferProgress_PHASE_SNAPSHOT,
		}
	}
	waiting := &kringv1.TransferProgress{Partition: 1, From: &kringv1.Replica{NodeId: "n2"}, Phase: kringv1.TransferProgress_PHASE_WAITING}
	for i := range uint64(20) {
		now = now.Add(200 * time.Millisecond)
		m.Heard(movesBeat("n1", 7+i<<20, 0), now)
		m.Heard(movesBeat("n4", 0, 9+i<<20, waiting, progress(i<<20)), now)
		m.Look(table, viewOf(table, Healthy), movesSettings(), now)
	}
	var r kringv1.GetRebalanceResponse
	m.Report(&r, now)
	require.Len(t, r.Transfers, 2)
	first, second := r.Transfers[0], r.Transfers[1]
	require.Equal(t, "n1", first.From)
	require.Equal(t, "n4", first.To)
	require.Equal(t, "snapshot", first.Phase)
	require.Equal(t, reasonRereplication, first.Reason)
	require.EqualValues(t, 19<<20, first.BytesDone)
	require.InEpsilon(t, 5<<20, float64(first.BytesPerSecond), 0.01)
	require.Equal(t, "waits", second.Phase)
	require.Empty(t, second.Reason, "for the planner to say")
	require.InEpsilon(t, 5<<20, float64(r.BytesPerSecond), 0.01)

	m.Heard(movesBeat("n4", 0, 9+19<<20), now)
	m.Report(&r, now)
	require.Empty(t, r.Transfers, "they have ended")
	m.Heard(movesBeat("n4", 0, 9+19<<20, waiting), now)
	m.Report(&r, now.Add(time.Minute))
	require.Empty(t, r.Transfers, "the node is silent")
	require.Zero(t, r.BytesPerSecond)

	m.Forget(now)
	require.Nil(t, m.Limits(source))
	m.Report(&r, now)
	require.Empty(t, r.Transfers)
}

// A joiner with one slot receives from one node at a time. If the other senders counted, the throttle would take the
// rate for far below its limit, and cut it by much more than half.
func TestRatePerSenderOmitsMovesThatWait(t *testing.T) {
	const waiting, sending = kringv1.TransferProgress_PHASE_WAITING, kringv1.TransferProgress_PHASE_SNAPSHOT
	from := func(partition uint32, node string, phase kringv1.TransferProgress_Phase) *kringv1.TransferProgress {
		return &kringv1.TransferProgress{Partition: partition, From: &kringv1.Replica{NodeId: node}, Phase: phase}
	}
	for second, want := range map[kringv1.TransferProgress_Phase]float64{waiting: 4 << 20, sending: 2 << 20} {
		m, now := NewMoves(), movesBegun
		m.Heard(movesBeat("n5", 0, 0, from(2, "n3", sending)), now) // its last heartbeat
		for i := range uint64(40) {
			now = now.Add(250 * time.Millisecond)
			m.Heard(movesBeat("n4", 0, i<<20, from(0, "n1", sending), from(1, "n2", second)), now)
		}
		require.InEpsilon(t, want, m.bytesPerSender(now), 0.01, second)
	}
}

// TestLimits raises client latency during moves. Their rate must fall, and re-replications must be able to begin faster.
func TestLimits(t *testing.T) {
	table, source, other := movesTable(t)
	m := NewMoves()
	m.Forget(movesBegun)
	settings, now := movesSettings(), movesBegun
	settings.Guard.P99Micros = 10_000
	look := func(v View, seconds int, micros uint64, moving ...*kringv1.TransferProgress) {
		for range 5 * seconds {
			now = now.Add(200 * time.Millisecond)
			m.Heard(&kringv1.HeartbeatRequest{
				Role:    kringv1.HeartbeatRole_HEARTBEAT_ROLE_GATEWAY,
				Latency: &kringv1.LatencyCounts{UpperMicros: []uint64{micros}, Counts: []uint64{100}, OverMillis: 200},
			}, now)
			m.Heard(movesBeat("n4", 0, 0, moving...), now)
			require.True(t, m.Due(table, now))
			m.Look(table, v, settings, now)
			require.False(t, m.Due(table, now))
		}
	}
	moving := &kringv1.TransferProgress{Partition: 1}
	look(viewOf(table, Healthy), 60, 1000, moving)
	l := m.Limits(source)
	require.EqualValues(t, state.DefaultNodeBytesPerSecond, l.BytesPerSecond)
	require.EqualValues(t, state.DefaultNodeBytesPerSecond, l.RepairBytesPerSecond)
	require.EqualValues(t, state.DefaultTransfersPerNode, l.Transfers)
	require.Positive(t, l.TimePermille, "there are clients")
	require.False(t, l.Throttled)
	require.Equal(t, []uint32{0}, l.Repairs)
	require.Equal(t, []uint32{0}, m.Limits(table.Partitions[0].Joining[0].Node).Repairs, "the joiner uses that budget too")
	require.Empty(t, m.Limits(other).Repairs, "partition 1 has three living copies")

	look(viewOf(table, Healthy), 30, 20_000, moving)
	l = m.Limits(other)
	require.InDelta(t, state.DefaultNodeBytesPerSecond*throttleMinShare, float64(l.BytesPerSecond), 2)
	require.True(t, l.Throttled)
	require.EqualValues(t, state.DefaultRepairFloorBytesPerSecond, l.RepairBytesPerSecond)
	var r kringv1.GetRebalanceResponse
	m.Report(&r, now)
	require.InEpsilon(t, throttleMinShare, r.GuardShare, 1e-6)
	require.EqualValues(t, 10_000, r.GuardP99Micros)
	require.InEpsilon(t, 500, r.Clients.RequestsPerSecond, 0.1)
	require.InEpsilon(t, 20_000, float64(r.Clients.P99Micros), 0.02)

	look(viewOf(table, Failed, "n2"), 1, 20_000, moving)
	require.Equal(t, []uint32{1}, m.Limits(other).Repairs, "one of its copies has failed")
	require.Positive(t, m.Limits("n5").BytesPerSecond)
}

// TestRereplicationsRespectClients has only Go clients, whose latencies a node reports.
func TestRereplicationsRespectClients(t *testing.T) {
	table, source, _ := movesTable(t)
	m, settings, now, view := NewMoves(), movesSettings(), movesBegun, viewOf(table, Healthy)
	m.Forget(now)
	settings.Guard.P99Micros = 10_000
	after := func(seconds int, micros uint64) (l *kringv1.TransferLimits) {
		for range 5 * seconds {
			now = now.Add(200 * time.Millisecond)
			beat := movesBeat("n4", 0, 0, &kringv1.TransferProgress{Partition: 0}, &kringv1.TransferProgress{Partition: 1})
			beat.Latency = &kringv1.LatencyCounts{UpperMicros: []uint64{micros}, Counts: []uint64{100}, OverMillis: 200}
			m.Heard(beat, now)
			m.Look(table, view, settings, now)
			l = m.Limits(source)
			require.GreaterOrEqual(t, l.RepairBytesPerSecond, 2*l.BytesPerSecond, "a repair is always faster than a move")
		}
		return l
	}
	require.EqualValues(t, state.DefaultNodeBytesPerSecond, after(10, 1000).RepairBytesPerSecond)

	l := after(20, 15_000)
	require.EqualValues(t, state.DefaultNodeBytesPerSecond, l.RepairBytesPerSecond, "a repair tolerates more latency")
	require.EqualValues(t, state.DefaultTransfersPerNode, l.Transfers)

	l = after(20, 300_000)
	require.EqualValues(t, 512<<10, l.RepairBytesPerSecond, "it yields, and does not stop")

	settings.RepairFloorBytesPerSecond = 3 << 20
	require.EqualValues(t, 3<<20, after(1, 300_000).RepairBytesPerSecond, "the operator's floor holds")

	view = viewOf(table, Failed, "n2")
	l = after(5, 300_000)
	require.EqualValues(t, state.DefaultNodeBytesPerSecond, l.RepairBytesPerSecond, "the clients wait for this repair")
	require.EqualValues(t, state.DefaultTransfersPerNode, l.Transfers)
}

func TestMeter(t *testing.T) {
	var m rateMeter
	now := movesBegun
	require.Zero(t, m.perSecond(now))
	total := uint64(1 << 40)
	tick := func(seconds float64, perSecond uint64) {
		for range int(seconds * 5) {
			now = now.Add(200 * time.Millisecond)
			total += perSecond / 5
			m.add(now, total)
		}
	}
	m.add(now, total)
	require.Zero(t, m.perSecond(now), "a total is no rate")
	tick(10, 1000)
	require.InEpsilon(t, 1000, m.perSecond(now), 0.01)
	tick(2, 5000)
	require.Less(t, m.perSecond(now), 4000.0)
	tick(10, 1000)
	require.Zero(t, m.perSecond(now.Add(time.Minute)))
	total = 0 // a restart
	tick(0.2, 1000)
	require.Zero(t, m.perSecond(now))
	tick(5, 1000)
	require.InEpsilon(t, 1000, m.perSecond(now), 0.01)
}

// Decisions have a longer interval while they could delay clients.
func TestGatherFor(t *testing.T) {
	m := NewMoves()
	require.Equal(t, idleBatchInterval, m.GatherFor())
	m.hasClients, m.moving = true, true
	require.Equal(t, GatherForClients, m.GatherFor())
	for millicores, want := range map[uint32]time.Duration{
		4000: GatherForClients, 500: 2 * GatherForClients, 10: maxBatchInterval,
	} {
		m.Heard(&kringv1.HeartbeatRequest{Id: "n1", Delays: &kringv1.Delays{Millicores: millicores}}, movesBegun)
		require.Equal(t, want, m.GatherFor())
	}
}

func TestOnlyNodesOnTheSameCoresDivideThem(t *testing.T) {
	m, table := NewMoves(), fiveNodes(t, 16)
	for id, n := range map[string]struct {
		set        uint64
		millicores uint32
	}{"n1": {1, 4000}, "n2": {1, 4000}, "n3": {1, 4000}, "n4": {1, 500}, "n5": {2, 4000}} {
		work := &kringv1.Work{CoreSet: &kringv1.CoreSet{Id: n.set, Cores: 4}}
		delays := &kringv1.Delays{Millicores: n.millicores, Work: work}
		m.Heard(&kringv1.HeartbeatRequest{Id: id, Delays: delays}, movesBegun)
	}
	m.Look(table, viewOf(table, Healthy), state.WithDefaults(nil), movesBegun)
	m.hasClients = true
	require.EqualValues(t, 0.75, m.Limits("n1").GetSharedCpu())
	require.Zero(t, m.Limits("n4").GetSharedCpu(), "its quota is below its part")
	require.Zero(t, m.Limits("n5").GetSharedCpu(), "it has other cores")
	require.Zero(t, m.Limits("n6").GetSharedCpu(), "it has not reported")
}
