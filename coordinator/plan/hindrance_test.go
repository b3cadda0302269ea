package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// remaining returns what the leader knows about op now.
func (w *world) remaining(op *kringv1.Operation) *Remaining {
	_, err := w.planner.Refresh(w.input(), w.now)
	require.NoError(w.t, err)
	l := &Remaining{Table: w.table, Control: state.Control{Open: []*kringv1.Operation{op}}, Pace: new(Pace), Now: w.now()}
	w.planner.Tell(l)
	return l
}

// TestOperationsWaitForAFailedNode: n01 fails when an operation on another node begins. The plan then lacks moves. The
// operation must stay open, and when it ends, it must leave nothing to move.
func TestOperationsWaitForAFailedNode(t *testing.T) {
	for name, c := range map[string]struct {
		kind   kringv1.OperationKind
		nodes  int
		change func(w *world) ring.Member
	}{
		"join":    {state.OpJoin, 3, (*world).newMember},
		"undrain": {state.OpUndrain, 3, (*world).newMember},
		"weight":  {state.OpWeight, 4, func(w *world) ring.Member { m := w.table.Members[3]; m.Weight = 10; return m }},
		"zone":    {state.OpZone, 4, func(w *world) ring.Member { m := w.table.Members[3]; m.Zone = "b"; return m }},
		"drain":   {state.OpDrain, 4, func(w *world) ring.Member { m := w.table.Members[3]; m.State = ring.MemberDraining; return m }},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 1, ring.Settings{Partitions: 64, Replicas: 3, MinInSync: 2}, []string{"a"}, c.nodes)
			w.view["n01"] = Condition{Health: Failed}
			m := c.change(w)
			w.set(m)
			op := &kringv1.Operation{Id: 1, Kind: c.kind, NodeId: string(m.Node), State: state.OpRunning}
			for range outAfterLooks - 1 {
				w.lookAround()
				require.False(t, w.remaining(op).Done(op), "look %d", w.looks)
			}
			require.Equal(t, "waits: n01 is down: start it, or remove it", w.remaining(op).Progress(op).GetOperation().GetMessage())

			w.view["n01"] = Condition{}
			for !w.remaining(op).Done(op) {
				w.lookAround()
				require.Less(t, w.looks, 5000, "the operation never ends")
			}
			held := w.remaining(op).heldBy(m.Node)
			for range 10 * quietLooks {
				w.lookAround()
			}
			require.InDelta(t, held.Copies, w.remaining(op).heldBy(m.Node).Copies, 3)
		})
	}
}

func TestAJoinEndsBesideAFailedNodeOnceItHasItsShare(t *testing.T) {
	w := newWorld(t, 1, ring.Settings{Partitions: 32, Replicas: 3, MinInSync: 2}, []string{""}, 12)
	w.view["n01"] = Condition{Health: Failed}
	m := w.newMember()
	w.set(m)
	op := &kringv1.Operation{Id: 1, Kind: state.OpJoin, NodeId: string(m.Node), State: state.OpRunning}
	for !w.remaining(op).Done(op) {
		w.downFor["n01"] = 0
		w.lookAround()
		require.Less(t, w.looks, 5000, "the join never ends")
	}
	require.GreaterOrEqual(t, w.remaining(op).heldBy(m.Node).Copies, uint32(7))
}

func TestARemovalOfADeadNodeWaitsForItsRereplications(t *testing.T) {
	w := newWorld(t, 1, ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 1}, []string{""}, 4)
	w.view["n01"], w.view["n04"] = Condition{Health: Failed}, Condition{Health: Failed}
	m := w.table.Members[3]
	m.State = ring.MemberDraining
	w.set(m)
	op := &kringv1.Operation{Id: 1, Kind: state.OpRemove, NodeId: "n04", State: state.OpRunning}
	for range outAfterLooks - 1 {
		w.lookAround()
		require.False(t, w.remaining(op).Done(op))
	}
	require.Equal(t, "waits: n01 is down: start it, or remove it", w.remaining(op).Progress(op).GetOperation().GetMessage())
}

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
	l := &Remaining{Table: m.table, View: View{"n1": {Health: Suspect, Unheard: true}}, settled: true}
	require.False(t, l.Done(op))
	m.change(0, nil, []ring.Replica{copyOn("n2"), copyOn("n3")})
	l.Table = m.table
	require.True(t, l.Done(op))
}
