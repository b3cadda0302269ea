package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestJoinKeepsItsTotalWhileItsNodeIsAway(t *testing.T) {
	m := newMover(90)
	for _, node := range []ring.NodeID{"n1", "n2", "n3"} {
		m.table.Members = append(m.table.Members, ring.Member{Node: node, Store: 1, Weight: 100, State: ring.MemberUp})
	}
	m.move(10, time.Second)
	join := &kringv1.Operation{Id: 7, Kind: state.OpJoin, NodeId: "n3", State: state.OpRunning}
	progress := func(l *Remaining) [2]uint32 {
		p := l.Progress(join)
		return [2]uint32{p.GetCopiesLeft(), p.GetOperation().GetCopiesTotal()}
	}
	require.Equal(t, [2]uint32{80, 90}, progress(m.remaining(join)))

	m.table.Members[2].State = ring.MemberDown
	away := m.remaining(join)
	away.Moves = nil
	require.Equal(t, [2]uint32{80, 90}, progress(away))
	require.Zero(t, away.Progress(join).GetEtaMillis())
	require.Equal(t, "waits: n3 is down: start it, or remove it", away.Progress(join).GetOperation().GetMessage())

	m.pace.forget()
	require.Equal(t, [2]uint32{50, 60}, progress(away), "a new leader tells the fair share")
}

// TestRateComesFromTheNodes: transfers that end between two heartbeats have no rate of their own.
func TestRateComesFromTheNodes(t *testing.T) {
	m := newMover(90)
	join := &kringv1.Operation{Id: 7, Kind: state.OpJoin, NodeId: "n3", State: state.OpRunning}
	drain := &kringv1.Operation{Id: 8, Kind: state.OpDrain, NodeId: "n1", State: state.OpRunning}
	paused := &kringv1.Operation{Id: 9, Kind: state.OpDrain, NodeId: "n1", State: state.OpPaused}
	for op, want := range map[*kringv1.Operation]uint64{join: 30 << 20, drain: 32 << 20, paused: 0} {
		l := m.remaining(op)
		l.Received = map[ring.NodeID]uint64{"n3": 30 << 20, "n4": 2 << 20}
		require.Equal(t, want, l.Progress(op).GetBytesPerSecond(), op)
	}
}

func TestBytesOfAnotherNumberOfCopies(t *testing.T) {
	op := &kringv1.Operation{Kind: state.OpReplication}
	for replicas, want := range map[uint32]Share{2: {Copies: 16}, 3: {}, 5: {Copies: 32, Bytes: 320}} {
		l := &Remaining{Table: fiveNodes(t, 16), Bytes: func(ring.PartitionID) uint64 { return 10 }}
		l.Table.Settings.Replicas = replicas
		require.Equal(t, want, l.Of(op), replicas)
	}
}
