package plan

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state"
	"github.com/kringdb/kring/coordinator/state/statetest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// offline returns a cluster whose in-sync copies are on the down nodes a and b. Nodes c to e are up.
func offline() *ring.Table {
	t := testTable(ring.Partition{Primary: rA, InSync: reps(rA, rB), Joining: reps(rC)})
	t.Members[0].State, t.Members[1].State = ring.MemberDown, ring.MemberDown
	return t
}

func TestMayOverride(t *testing.T) {
	item := func(epoch uint64, chosen ring.Replica) *kringv1.RecoverPartitionsRequest_Item {
		return &kringv1.RecoverPartitionsRequest_Item{ExpectedEpoch: epoch, Chosen: ringpb.FromReplica(chosen), HighestKnownSeq: 9}
	}
	table := offline()
	gone := viewOf(table, Failed, "a", "b")
	require.NoError(t, MayOverride(table, gone, item(5, rC)))
	require.NoError(t, MayOverride(table, gone, item(5, rD)), "a node that is no member may be all there is")
	statetest.Refused(t, kverr.StaleEpoch, MayOverride(table, gone, item(4, rC)))
	statetest.Refused(t, kverr.Conflict, MayOverride(table, gone, item(5, rA)))
	statetest.Refused(t, kverr.Conflict, MayOverride(table, gone, item(5, ring.Replica{Node: "c", Store: 7})))
	statetest.Refused(t, kverr.BadRequest, MayOverride(table, gone, &kringv1.RecoverPartitionsRequest_Item{Partition: 1}))

	statetest.Refused(t, kverr.Conflict, MayOverride(table, viewOf(table, Failed, "a"), item(5, rC))) // b has returned
	statetest.Refused(t, kverr.Conflict, MayOverride(table, viewOf(table, Suspect, "a", "b"), item(5, rC)))
	statetest.Refused(t, kverr.Conflict, MayOverride(table, viewOf(table, Failed, "a", "b", "c"), item(5, rC)))
	gone["c"] = Condition{Leaving: true}
	statetest.Refused(t, kverr.Conflict, MayOverride(table, gone, item(5, rC)))

	drains := offline()
	drains.Members[1].State = ring.MemberDraining
	statetest.Refused(t, kverr.Conflict, MayOverride(drains, viewOf(drains, Failed, "a"), item(5, rC)))
	require.NoError(t, MayOverride(drains, viewOf(drains, Failed, "a", "b"), item(5, rC)))
	replaced := offline()
	replaced.Members[1].State, replaced.Members[1].Store = ring.MemberUp, 101
	require.NoError(t, MayOverride(replaced, viewOf(replaced, Failed, "a"), item(5, rC)), "b has another disk now")
}

func TestRecoverPartitionsCommand(t *testing.T) {
	s := &state.State{Table: offline(), MemberSince: map[ring.NodeID]int64{}, PartitionChanged: []int64{3}, PartitionShort: []int64{4}}
	for i := range s.Table.Members {
		s.MemberSince[s.Table.Members[i].Node] = 1
	}
	item := func(chosen ring.Replica) *kringv1.RecoverPartitionsCommand_Item {
		return &kringv1.RecoverPartitionsCommand_Item{ExpectedEpoch: 5, Chosen: ringpb.FromReplica(chosen), HighestKnownSeq: 9}
	}
	cmd := &kringv1.CoordinatorCommand{UnixMillis: 11, KeepsEvents: true, Command: &kringv1.CoordinatorCommand_RecoverPartitions{
		RecoverPartitions: &kringv1.RecoverPartitionsCommand{Items: []*kringv1.RecoverPartitionsCommand_Item{item(rA), item(rC), item(rD)}},
	}}
	r, known := s.Apply(20, cmd)
	require.True(t, known)
	statetest.Refused(t, kverr.Conflict, r.Changes[0].Err)
	require.NoError(t, r.Changes[1].Err)
	statetest.Refused(t, kverr.StaleEpoch, r.Changes[2].Err)
	require.EqualValues(t, 20, r.Version)
	p := s.Table.Partitions[0]
	require.Equal(t, ring.Partition{Epoch: 6, Primary: rC, InSync: reps(rC), Joining: reps(rA, rB), SeqFloor: 9 + ring.OverrideGap}, p)
	require.EqualValues(t, 11, s.PartitionChanged[0])
	require.Len(t, s.Events, 1)
	require.Equal(t, kringv1.Event_TYPE_RECOVERED, s.Events[0].GetType())
	require.Equal(t, []any{"c", uint32(1)}, []any{s.Events[0].GetNodeId(), s.Events[0].GetCount()})

	b, err := state.Encode(s)
	require.NoError(t, err)
	read, err := state.Decode(b)
	require.NoError(t, err)
	require.Equal(t, p, read.Table.Partitions[0], "the floor outlives a snapshot")

	// A replica that returns does not count, and re-replications do not wait for it.
	changes := Failover(s.Table, viewOf(s.Table, Failed, "b"), nil)
	require.Empty(t, changes)
	changes = planOf(t, s.Table, viewOf(s.Table, Failed, "a", "b"), nil).changes
	require.NotEmpty(t, changes)
	next := applyChanges(t, s.Table, changes)
	require.Equal(t, p.SeqFloor, next.Partitions[0].SeqFloor)
	require.True(t, next.Partitions[0].IsJoining(rD) || next.Partitions[0].IsJoining(rep("e")), "%+v", next.Partitions[0])
}

// A leader that started to listen recently does not treat a node in state down as alive. Otherwise offline partitions
// would be missing from the list of problems for a moment.
func TestDownStaysDoubtfulWhileUnheard(t *testing.T) {
	table := offline()
	v := viewOf(table, Failed)
	for _, id := range []ring.NodeID{"a", "c"} {
		v[id] = Condition{Health: Suspect, Unheard: true}
	}
	require.True(t, v.Doubtful(table.Member("a")))
	require.False(t, v.Doubtful(table.Member("c")))
	v["a"] = Condition{}
	require.False(t, v.Doubtful(table.Member("a")), "it has been heard of again")
}
