package state_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// sixNodes returns a cluster at clusterlevel.Operations. n5 and n6 have no copies.
func sixNodes(t *testing.T) *statetest.Scribe {
	s := statetest.Formed(t)
	s.Must(state.RaiseLevelTo(clusterlevel.Operations))
	s.Must(statetest.RegisterCommand("", statetest.Member(5)))
	s.Must(statetest.RegisterCommand("", statetest.Member(6)))
	return s
}

func several(kind kringv1.OperationKind, nodes ...string) *kringv1.Operation {
	return &kringv1.Operation{Kind: kind, NodeIds: nodes}
}

func draining(s *statetest.Scribe) (nodes []ring.NodeID) {
	for _, m := range s.State.Table.Members {
		if m.State == ring.MemberDraining {
			nodes = append(nodes, m.Node)
		}
	}
	return nodes
}

func joinCommand(m *kringv1.Member) *kringv1.CoordinatorCommand {
	cmd := statetest.RegisterCommand("", m)
	cmd.GetRegister().StartsJoin = true
	return cmd
}

func TestSeveralNodesAreRefusedTogether(t *testing.T) {
	s := sixNodes(t)
	for code, nodes := range map[kverr.Code][]string{
		kverr.Conflict: {"n1", "n2", "n3", "n4"}, kverr.NotFound: {"n1", "n9"}, kverr.BadRequest: {"n1", "n1"},
	} {
		statetest.Refused(t, code, s.Apply(statetest.StartCommand(several(state.OpDrain, nodes...), "")))
	}
	statetest.Refused(t, kverr.UpgradeFirst, statetest.Formed(t).Apply(statetest.StartCommand(several(state.OpDrain, "n1", "n2"), "")))
}

func TestDrainOfSeveralNodes(t *testing.T) {
	s := sixNodes(t)
	op := s.Start(several(state.OpDrain, "n3", "n4", "n5"))
	require.Equal(t, "drain of n3, n4, n5", state.Describe(op))
	s.ThroughSnapshot()
	s.Must(statetest.OpChangeCommand(op.GetId(), state.OpPaused, ""))
	control := s.State.Control()
	held, _ := control.Paused()
	require.Len(t, held, 3)

	s.Start(&kringv1.Operation{Kind: state.OpUndrain, NodeId: "n3"})
	require.Equal(t, "drain of n4, n5", state.Describe(s.Operation(op.GetId())), "the drain continues for the others")
	removal := s.Start(several(state.OpRemove, "n4", "n5", "n6"))
	require.Equal(t, state.OpCanceled, s.Operation(op.GetId()).GetState())
	s.Must(statetest.OpChangeCommand(removal.GetId(), state.OpCanceled, ""))
	require.Equal(t, []ring.NodeID{"n4", "n5"}, draining(s), "as before the removal")
}

func TestRemovalOfSeveralNodes(t *testing.T) {
	s := sixNodes(t)
	op := s.Start(several(state.OpRemove, "n5", "n4"))
	remove := statetest.RemoveCommand("n5", 1005, op.GetId())
	require.ErrorContains(t, s.Apply(remove), "n4 still has")
	s.Without("n4")
	s.Must(remove)
	require.Len(t, s.State.Table.Members, 4)
	require.Len(t, s.State.Retired, 2)
	require.Equal(t, state.OpDone, s.Operation(op.GetId()).GetState())
}

func TestDrainedIsDerivedFromTheMap(t *testing.T) {
	drain := &kringv1.Operation{Kind: state.OpDrain, NodeId: "n1"}
	s := statetest.Formed(t)
	s.Must(statetest.OpChangeCommand(s.Start(drain).GetId(), state.OpFailed, "the coordinators were restored"))
	require.ErrorContains(t, s.Apply(statetest.StartCommand(drain, "")), "still has 12 copies")
	s.Must(state.RaiseLevelTo(clusterlevel.Operations))
	again := s.Start(drain)
	s.Without("n1")
	s.Must(statetest.OpChangeCommand(again.GetId(), state.OpDone, ""))
	require.ErrorContains(t, s.Apply(statetest.StartCommand(drain, "")), "has been drained already")
}

