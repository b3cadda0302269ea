package liveness

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	estimate "github.com/kringdb/kring/coordinator/internal/capacity"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/preview"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// begin starts an operation as the leader does: with the totals of its plan.
func (w *world) begin(t *testing.T, op *kringv1.Operation) {
	cluster := &preview.Cluster{State: w.state.Clone(), UnixMillis: w.now.UnixMilli(), Input: plan.Input{
		View: w.view, Out: w.out(), Rebalance: state.WithDefaults(nil), Bytes: func(id ring.PartitionID) uint64 { return uint64(w.sizes[id]) },
	}}
	cluster.Capacity = estimate.New(&estimate.Input{Table: w.state.Table})
	cmd, _, err := cluster.Prepare(op, "")
	require.NoError(t, err)
	w.must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_StartOperation{StartOperation: cmd}})
}

// accounted has a change of each kind.
var accounted = map[string]func(*testing.T, *world){
	"join":        func(_ *testing.T, w *world) { w.addNode() },
	"three joins": func(_ *testing.T, w *world) { w.addNode(); w.addNode(); w.addNode() },
	"joins in a row": func(_ *testing.T, w *world) {
		w.addNode()
		w.step()
		w.addNode()
		w.addNode()
	},
	"drain": func(t *testing.T, w *world) {
		w.begin(t, &kringv1.Operation{Kind: state.OpDrain, NodeIds: []string{"n2", "n4"}})
	},
	"remove": func(t *testing.T, w *world) { w.begin(t, &kringv1.Operation{Kind: state.OpRemove, NodeId: "n2"}) },
	"weight": func(t *testing.T, w *world) {
		w.begin(t, &kringv1.Operation{Kind: state.OpWeight, NodeId: "n2", Weight: 200})
	},
	"zone": func(t *testing.T, w *world) {
		w.nodes[1].zone = "a"
		w.begin(t, &kringv1.Operation{Kind: state.OpZone, NodeId: "n2", Zone: "a"})
	},
	"more copies": func(t *testing.T, w *world) { w.begin(t, &kringv1.Operation{Kind: state.OpReplication, Replicas: 4}) },
	"groups":      func(t *testing.T, w *world) { w.begin(t, &kringv1.Operation{Kind: state.OpGroups, GroupSize: 4}) },
	"replace": func(t *testing.T, w *world) {
		w.begin(t, &kringv1.Operation{Kind: state.OpReplace, NodeId: "n2", OtherNodeId: fmt.Sprint("n", w.named()+1)})
		w.zones = []string{w.nodes[1].zone}
		w.addNode()
	},
	"undrain": func(t *testing.T, w *world) {
		w.operate(state.OpDrain, w.nodes[1], nil)
		w.rest()
		w.begin(t, &kringv1.Operation{Kind: state.OpUndrain, NodeId: "n2"})
	},
	"remove the dead": func(t *testing.T, w *world) {
		w.nodes[1].runs = false
		w.step()
		w.begin(t, &kringv1.Operation{Kind: state.OpRemove, NodeId: "n2"})
	},
}

// TestAccountsAgreeWithThePartitionMap compares what operations announce and report with the copies that enter in-sync sets.
func TestAccountsAgreeWithThePartitionMap(t *testing.T) {
	slowtest.Mark(t)
	for _, s := range []shape{{5, 3, 2, []string{"a", "b", "c"}}, {6, 3, 2, nil}, {7, 3, 2, nil}, {7, 3, 2, []string{"a", "b", "c", "a"}}, {9, 3, 2, []string{"a", "b", "c"}}} {
		for _, groups := range []int{0, 3} {
			for name, change := range accounted {
				t.Run(fmt.Sprintf("%s,groups of %d,%s", s, groups, name), func(t *testing.T) {
					t.Parallel()
					w := newWorld(s, 1)
					w.step()
					if groups > 0 {
						w.setGroups(groups)
					}
					w.rest()
					change(t, w)
					w.checkAccount(t)
				})
			}
		}
	}
}

// figures adds up the operations of one kind, from an ID on.
func (w *world) figures(kind kringv1.OperationKind, first uint64) (total, left, moved int) {
	l := w.remaining()
	for _, op := range w.state.Operations.List {
		if op.GetId() < first || op.GetKind() != kind {
			continue
		}
		p := l.Progress(op)
		own := int(p.GetOperation().GetMoved().GetCopies())
		moved, left = moved+own, left+int(p.GetCopiesLeft())
		if !state.Ended(op) {
			own = int(p.GetOperation().GetCopiesTotal())
		}
		total += own
	}
	return total, left, moved
}

// checkAccount follows the open operations of the kind of the oldest one, until the world rests.
func (w *world) checkAccount(t *testing.T) {
	oldest := w.state.Control().Open[0]
	announced, _, _ := w.figures(oldest.GetKind(), oldest.GetId())
	totals, arrived, before := []int{announced}, 0, w.table()
	w.until(func() bool {
		for i, p := range w.table().Partitions {
			arrived += len(plan.Without(p.InSync, before.Partitions[i].InSync...))
		}
		before = w.table()
		total, left, _ := w.figures(oldest.GetKind(), oldest.GetId())
		require.LessOrEqual(t, total-left, arrived, "no copy counts as moved before it is in sync")
		totals = append(totals, total)
		return false
	})
	require.Empty(t, w.wrong)
	require.Empty(t, w.state.Control().Open)
	_, _, moved := w.figures(oldest.GetKind(), oldest.GetId())
	require.Equal(t, arrived, moved, "the final report")
	if oldest.GetKind() == state.OpJoin {
		totals = totals[2:] // a join has a plan only after a second
	}
	// Of several joins, the first plan may know only one. Without groups, the second plan may differ from its forecast.
	tolerance := 0.0
	if len(w.nodes) > w.shape.nodes+1 && (len(w.zones) > 0 || w.table().Settings.GroupSize > 0) {
		tolerance = 1
	}
	totals = slices.Compact(totals)
	for _, total := range totals {
		require.InDelta(t, arrived, total, tolerance, "the totals are %v", totals)
	}
}
