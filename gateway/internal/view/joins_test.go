package view

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// join announces 10 copies. If it has ended, it has moved 12.
func join(id uint64, node string, started, ended int64) *kringv1.OperationProgress {
	op := &kringv1.Operation{
		Id: id, Kind: kringv1.OperationKind_OPERATION_KIND_JOIN, NodeId: node, State: kringv1.OperationState_OPERATION_STATE_RUNNING,
		StartedUnixMillis: started, EndedUnixMillis: ended, CopiesTotal: 10,
	}
	if ended > 0 {
		op.State, op.Moved = kringv1.OperationState_OPERATION_STATE_DONE, &kringv1.Amount{Copies: 12}
	}
	return &kringv1.OperationProgress{Operation: op, CopiesLeft: 4, EtaMillis: id}
}

func TestNodesThatJoinTogetherAreOneChange(t *testing.T) {
	all := Operations(&kringv1.ListOperationsResponse{Operations: []*kringv1.OperationProgress{
		join(4, "n9", 320, 0), join(3, "n8", 310, 0), join(2, "n7", 300, 400), join(1, "n6", 100, 200),
	}})
	changes := all.Changes()
	require.Len(t, changes, 2)
	require.Equal(t, []string{"n7", "n8", "n9"}, changes[0].Subjects())
	require.Equal(t, []uint64{3, 4}, changes[0].Together.Operations)
	require.Equal(t, "running", changes[0].State)
	require.Nil(t, changes[0].Ended)
	require.Equal(t, 32, changes[0].CopiesTotal)
	require.Equal(t, &api.Progress{Percent: 75, CopiesLeft: 8, EtaMillis: 4, Label: "running"}, changes[0].Progress)
	require.Equal(t, 12, changes[1].CopiesTotal, "the final report has what has moved")

	part, found := FindOperationWithGroup(all, 4)
	require.True(t, found)
	require.Equal(t, [2]int{60, 75}, [2]int{part.Percent(), part.Whole().Percent()})
}

func TestASuccessorJoinsAsPartOfTheReplacement(t *testing.T) {
	replace := join(1, "n2", 100, 0)
	replace.Operation.Kind, replace.Operation.OtherNodeId = kringv1.OperationKind_OPERATION_KIND_REPLACE, "n7"
	all := Operations(&kringv1.ListOperationsResponse{Operations: []*kringv1.OperationProgress{join(2, "n7", 110, 0), replace}})
	require.Len(t, all.Changes(), 1)
	require.Equal(t, "replace", all.Changes()[0].Kind)
}

func TestLabelsOfNodes(t *testing.T) {
	const up, down, draining = kringv1.MemberState_MEMBER_STATE_UP, kringv1.MemberState_MEMBER_STATE_DOWN, kringv1.MemberState_MEMBER_STATE_DRAINING
	for _, test := range []struct {
		node    *kringv1.NodeInfo
		label   string
		waiting int
	}{
		{&kringv1.NodeInfo{Member: &kringv1.Member{State: up}, Joining: 3}, "up", 0},
		{&kringv1.NodeInfo{Member: &kringv1.Member{State: down}, Joining: 49}, "down", 49},
		{&kringv1.NodeInfo{Member: &kringv1.Member{State: draining}, Copies: 1}, "draining", 0},
		{&kringv1.NodeInfo{Member: &kringv1.Member{State: draining}}, "drained", 0},
		{&kringv1.NodeInfo{Member: &kringv1.Member{State: draining}, Suspect: true, GossipAlive: true}, "suspect", 0},
		{&kringv1.NodeInfo{Member: &kringv1.Member{State: draining}, Down: new(true), Joining: 2}, "down", 2},
	} {
		n := LabeledMembers(&kringv1.GetClusterResponse{Nodes: []*kringv1.NodeInfo{test.node}}, nil).Nodes[0]
		require.Equal(t, test.label, n.Label, test.node)
		require.Equal(t, test.waiting, n.WaitingCopies, test.node)
	}
}

func TestAChangeThatWaitsHasNoRemainingTime(t *testing.T) {
	for message, want := range map[string]string{"": "running", "waits: n3 is down": "waits", "waits: moves are paused (kring rebalance resume)": "paused"} {
		second, first := join(2, "n5", 1000, 0), join(1, "n4", 1000, 0)
		first.EtaMillis, second.EtaMillis, second.CopiesLeft, second.Operation.Message = 5000, 7000, 3, message
		all := Operations(&kringv1.ListOperationsResponse{Operations: []*kringv1.OperationProgress{second, first}})
		for _, op := range []api.Operation{all.Operations[0], all.Changes()[0]} {
			require.Equal(t, []any{want, want, want == "running"}, []any{op.Label(), op.Progress.Label, op.Progress.EtaMillis > 0})
		}
	}
}
