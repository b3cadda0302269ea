package liveness

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// stepFor runs a step, and returns what the leader then knows about op.
func (w *world) stepFor(op *kringv1.Operation) *plan.Remaining {
	w.step()
	w.planMoves()
	l := w.remaining()
	l.Control.Open = []*kringv1.Operation{op}
	return l
}

// requireWait checks that op waits for n1, until just before that node is out.
func (w *world) requireWait(t *testing.T, op *kringv1.Operation) {
	for range outAfter/w.tick - 1 {
		require.False(t, w.stepFor(op).Done(op), "step %d", w.steps)
	}
	advice := "waits: n1 is down: start it, or remove it"
	removal := &kringv1.StartOperationCommand{Operation: &kringv1.Operation{Kind: state.OpRemove, NodeId: "n1"}}
	if _, err := w.state.Clone().StartOperation(w.index+1, 0, removal); err != nil {
		advice = "waits: n1 is down: start it, or add a node and then remove n1"
	}
	require.Equal(t, advice, w.stepFor(op).Progress(op).GetOperation().GetMessage())
}

// requireEnd waits for the end of op, and returns the in-sync copies of its node.
func (w *world) requireEnd(t *testing.T, op *kringv1.Operation) int {
	for !w.stepFor(op).Done(op) {
		require.Less(t, w.steps, 5000, "the operation never ends")
	}
	w.verify(t)
	return plan.CountCopies(w.table())[ring.NodeID(op.GetNodeId())]
}

func running(kind kringv1.OperationKind, n *node) *kringv1.Operation {
	return &kringv1.Operation{Id: 1, Kind: kind, NodeId: string(n.id), State: state.OpRunning}
}

// n1 fails when an operation on another node begins. The plan then lacks moves. The operation must stay open, and when it ends, it
// must leave nothing to move.
func TestOperationsWaitForAFailedNode(t *testing.T) {
	for kind, c := range map[kringv1.OperationKind]struct {
		nodes int
		begin func(*world)
	}{
		state.OpJoin:    {3, func(w *world) { w.addNode() }},
		state.OpUndrain: {3, func(w *world) { w.addNode() }},
		state.OpWeight:  {4, func(w *world) { w.change(w.last(), func(m *ring.Member) { m.Weight = 10 }) }},
		state.OpZone:    {4, func(w *world) { w.change(w.last(), func(m *ring.Member) { m.Zone = "b" }) }},
		state.OpDrain:   {4, func(w *world) { w.change(w.last(), drains) }},
	} {
		t.Run(kind.String(), func(t *testing.T) {
			w := newFineWorld(shape{c.nodes, 3, 2, []string{"a"}}, 64, 1)
			w.nodes[0].runs = false
			c.begin(w)
			op := running(kind, w.last())
			w.requireWait(t, op)
			w.heal(w.nodes[0])
			held := w.requireEnd(t, op)
			w.end(t)
			require.InDelta(t, held, w.state.CopiesOf(w.last().id), 3)
		})
	}
}

func TestAJoinEndsBesideAFailedNodeOnceItHasItsShare(t *testing.T) {
	w := newFineWorld(shape{12, 3, 2, nil}, 32, 1)
	w.nodes[0].runs = false
	require.GreaterOrEqual(t, w.requireEnd(t, running(state.OpJoin, w.addNode())), 7)
	require.Empty(t, w.out())
}

func TestARemovalOfADeadNodeWaitsForItsRereplications(t *testing.T) {
	w := newFineWorld(shape{4, 3, 1, nil}, 16, 1)
	w.nodes[0].runs, w.last().runs = false, false
	w.change(w.last(), drains)
	w.requireWait(t, running(state.OpRemove, w.last()))
}
