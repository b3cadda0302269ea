package coordinator

import (
	"bytes"
	"io"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/coordinator/gossip"
	"github.com/kringdb/kring/coordinator/internal/adopt"
	"github.com/kringdb/kring/coordinator/state"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// backedUp returns the partition map of a backup: three nodes, two partitions.
func backedUp() *ring.Table {
	t := &ring.Table{Version: 10, Settings: ring.Settings{ClusterID: "k", Partitions: 2, Replicas: 3, MinInSync: 2}}
	var copies []ring.Replica
	for i, id := range []ring.NodeID{"n1", "n2", "n3"} {
		m := ring.Member{Node: id, Store: ring.StoreID(1001 + i), Boot: 3, Start: 30, Address: string(id) + ":1", Weight: 100, State: ring.MemberUp}
		t.Members, copies = append(t.Members, m), append(copies, m.Replica())
	}
	t.Partitions = []ring.Partition{
		{ID: 0, Epoch: 5, Primary: copies[0], InSync: copies},
		{ID: 1, Epoch: 6, Primary: copies[1], InSync: copies[1:]},
	}
	return t
}

// TestARestoredStateIsNotPublished checks that a restored state is not published, not even after a snapshot. This ends
// when the coordinators have adopted the records of the nodes.
func TestARestoredStateIsNotPublished(t *testing.T) {
	s := state.New()
	s.Table = backedUp()
	s.MemberSince = state.SinceThen(s.Table, s.Table, nil, 1)
	s.PartitionChanged, s.PartitionShort = make([]int64, 2), make([]int64, 2)
	s.Operations.Put(3, &kringv1.Operation{Id: 3, Kind: state.OpDrain, NodeId: "n1", State: state.OpRunning})
	s.Restored = &kringv1.CoordinatorSnapshot_Restored{Restores: 1}
	b, err := state.Encode(s)
	require.NoError(t, err)
	m := newStateMachine(newMapFeed())
	require.NoError(t, m.Restore(io.NopCloser(bytes.NewReader(b))))
	m = throughSnapshot(t, m)
	require.False(t, m.mapFeed.table().Formed())
	require.Empty(t, m.mapFeed.table().Settings.ClusterID)
	require.Equal(t, "k", m.clusterID())

	apply := func(index uint64, cmd *kringv1.CoordinatorCommand) error {
		cmd.KeepsEvents = true
		data, err := proto.Marshal(cmd)
		require.NoError(t, err)
		return m.Apply(&raft.Log{Index: index, Type: raft.LogCommand, Data: data}).(state.Result).Err
	}
	adoptAt := func(index uint64, restores uint16) error {
		e := &adopt.Evidence{ClusterID: "k", BaseTable: backedUp()}
		cmd, err := e.Reconcile().Command(restores, 0)
		require.NoError(t, err)
		for _, p := range cmd.GetPartitions() {
			p.Epoch = uint64(ring.NewEpoch(restores, ring.Epoch(p.GetEpoch()).Number()))
		}
		return apply(index, &kringv1.CoordinatorCommand{UnixMillis: 70, Command: &kringv1.CoordinatorCommand_Adopt{Adopt: cmd}})
	}
	require.NoError(t, apply(100, &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_AcceptMissing{
		AcceptMissing: &kringv1.AcceptMissingCommand{NodeIds: []string{"n9", "n8", "n9"}}}}))
	require.Equal(t, []string{"n8", "n9"}, m.pendingRestore().GetAcceptedMissing())
	require.Equal(t, kverr.StaleEpoch, kverr.CodeOf(adoptAt(101, 0)), "epochs of before the restore")
	require.False(t, m.mapFeed.table().Formed())
	require.NoError(t, adoptAt(102, 1))
	require.EqualValues(t, 102, m.mapFeed.table().Version)
	require.Equal(t, ring.NewEpoch(1, 6), m.mapFeed.table().Partitions[0].Epoch)
	require.Nil(t, m.pendingRestore())
	require.Equal(t, state.OpFailed, m.operations()[0].GetState())
	require.Contains(t, m.operations()[0].GetMessage(), "start it again")
	require.Error(t, adoptAt(103, 2), "once")
	require.Error(t, apply(104, &kringv1.CoordinatorCommand{Command: &kringv1.CoordinatorCommand_AcceptMissing{
		AcceptMissing: &kringv1.AcceptMissingCommand{NodeIds: []string{"n9"}}}}))
	last := m.state.Events[len(m.state.Events)-1]
	require.Equal(t, kringv1.Event_TYPE_RECOVERED, last.GetType())
}

// TestForeignCoordinators: every coordinator with data that is not one of the restored ones may still decide for
// the same nodes.
func TestForeignCoordinators(t *testing.T) {
	seen := map[string]gossip.Member{
		"c7": {ID: "c7", Alive: true, Disk: gossip.DiskUsed},                // itself
		"c8": {ID: "c8", Alive: true, Disk: gossip.DiskFresh},               // waits to be added
		"c9": {ID: "c9", Alive: false, Disk: gossip.DiskUsed},               // dead
		"c6": {ID: "c6", Alive: true, Leaving: true, Disk: gossip.DiskUsed}, // stopping
	}
	servers := []raft.Server{{ID: "c7"}}
	require.Empty(t, foreignCoordinators(servers, seen))
	seen["c1"] = gossip.Member{ID: "c1", Alive: true, Disk: gossip.DiskUsed}
	seen["c2"] = gossip.Member{ID: "c2", Alive: true, Disk: gossip.DiskCatchingUp}
	seen["c7"] = gossip.Member{ID: "c7", Alive: true, Disk: gossip.DiskUsed, Rivals: 1}
	require.Equal(t, []string{"c1", "c2", "c7 (two processes)"}, foreignCoordinators(servers, seen))
}
