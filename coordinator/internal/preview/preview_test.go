package preview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/internal/plan"
	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	partitions = 256
	mib        = 1 << 20
)

// world is a formed cluster whose copies have 1 MiB each.
type world struct {
	*statetest.Scribe
	t          *testing.T
	view       plan.View
	load       float32     // of each node; 0: not known
	unmeasured ring.NodeID // its load is not known either
}

// newWorld forms a cluster with a node for each zone. change may modify the nodes.
func newWorld(t *testing.T, zones []string, change ...func(*kringv1.Member)) *world {
	w := &world{Scribe: statetest.New(t), t: t, view: plan.View{}}
	w.Must(statetest.MintCommand(partitions, 3, 2))
	w.Must(state.RaiseLevelTo(ring.NewestLevel))
	for i, zone := range zones {
		m := statetest.Member(i + 1)
		m.Zone = zone
		for _, f := range change {
			f(m)
		}
		w.Must(statetest.RegisterCommand("", m))
		w.view[ring.NodeID(m.GetNodeId())] = plan.Condition{}
	}
	w.Must(statetest.FormCommand(t, w.State.Table))
	return w
}

func plain(nodes int) []string { return make([]string, nodes) }

func (w *world) leaveRoom(bytes int64, nodes ...ring.NodeID) {
	for _, id := range nodes {
		w.view[id] = plan.Condition{Reported: true, Room: ring.Room{Ample: bytes, Tight: bytes}}
	}
}

// kill fails a node, and takes it out of the in-sync sets.
func (w *world) kill(id ring.NodeID) {
	w.view[id] = plan.Condition{Health: plan.Failed}
	w.ApplyAll(statetest.ChangesCommand(plan.Failover(w.State.Table, w.view, nil)...))
	w.Mark(1, ring.MemberDown, id)
}

func (w *world) cluster() *Cluster {
	return &Cluster{
		State: w.State.Clone(),
		Input: plan.Input{View: w.view, Rebalance: state.WithDefaults(nil), Bytes: func(ring.PartitionID) uint64 { return mib }},
		Load: func(m *ring.Member) *kringv1.Load {
			if _, exists := w.view[m.Node]; !exists {
				return nil
			}
			return &kringv1.Load{BytesOnDisk: 500 * mib, DiskFreeBytes: 1000 * mib}
		},
		Capacity:         w.capacityModel(),
		EstimateDuration: func(plan.Input, []plan.Move, func(ring.NodeID) float64) time.Duration { return time.Second },
	}
}

func (w *world) try(op *kringv1.Operation) *kringv1.OperationPlan {
	w.t.Helper()
	before := w.Encoded()
	resp, err := w.cluster().DryRun(op)
	require.NoError(w.t, err)
	require.Equal(w.t, before, w.Encoded(), "a dry run changes nothing")
	return resp.GetPlan()
}

func drain(nodes ...string) *kringv1.Operation {
	return &kringv1.Operation{Kind: state.OpDrain, NodeIds: nodes}
}

func TestSizesBeforeAndAfter(t *testing.T) {
	p := newWorld(t, plain(4)).try(drain("n4"))
	require.Empty(t, p.GetVerdict().GetObstacle())
	require.Empty(t, p.GetVerdict().GetWarnings())
	sizes := func(n *kringv1.NodeBalance) (inMiB []uint64) {
		for _, b := range []*kringv1.NodeBytes{n.GetBytes(), n.GetDiskUsed(), n.GetDiskFree()} {
			inMiB = append(inMiB, b.GetBefore()/mib, b.GetAfter()/mib)
		}
		return inMiB
	}
	require.Equal(t, []uint64{192, 256, 500, 564, 1000, 936}, sizes(p.GetNodes()[0]))
	require.Equal(t, []uint64{192, 0, 500, 308, 1000, 1192}, sizes(p.GetNodes()[3]))
}

