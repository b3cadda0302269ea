package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestMoveProgress(t *testing.T) {
	self, primary := ring.Replica{Node: "n4", Store: 4}, ring.Replica{Node: "n1", Store: 1}
	joins := func(id ring.PartitionID) ring.Partition {
		return ring.Partition{ID: id, Epoch: 2, Primary: primary, InSync: []ring.Replica{primary}, Joining: []ring.Replica{self}}
	}
	var a moveProgress
	require.Empty(t, a.report())
	var all []ring.Partition
	for id := range ring.PartitionID(300) {
		all = append(all, joins(id))
	}
	a.applyConfigurations(self, all)
	require.Len(t, a.report(), maxReportedMoves)

	a.recordSnapshotStart(299, primary, 100)
	a.recordSnapshotBytes(299, 70)
	a.recordLogBytes(&replica.Frame{Appends: []replica.Append{
		{Partition: 298, Entries: []replica.Encoded{{Bytes: make([]byte, 5)}, {Bytes: make([]byte, 6)}}}, {Partition: 297},
		{Partition: 400, Entries: []replica.Encoded{{Bytes: make([]byte, 9)}}},
	}}, func(id ring.PartitionID, bytes int) {
		require.EqualValues(t, 298, id, "others are not joined")
		require.Equal(t, 11, bytes)
	})
	told := a.report()
	require.EqualValues(t, 299, told[0].Partition, "what moves comes first")
	require.Equal(t, kringv1.TransferProgress_PHASE_SNAPSHOT, told[0].Phase)
	require.EqualValues(t, 70, told[0].BytesDone)
	require.EqualValues(t, 100, told[0].BytesTotal)
	require.Equal(t, "n1", told[0].From.NodeId)
	require.EqualValues(t, 298, told[1].Partition)
	require.Equal(t, kringv1.TransferProgress_PHASE_LOG, told[1].Phase)
	require.Zero(t, told[1].BytesTotal, "not known")
	require.Zero(t, told[2].Partition)
	require.Equal(t, kringv1.TransferProgress_PHASE_WAITING, told[2].Phase)

	a.recordSnapshotBytes(299, 80)
	require.EqualValues(t, 150, a.report()[0].BytesTotal, "the estimate was too low")
	a.recordSnapshotEnd(299, false)
	require.EqualValues(t, 298, a.report()[0].Partition, "it failed, and waits again")
	a.recordSnapshotStart(299, primary, 100)
	require.Zero(t, a.report()[0].BytesDone, "from the beginning")
	a.recordSnapshotBytes(299, 60)
	a.recordSnapshotEnd(299, true)
	a.recordLogBytes(&replica.Frame{Appends: []replica.Append{{Partition: 299, Entries: []replica.Encoded{{Bytes: make([]byte, 7)}}}}},
		func(ring.PartitionID, int) {})
	told = a.report()
	require.Equal(t, kringv1.TransferProgress_PHASE_LOG, told[1].Phase)
	require.EqualValues(t, 67, told[1].BytesDone)
	require.EqualValues(t, 67, told[1].BytesTotal)

	inSync := joins(299)
	inSync.InSync, inSync.Joining = append(inSync.InSync, self), nil
	a.applyConfigurations(self, []ring.Partition{inSync, {ID: 298, Epoch: 3, Primary: primary, InSync: []ring.Replica{primary}}})
	require.Equal(t, kringv1.TransferProgress_PHASE_WAITING, a.report()[0].Phase, "both are over")
	require.EqualValues(t, 298, a.moveCount.Load())
}

func TestProgressOfASnapshotThatBeginsBeforeTheMapArrives(t *testing.T) {
	self, primary := ring.Replica{Node: "n4", Store: 4}, ring.Replica{Node: "n1", Store: 1}
	var a moveProgress
	for id := range ring.PartitionID(2) {
		a.recordSnapshotStart(id, primary, 100)
		a.recordSnapshotBytes(id, 70)
		a.applyConfigurations(self, []ring.Partition{{ID: id, Epoch: 1, Primary: primary}})
	}
	a.applyConfigurations(self, []ring.Partition{{Epoch: 2, Primary: primary, Joining: []ring.Replica{self}}})
	a.recordSnapshotEnd(1, false)
	told := a.report()
	require.Len(t, told, 1, "no map has shown the other move")
	require.Equal(t, kringv1.TransferProgress_PHASE_SNAPSHOT, told[0].Phase)
	require.EqualValues(t, 70, told[0].BytesDone)
}

// The leader concludes from the first byte that the sender has counted the cost of the snapshot against its rate.
func TestEntriesAreNoProgressOfASnapshot(t *testing.T) {
	self, primary := ring.Replica{Node: "n2", Store: 2}, ring.Replica{Node: "n1", Store: 1}
	var a moveProgress
	entry := func() {
		a.recordLogBytes(&replica.Frame{Appends: []replica.Append{{Entries: []replica.Encoded{{Bytes: make([]byte, 5)}}}}}, func(ring.PartitionID, int) {})
	}
	a.applyConfigurations(self, []ring.Partition{{Epoch: 1, Primary: primary, Joining: []ring.Replica{self}}})
	entry()
	a.recordSnapshotStart(0, primary, 100)
	entry()
	require.Zero(t, a.report()[0].BytesDone)

	a.recordSnapshotBytes(0, 100)
	a.recordSnapshotEnd(0, true)
	entry()
	require.EqualValues(t, 105, a.report()[0].BytesDone)
}
