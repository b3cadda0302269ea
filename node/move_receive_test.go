package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

func TestSnapshotsReuseConnections(t *testing.T) {
	c := moveConnPool{dialOptions: func(extra ...grpc.DialOption) []grpc.DialOption {
		return append(extra, grpc.WithTransportCredentials(insecure.NewCredentials())) // connects only for a call
	}}
	now := time.Now()
	take := func(address string) *moveConnection {
		conn, err := c.get(address)
		require.NoError(t, err)
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	first := take("127.0.0.1:1")
	c.put("127.0.0.1:1", first, now)
	require.NotSame(t, first, take("127.0.0.1:2"))
	require.Same(t, first, take("127.0.0.1:1"))
	require.NotSame(t, first, take("127.0.0.1:1"), "it is in use")

	c.put("127.0.0.1:1", first, now)
	require.True(t, c.closeIdle(moveConnIdleTimeout, now.Add(moveConnIdleTimeout-1)))
	require.False(t, c.closeIdle(moveConnIdleTimeout, now.Add(moveConnIdleTimeout)))
	require.Equal(t, connectivity.Shutdown, first.GetState())
}

func TestMovesBeginWithTheFewestCopies(t *testing.T) {
	n := &Node{cfg: newCluster(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1}).members[0].node.cfg, moveBudget: budget.New(pacer.New())}
	table := &ring.Table{Settings: ring.Settings{Replicas: 3}}
	for id, copies := range []int{3, 3, 2, 1} {
		table.Partitions = append(table.Partitions, ring.Partition{ID: ring.PartitionID(id), InSync: make([]ring.Replica, copies)})
	}
	n.table.Store(table)
	n.moveBudget.SetLimits(&kringv1.TransferLimits{Transfers: 1})
	f := newSnapshotReceiver(n)
	next := func() *incomingStream {
		_, in, _ := f.reserveNext(t.Context(), time.Now())
		return in
	}
	f.add([]replica.Fetch{{Partition: 0}})
	move := next()
	f.add([]replica.Fetch{{Partition: 1}, {Partition: 2}, {Partition: 3}})
	for _, id := range []ring.PartitionID{3, 2} {
		rereplication := next()
		require.NotNil(t, rereplication, "the move holds up no repair")
		require.Equal(t, []ring.PartitionID{id}, partitionsOf(rereplication))
		require.Nil(t, next(), "one repair at a time")
		f.releaseSlot(rereplication)
	}
	require.Nil(t, next(), "one move at a time")
	f.releaseSlot(move)
	require.Equal(t, []ring.PartitionID{1}, partitionsOf(next()))
}

func partitionsOf(in *incomingStream) (ids []ring.PartitionID) {
	for _, s := range in.snapshots {
		ids = append(ids, s.Partition)
	}
	return ids
}

func TestSnapshotsOfOnePrimaryShareAStream(t *testing.T) {
	c := newCluster(t, 1, ring.Settings{Partitions: 1, Replicas: 1, MinInSync: 1})
	n := &Node{cfg: c.members[0].node.cfg, moveBudget: budget.New(pacer.New())}
	n.moveBudget.SetLimits(&kringv1.TransferLimits{Transfers: 8})
	r := newSnapshotReceiver(n)
	next := func() *incomingStream {
		_, in, _ := r.reserveNext(t.Context(), time.Now())
		return in
	}
	for id, from := range []ring.NodeID{"a", "b", "a", "a", "a"} {
		r.add([]replica.Fetch{{Partition: ring.PartitionID(id), From: ring.Replica{Node: from}}})
	}
	r.retries[2] = retryState{failures: 1}
	first := next()
	require.Equal(t, []ring.PartitionID{0, 3, 4}, partitionsOf(first))
	require.Equal(t, []ring.PartitionID{1}, partitionsOf(next()))
	r.requeue(first, 1)
	require.Equal(t, []ring.PartitionID{3, 4}, partitionsOf(next()), "a large snapshot has freed them")
	require.Equal(t, []ring.PartitionID{2}, partitionsOf(next()), "it has failed before, and travels alone")

	for id := range ring.PartitionID(maxSnapshotsPerStream + 1) {
		r.add([]replica.Fetch{{Partition: 10 + id}})
	}
	require.Len(t, next().snapshots, maxSnapshotsPerStream)
	require.Len(t, next().snapshots, 1)
}

func TestOnlyMovesThatWritesWaitForHaveDiskPriority(t *testing.T) {
	for second, want := range map[ring.Member]bool{
		{Node: "n2", Store: 2, State: ring.MemberUp}:       false,
		{Node: "n2", Store: 2, State: ring.MemberDraining}: false,
		{Node: "n2", Store: 2, State: ring.MemberDown}:     true,
		{Node: "n2", Store: 3, State: ring.MemberUp}:       true,
	} {
		disk := cold.New(pacer.New())
		release := prioritizeMove(disk, &ring.Table{
			Settings:   ring.Settings{Replicas: 3, MinInSync: 2},
			Members:    []ring.Member{{Node: "n1", Store: 1, State: ring.MemberUp}, second},
			Partitions: []ring.Partition{{InSync: []ring.Replica{{Node: "n1", Store: 1}, {Node: "n2", Store: 2}}}},
		}, 0)
		require.Equal(t, want, disk.Prioritized(cold.WorkCopies), second)
		release()
		require.False(t, disk.Prioritized(cold.WorkCopies))
	}
}