func TestASuccessorThatStartsLater(t *testing.T) {
	s := statetest.Formed(t)
	s.Must(state.RaiseLevelTo(clusterlevel.Operations))
	s.Must(statetest.OpChangeCommand(s.Start(&kringv1.Operation{Kind: state.OpWeight, NodeId: "n3", Weight: 250}).GetId(), state.OpDone, ""))
	statetest.Refused(t, kverr.BadRequest, s.Apply(statetest.StartCommand(&kringv1.Operation{Kind: state.OpReplace, NodeId: "n3", OtherNodeId: "a b"}, "")))
	op := s.Start(&kringv1.Operation{Kind: state.OpReplace, NodeId: "n3", OtherNodeId: "n7"})
	require.Empty(t, draining(s), "no copy moves before the successor is there")
	s.ThroughSnapshot()

	for range 2 { // the answer to the first registration is lost
		s.Must(joinCommand(statetest.Member(7)))
	}
	require.Equal(t, []ring.NodeID{"n3"}, draining(s))
	require.EqualValues(t, 250, s.State.Table.Member("n7").Weight)
	require.Len(t, s.State.Control().Open, 1, "n7 has no join of its own")

	s.Must(statetest.OpChangeCommand(op.GetId(), state.OpCanceled, ""))
	require.Empty(t, draining(s))
	require.EqualValues(t, 100, s.State.Table.Member("n7").Weight)
}

func TestWhichSuccessorInheritsTheWeight(t *testing.T) {
	for _, c := range []struct{ level, own, want uint32 }{{9, 100, 250}, {9, 400, 400}, {8, 100, 100}} {
		s := statetest.Formed(t)
		s.Must(state.RaiseLevelTo(c.level))
		s.Start(&kringv1.Operation{Kind: state.OpWeight, NodeId: "n3", Weight: 250})
		successor := statetest.Member(7)
		successor.Weight = c.own
		s.Must(joinCommand(successor))
		s.Start(&kringv1.Operation{Kind: state.OpReplace, NodeId: "n3", OtherNodeId: "n7"})
		require.Equal(t, c.want, s.State.Table.Member("n7").Weight, c)
	}
}

func TestAccountsOfOperations(t *testing.T) {
	s := sixNodes(t)
	drain := s.Start(several(state.OpDrain, "n1")).GetId()
	s.Must(joinCommand(statetest.Member(7)))
	join := s.Index
	for i, mv := range []*kringv1.PlannedMove{
		{From: "n1", To: "n5", Reason: "drain", Bytes: 1},
		{From: "n1", To: "n7", Reason: "drain", Bytes: 10},
		{From: "n2", To: "n6", Reason: "balance", Bytes: 100},
		{To: "n6", Reason: "repair", Bytes: 1000},
	} {
		p := s.State.Table.Partitions[i].Clone()
		p.Joining, mv.Partition = []ring.Replica{s.State.Table.Member(ring.NodeID(mv.GetTo())).Replica()}, uint32(i)
		change := statetest.OneChange(p, ring.Replica{})
		change.Moves = []*kringv1.PlannedMove{mv}
		require.NoError(t, s.ApplyAll(statetest.ChangesCommand(change))[0].Err)
		require.Error(t, s.ApplyAll(statetest.ChangesCommand(change))[0].Err, "a refused change does not count")
		s.ThroughSnapshot()
	}
	require.EqualValues(t, 3, s.Operation(drain).GetMoved().GetCopies())
	require.EqualValues(t, 1011, s.Operation(drain).GetMoved().GetBytes())
	require.EqualValues(t, 110, s.Operation(join).GetMoved().GetBytes())

	done := statetest.OpChangeCommand(join, state.OpDone, "")
	done.GetChangeOperation().Minimum = &kringv1.Amount{Copies: 1, Bytes: 500}
	s.Must(done)
	require.EqualValues(t, 1, s.Operation(join).GetMinimum().GetCopies())
	require.EqualValues(t, 110, s.Operation(join).GetMinimum().GetBytes(), "never above what has moved")
}

// TestOlderLevelsStoreNoNewFields: coordinators of older releases stop at a field that they do not know.
func TestOlderLevelsStoreNoNewFields(t *testing.T) {
	s := statetest.Formed(t)
	s.Must(joinCommand(statetest.Member(5)))
	s.Start(several(state.OpDrain, "n1"))
	s.Start(several(state.OpRemove, "n1"))
	for _, op := range s.State.Operations.List {
		for field := range op.ProtoReflect().Range {
			require.Less(t, int(field.Number()), 50, "%v", op)
		}
	}
}

func TestRefusalQuotesTheNameInItsCommands(t *testing.T) {
	s, node := statetest.Formed(t), statetest.Member(9)
	node.NodeId = "db(2);a"
	s.Must(statetest.RegisterCommand(s.State.Table.Settings.ClusterID, node))
	drain := &kringv1.Operation{Kind: state.OpDrain, NodeId: node.GetNodeId()}
	s.Must(statetest.OpChangeCommand(s.Start(drain).GetId(), state.OpDone, ""))
	require.ErrorContains(t, s.Apply(statetest.StartCommand(drain, "")), "kring remove 'db(2);a' forgets it")
}