func TestChangesThatDoNotFit(t *testing.T) {
	for name, c := range map[string]struct {
		op   *kringv1.Operation
		room int64 // the room of n1 to n3, in copies
		dead bool  // n4
	}{
		"no room":          {op: drain("n4")},
		"room for a part":  {op: drain("n4"), room: 63}, // each round of the plan must not get that room again
		"a removal":        {op: &kringv1.Operation{Kind: state.OpRemove, NodeId: "n4"}, room: 10},
		"of a dead node":   {op: &kringv1.Operation{Kind: state.OpRemove, NodeId: "n4"}, room: 10, dead: true},
		"more copies":      {op: &kringv1.Operation{Kind: state.OpReplication, Replicas: 4}, room: 10},
		"a higher weight":  {op: &kringv1.Operation{Kind: state.OpWeight, NodeId: "n1", Weight: 200}, room: 10},
		"a lower weight":   {op: &kringv1.Operation{Kind: state.OpWeight, NodeId: "n4", Weight: 10}, room: 10},
		"a full successor": {op: &kringv1.Operation{Kind: state.OpReplace, NodeId: "n4", OtherNodeId: "n1"}, room: 10},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, plain(4))
			if c.dead {
				w.kill("n4")
			}
			w.leaveRoom(c.room*mib, "n1", "n2", "n3")
			obstacle := w.try(c.op).GetVerdict().GetObstacle()
			require.Regexp(t, `the disk of n\d has no room`, obstacle)
			_, atStart, err := w.cluster().Prepare(c.op, "")
			require.NoError(t, err)
			require.Equal(t, obstacle, atStart, "a start without a dry run is warned too")

			w.leaveRoom(64*mib, "n1", "n2", "n3")
			require.Empty(t, w.try(c.op).GetVerdict().GetObstacle())
		})
	}
}

func TestANodeThatIsDown(t *testing.T) {
	w := newWorld(t, plain(6))
	w.kill("n1")
	verdict := w.try(drain("n6")).GetVerdict()
	require.Empty(t, verdict.GetObstacle())
	require.Contains(t, verdict.GetWarnings()[0], "waits for nodes that are down (n1)")

	w = newWorld(t, plain(4))
	w.view["n1"] = plan.Condition{Health: plan.Suspect}
	require.Empty(t, w.try(drain("n4")).GetVerdict().GetObstacle(), "one late heartbeat")
	w.view["n1"] = plan.Condition{Health: plan.Suspect, Unheard: true}
	_, err := w.cluster().DryRun(drain("n4"))
	statetest.Refused(t, kverr.Unavailable, err, "a new leader knows no disks yet")
}

func TestFailureOfAZone(t *testing.T) {
	w := newWorld(t, []string{"a", "a", "b", "b", "c"})
	require.Empty(t, w.try(drain("n1")).GetVerdict().GetWarnings())
	verdict := w.try(drain("n5")).GetVerdict()
	require.Empty(t, verdict.GetObstacle())
	require.Len(t, verdict.GetWarnings(), 2)
	require.Regexp(t, `a failure of zone [ab] would then stop \d+ of 256 partitions \(now: none\)`, verdict.GetWarnings()[0])
	require.Contains(t, w.try(&kringv1.Operation{Kind: state.OpReplication, Replicas: 2}).GetVerdict().GetWarnings()[0], "a failure of zone")
}

func TestSeveralNodesArePlannedTogether(t *testing.T) {
	w := newWorld(t, plain(6))
	p := w.try(drain("n5", "n6"))
	require.Empty(t, p.GetVerdict().GetObstacle())
	require.EqualValues(t, w.State.CopiesOf("n5")+w.State.CopiesOf("n6"), p.GetCopies())
	for _, m := range p.GetMoves() {
		require.NotContains(t, []string{"n5", "n6"}, m.GetTo())
	}
	cmd, _, err := w.cluster().Prepare(drain("n5", "n6"), "")
	require.NoError(t, err)
	require.Equal(t, p.GetCopies(), cmd.GetOperation().GetCopiesTotal())
	require.Equal(t, p.GetBytes(), cmd.GetOperation().GetMinimum().GetBytes())
}

func TestNodesThatDoNotExistYet(t *testing.T) {
	w := newWorld(t, []string{"a", "a", "b", "c"})
	require.Zero(t, w.try(&kringv1.Operation{Kind: state.OpRebalance}).GetCopies())
	p := w.try(&kringv1.Operation{Kind: state.OpRebalance, Add: 2})
	require.Empty(t, p.GetVerdict().GetObstacle())
	require.Contains(t, p.GetNotes()[0], `new-1 does not exist yet: the preview assumes the weight 100, the zone "b"`)
	require.Contains(t, p.GetNotes()[1], `the zone "c"`)
	for _, n := range p.GetNodes() {
		require.InEpsilon(t, partitions/2, n.GetCopiesAfter(), 0.06, n.GetNodeId())
	}
	for _, op := range []*kringv1.Operation{{Add: ring.MaxMembers}, {Zone: "a"}, {Add: 1, Weight: state.MaxWeight + 1}} {
		op.Kind = state.OpRebalance
		_, err := w.cluster().DryRun(op)
		statetest.Refused(t, kverr.BadRequest, err, op)
	}
	_, _, err := w.cluster().Prepare(&kringv1.Operation{Kind: state.OpRebalance, Add: 1}, "")
	statetest.Refused(t, kverr.BadRequest, err)
}

