package liveness

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	estimate "github.com/kringdb/kring/coordinator/internal/capacity"
	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/internal/preview"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// previewed returns a world with capacity as the leader gives it to a dry run.
func (w *world) previewed() *preview.Cluster {
	c := &preview.Cluster{
		State: w.state.Clone(), UnixMillis: w.now.UnixMilli(), Input: plan.Input{View: w.view, Out: w.out(), Rebalance: state.WithDefaults(nil)},
		Load:     func(*ring.Member) *kringv1.Load { return nil },
		Capacity: estimate.New(&estimate.Input{Table: w.state.Table}),
		EstimateDuration: func(in plan.Input, moves []plan.Move, cpuShare func(ring.NodeID) float64) time.Duration {
			in.Rebalance = w.state.Control().Rebalance
			return w.capacity.moves.EstimateDuration(&in, moves, movecost.OverheadBytes, cpuShare)
		},
	}
	w.capacity.addTo(&c.Input)
	return c
}

// TestPredictionsHold compares the dry run of random changes with their runs: with and without groups and clients, with tiny and large
// copies, and with low limits.
func TestPredictionsHold(t *testing.T) {
	slowtest.Mark(t)
	const runs = 40
	wrong := 0
	for seed := range uint64(runs) {
		random := rand.New(rand.NewPCG(seed, 102))
		nodes, groups, load := 6+random.IntN(4), 3*random.IntN(2), 0.3*float64(random.IntN(2))
		w := newBusyWorld(nodes, 32<<random.IntN(2), load)
		w.capacity.copyBytes = 1 << 10
		if groups > 0 {
			w.setGroups(groups)
			w.until(w.isDone)
		}
		w.capacity.copyBytes = []float64{1 << 10, 300 << 10, 4 << 20}[random.IntN(3)]
		limits := []*kringv1.Rebalance{{}, {NodeBytesPerSecond: 1 << 20}, {TransfersPerNode: 1}, {Transfers: 1, NodeBytesPerSecond: 4 << 20}}[random.IntN(4)]
		w.must(statetest.RebalanceCommand(limits))
		w.pass(6 * time.Second)
		op := []*kringv1.Operation{
			{Kind: state.OpDrain, NodeId: "n2"}, {Kind: state.OpRemove, NodeId: "n3"}, {Kind: state.OpDrain, NodeIds: []string{"n1", "n4", "n6"}},
			{Kind: state.OpWeight, NodeId: "n2", Weight: 200}, {Kind: state.OpReplication, Replicas: 4},
		}[random.IntN(5)]
		name := fmt.Sprintf("seed %d: %d nodes, groups of %d, load %v, copies of %.0f, {%v}, %s", seed, nodes, groups, load, w.capacity.copyBytes, limits, state.Describe(op))

		tried, err := w.previewed().DryRun(op)
		require.NoError(t, err, name)
		cmd, _, err := w.previewed().Prepare(op, "")
		require.NoError(t, err, name)
		w.must(&kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_StartOperation{StartOperation: cmd}})
		began, before := w.now, w.began
		for !w.isDone() {
			w.step()
			require.Less(t, w.now.Sub(began), time.Hour, name)
		}
		took, told := w.now.Sub(began).Seconds(), tried.GetPlan()
		w.pass(3 * time.Second)
		require.Empty(t, w.wrong, name)

		moved, ended := w.began-before, w.state.Operations.List[len(w.state.Operations.List)-1]
		ratio := float64(told.GetDurationMillis()) / 1000 / (took + 1) // the model has no delays at the start and the end
		t.Logf("%s: told %d copies, moved %d, reported %d; took %.1f s, told %.2f of that", name, told.GetCopies(), moved, ended.GetMoved().GetCopies(), took, ratio)
		tolerance := 0.0
		if groups > 0 || len(op.GetNodeIds()) > 1 { // later plans begin before the first one has ended, and so may choose other nodes
			tolerance = 0.15
		}
		assert.InDelta(t, moved, told.GetCopies(), tolerance*float64(moved), name)
		assert.EqualValues(t, moved, ended.GetMoved().GetCopies(), "%s: the report", name)
		require.InDelta(t, float64(told.GetCopies())*w.capacity.copyBytes, told.GetBytes(), 0, name)
		require.LessOrEqual(t, int(cmd.GetOperation().GetMinimum().GetCopies()), moved, "%s: the minimum is a bound", name)
		isBrief := max(took, float64(told.GetDurationMillis())/1000) < 5 // then one more plan can double the time
		assert.True(t, isBrief || ratio > 1.0/3 && ratio < 3, name)
		if ratio < 0.5 || ratio > 2 {
			wrong++
		}
	}
	require.LessOrEqual(t, wrong, runs/10, "the time is usually within a factor of two")
}

func (w *world) isDone() bool { return len(w.state.Control().Open) == 0 }

// A move for balance takes an hour here. The copies of a dead node must not wait for it, at any limit.
func TestRereplicationsTakeThePlacesOfOtherMoves(t *testing.T) {
	for _, limits := range []*kringv1.Rebalance{{TransfersPerNode: 1}, {TransfersPerNode: 2}, {Transfers: 1}, {Guard: &kringv1.Guard{Off: true}}} {
		w := newBusyWorld(5, 64, 0.1)
		w.capacity.tamper = func(l *kringv1.TransferLimits) { l.BytesPerSecond = 1 << 10 }
		w.must(statetest.RebalanceCommand(limits))
		w.pass(6 * time.Second)
		w.addNode()
		w.pass(3 * time.Second)
		slow := w.capacity.sorted()[0]
		victim := w.nodes[0]
		for _, n := range w.nodes[:5] {
			if !w.table().Partitions[slow.partition].IsInSync(n.replica()) {
				victim = n
			}
		}
		victim.runs = false
		whole := func() bool {
			return !slices.ContainsFunc(w.table().Partitions, func(p ring.Partition) bool { return len(w.living(p.InSync)) < 3 })
		}
		for began := w.now; !whole(); w.step() {
			require.Less(t, w.now.Sub(began), 10*time.Minute, "{%v}", limits)
		}
	}
}
