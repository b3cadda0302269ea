package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestAJoinWaitsForAPausedDrain(t *testing.T) {
	table := joined(drained(fiveNodes(t, 64), "n1"), "n6")
	in := inputOf(table, viewOf(table, Healthy), nil)
	in.Held = map[ring.NodeID]bool{"n1": true}
	m, err := Make(in)
	require.NoError(t, err)
	join := &kringv1.Operation{Id: 2, Kind: state.OpJoin, NodeId: "n6", State: state.OpRunning}
	l := m.Remaining(in)
	l.Control.Open = []*kringv1.Operation{{Id: 1, Kind: state.OpDrain, NodeId: "n1", State: state.OpPaused}, join}
	require.False(t, l.Done(join))
	require.Equal(t, "waits: operation 1, drain of n1, is paused: resume it, or cancel it", l.Progress(join).GetOperation().GetMessage())
}

// TestANewLeaderEndsNoRemovalEarly: the map no longer names the dead node, and the leader does not know yet that it is dead.
func TestANewLeaderEndsNoRemovalEarly(t *testing.T) {
	m := newMover(4)
	m.move(4, 0)
	m.change(0, []ring.Replica{copyOn("n3")}, []ring.Replica{copyOn("n2")})
	op := &kringv1.Operation{Kind: state.OpRemove, NodeId: "n1", State: state.OpRunning}
	l := &Remaining{Table: m.table, View: View{"n1": {Health: Suspect, Unheard: true}}, planIsCurrent: true}
	require.False(t, l.Done(op))
	m.change(0, nil, []ring.Replica{copyOn("n2"), copyOn("n3")})
	l.Table = m.table
	require.True(t, l.Done(op))
}

func TestThePlannerRecordsWhyADrainWaits(t *testing.T) {
	table := drained(drained(fiveNodes(t, 16), "n1"), "n2")
	for name, c := range map[string]struct {
		table *ring.Table
		full  ring.NodeID
		want  waitReason
	}{
		"enough nodes":  {table: table},
		"too few nodes": {table: drained(table, "n3"), want: waitReason{kind: waitNoReceiver}},
		"a full disk":   {table: table, full: "n3", want: waitReason{kind: waitDiskSpace, node: "n3"}},
	} {
		view := viewOf(c.table, Healthy)
		condition := view[c.full]
		condition.Full, condition.NoSpace = true, true
		view[c.full] = condition
		outcome, err := ToEnd(inputOf(c.table, view, nil))
		require.NoError(t, err)
		require.Equal(t, c.want, outcome.End.moveBlocker(&kringv1.Operation{Kind: state.OpDrain, NodeId: "n1"}), name)
	}
}

// The partition has no current copy too many. But n1 may leave only when the sidelined copy of n3 has caught up.
func TestAJoinSaysWhyACopyCannotLeave(t *testing.T) {
	m, join := newMover(1), &kringv1.Operation{Kind: state.OpJoin, NodeId: "n2"}
	m.change(0, []ring.Replica{copyOn("n3")}, []ring.Replica{copyOn("n1"), copyOn("n2")})
	l := &Remaining{Table: m.table, Moves: []Move{{From: copyOn("n1")}}}
	require.Zero(t, l.moveBlocker(join))
	behind := waitReason{kind: waitSidelinedBehind, node: "n3"}
	l.skipReasons = map[ring.PartitionID]skipReasons{0: {laggingCopy: behind}}
	require.Equal(t, behind, l.moveBlocker(join))
	l.Moves = nil
	require.Zero(t, l.moveBlocker(join))
}