func TestPreviewOfAddedNodesCoversOnlyTheirJoins(t *testing.T) {
	add := &kringv1.Operation{Kind: state.OpRebalance, Add: 1}
	t.Run("beside a replacement that waits", func(t *testing.T) {
		w := newWorld(t, plain(3))
		w.Start(&kringv1.Operation{Kind: state.OpReplace, NodeId: "n3", OtherNodeId: "n9"})
		verdict := w.try(add).GetVerdict()
		require.Empty(t, verdict.GetObstacle())
		require.Len(t, verdict.GetWarnings(), 1)
		require.Regexp(t, `n3.* would still wait: .*n9`, verdict.GetWarnings()[0])
		require.Contains(t, w.try(&kringv1.Operation{Kind: state.OpRebalance}).GetVerdict().GetObstacle(), "n9",
			"without added nodes, the open operations are the change")
	})
	t.Run("beside a drain that they unblock", func(t *testing.T) {
		w := newWorld(t, plain(4))
		w.leaveRoom(0, "n1", "n2", "n3")
		w.Start(drain("n4"))
		require.NotEmpty(t, w.try(&kringv1.Operation{Kind: state.OpRebalance}).GetVerdict().GetObstacle())
		verdict := w.try(add).GetVerdict()
		require.Empty(t, verdict.GetObstacle())
		require.NotContains(t, fmt.Sprint(verdict.GetWarnings()), "would still wait")
	})
}

func TestAReplacementMovesEachCopyOnce(t *testing.T) {
	for _, zones := range [][]string{plain(3), plain(4), plain(7), plain(20), {"a", "b", "c"}, {"a", "b", "c", "a", "b", "c"}, {"a", "a", "b", "b"}} {
		for _, weight := range []uint32{50, 100, 200} {
			for _, dead := range []bool{false, true} {
				t.Run(fmt.Sprint(zones, weight, dead), func(t *testing.T) {
					w := newWorld(t, zones, func(m *kringv1.Member) {
						if m.GetNodeId() == "n3" {
							m.Weight = weight
						}
					})
					held := w.State.CopiesOf("n3")
					if dead {
						w.kill("n3")
					}
					p := w.try(&kringv1.Operation{Kind: state.OpReplace, NodeId: "n3", OtherNodeId: "x"})
					require.Empty(t, p.GetVerdict().GetObstacle())
					require.EqualValues(t, held, p.GetCopies())
					require.InEpsilon(t, held, p.GetNodes()[len(zones)].GetCopiesAfter(), 0.1)
				})
			}
		}
	}
}

func TestChangesThatLoseTheGainOfGroups(t *testing.T) {
	w := newWorld(t, plain(9))
	require.Contains(t, w.try(&kringv1.Operation{Kind: state.OpGroups, GroupSize: 3}).GetNotes()[3], "have 3 distinct sets of copies")
	w.Start(&kringv1.Operation{Kind: state.OpGroups, GroupSize: 3})
	grouped, err := plan.ToEnd(w.cluster().planInput())
	require.NoError(t, err)
	w.State.Table = grouped.End.Table
	for name, c := range map[string]struct {
		op    *kringv1.Operation
		loses bool
	}{
		"five copies":   {&kringv1.Operation{Kind: state.OpReplication, Replicas: 5}, true},
		"mixed weights": {&kringv1.Operation{Kind: state.OpWeight, NodeId: "n1", Weight: 200}, true},
		"a joiner":      {&kringv1.Operation{Kind: state.OpRebalance, Add: 1}, false},
		"no groups":     {&kringv1.Operation{Kind: state.OpGroups}, false},
	} {
		warnings := fmt.Sprint(w.try(c.op).GetVerdict().GetWarnings())
		require.Equal(t, c.loses, strings.Contains(warnings, "the groups lose their gain"), "%s: %s", name, warnings)
	}
}

func TestAChoiceThatDissolvesGroupsHasANote(t *testing.T) {
	w := newWorld(t, []string{"x", "y", "z", "x", "y", "z", "x", "y", "z"})
	notes := func(nodes ...string) string { return strings.Join(w.try(drain(nodes...)).GetNotes(), "\n") }
	require.NotContains(t, notes("n1", "n5", "n9"), "group")

	w.Start(&kringv1.Operation{Kind: state.OpGroups, GroupSize: 3})
	for i := range w.State.Table.Members {
		w.State.Table.Members[i].Group = uint32(i/3 + 1)
	}
	whole, err := plan.ToEnd(w.cluster().planInput())
	require.NoError(t, err)
	w.State.Table = whole.End.Table
	require.Contains(t, notes("n1", "n5", "n9"), "with n1 n2 n3 instead, only")
	require.NotContains(t, notes("n1", "n2", "n3"), "dissolves")
}
