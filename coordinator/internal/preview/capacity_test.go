package preview

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/capacity"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// capacityModel returns a model in which reads keep each node that runs at w.load, if that is set.
func (w *world) capacityModel() *capacity.Model {
	in := &capacity.Input{Table: w.State.Table, Reports: map[ring.NodeID]capacity.Report{}}
	for i, m := range w.State.Table.Members {
		if w.view[m.Node].Health == plan.Failed {
			continue
		}
		r := capacity.Report{Load: &kringv1.Load{BytesOnDisk: 500 * mib, DiskFreeBytes: 1000 * mib}}
		for n := 0; n < 10 && w.load > 0 && m.Node != w.unmeasured; n++ {
			r.Meter = r.Meter.With(&kringv1.HeartbeatRequest{Delays: &kringv1.Delays{
				Millicores: 1000, Work: &kringv1.Work{Requests: 1e5, UsedCores: w.load, Process: uint64(i + 1)},
			}})
		}
		in.Reports[m.Node] = r
	}
	return capacity.New(in)
}

func TestUtilizationBeforeAndAfter(t *testing.T) {
	w := newWorld(t, plain(4))
	w.load = 0.6
	figures := func(n *kringv1.NodeBalance) []uint32 {
		now, then := n.GetUtilizationBefore(), n.GetUtilizationAfter()
		return []uint32{now.GetCpuPercent(), then.GetCpuPercent(), now.GetSpacePercent(), then.GetSpacePercent()}
	}
	p := w.try(drain("n4"))
	require.InDeltaSlice(t, []uint32{60, 80, 33, 38}, figures(p.GetNodes()[0]), 4)
	require.Equal(t, []uint32{60, 0, 33, 0}, figures(p.GetNodes()[3]))
	require.Contains(t, strings.Join(p.GetNotes(), "\n"), "of its CPU (now: 60% of its CPU)")
	require.Contains(t, strings.Join(p.GetVerdict().GetWarnings(), "\n"), "requests may time out")

	for _, n := range w.try(&kringv1.Operation{Kind: state.OpRebalance, Add: 2}).GetNodes() {
		gained := float64(n.GetPrimariesAfter()) - float64(n.GetPrimariesBefore())
		want := float64(n.GetUtilizationBefore().GetCpuPercent()) + 4*60*gained/partitions
		require.InDelta(t, want, n.GetUtilizationAfter().GetCpuPercent(), 1, n.GetNodeId())
		require.Equal(t, strings.HasPrefix(n.GetNodeId(), "new"), n.GetUtilizationBefore() == nil, n.GetNodeId())
	}
}

func TestPreviewSaysThatALoadIsNotKnown(t *testing.T) {
	w := newWorld(t, plain(4))
	w.load = 0.3
	require.NotContains(t, strings.Join(w.try(drain("n4")).GetNotes(), "\n"), "not known")
	w.unmeasured = "n2"
	require.Contains(t, w.try(drain("n4")).GetNotes(), "the load of 1 node is not known")
}

func TestOverloadIsRefused(t *testing.T) {
	remove := &kringv1.Operation{Kind: state.OpRemove, NodeId: "n4"}
	lighten := &kringv1.Operation{Kind: state.OpWeight, NodeId: "n4", Weight: 1}
	replace := &kringv1.Operation{Kind: state.OpReplace, NodeId: "n4", OtherNodeId: "n9"}
	start := func(op *kringv1.Operation) func(*world) {
		return func(w *world) {
			w.Must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_StartOperation{
				StartOperation: &kringv1.StartOperationCommand{Operation: op},
			}})
		}
	}
	join := func(w *world) {
		cmd := statetest.RegisterCommand("", statetest.Member(5))
		cmd.GetRegister().StartsJoin = true
		w.Must(cmd)
		w.view["n5"] = plan.Condition{}
	}
	for name, c := range map[string]struct {
		load            float32
		op              *kringv1.Operation
		before          func(*world)
		refused, warned bool
	}{
		"a drain":                     {load: 0.9, op: drain("n4"), refused: true, warned: true},
		"a removal":                   {load: 0.9, op: remove, refused: true, warned: true},
		"little room is left":         {load: 0.7, op: remove, warned: true},
		"room is left":                {load: 0.5, op: remove},
		"the load is not known":       {op: remove},
		"the node is down":            {load: 1, op: remove, before: func(w *world) { w.kill("n4") }, warned: true},
		"the node drains already":     {load: 0.9, op: remove, before: start(drain("n4")), warned: true},
		"its join is canceled":        {load: 1, op: drain("n5"), before: join, warned: true},
		"a lower weight is no drain":  {load: 0.9, op: lighten, warned: true},
		"a successor brings capacity": {load: 0.8, op: replace},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, plain(4))
			w.load = c.load
			if c.before != nil {
				c.before(w)
			}
			verdict := w.try(c.op).GetVerdict()
			require.Equal(t, c.refused, verdict.GetOverload() != "", verdict.GetOverload())
			require.Equal(t, c.warned, strings.Contains(strings.Join(verdict.GetWarnings(), "\n"), "% of its CPU"))
			_, _, err := w.cluster().Prepare(c.op, "")
			if !c.refused {
				require.NoError(t, err)
				return
			}
			require.Equal(t, kverr.Conflict, kverr.CodeOf(err))
			require.ErrorContains(t, err, verdict.GetOverload())

			cmd, _, err := w.cluster().Prepare(&kringv1.Operation{Kind: c.op.GetKind(), NodeId: "n4", Force: true}, "")
			require.NoError(t, err)
			require.False(t, cmd.GetOperation().GetForce(), "the coordinators store no new field")
		})
	}
}

func TestAddedNodesRelieveOnlyTheirZones(t *testing.T) {
	for _, c := range []struct {
		zones []string
		add   uint32
		want  string
	}{
		{[]string{"a", "b", "c"}, 1, "only its own zone (a) of data and writes, because each zone holds " +
			"all the data; to relieve b and c too, add 3 nodes instead"},
		{[]string{"a", "b", "c"}, 2, "to relieve c too"},
		{[]string{"a", "b", "c"}, 3, ""},
		{[]string{"a", "b", "c", "a"}, 2, ""}, // they make the zones even
		{[]string{"a", "b", "c", "d"}, 1, ""},
		{plain(3), 1, ""},
	} {
		p := newWorld(t, c.zones).try(&kringv1.Operation{Kind: state.OpRebalance, Add: c.add})
		warnings := strings.Join(p.GetVerdict().GetWarnings(), "\n")
		require.Contains(t, warnings, c.want, c)
		require.Equal(t, c.want != "", strings.Contains(warnings, "its own zone"), c)
	}
}
