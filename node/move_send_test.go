package node

import (
	"context"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/node/store/storetest"
	"github.com/kringdb/kring/proto/codec"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// one has all data in one partition with three copies.
var one = ring.Settings{Partitions: 1, Replicas: 3, MinInSync: 2}

// shortLog keeps less log than the tests here write. So a node that has lost its data needs a snapshot.
var shortLog = store.Options{
	SegmentBytes: 1 << 20, FlushBytes: 1 << 20, FlushEvery: 10 * time.Millisecond, RetainFor: time.Millisecond,
	RetainBytes: 1 << 20, RetainMoreBytes: 1 << 20,
}

// fill writes this many values of 64 KiB, which do not compress.
func (c *cluster) fill(values int) {
	c.t.Helper()
	cl := c.client()
	for i := range values {
		_, err := cl.Put(c.t.Context(), []byte("key"+strconv.Itoa(i)), []byte(storetest.Noise(uint64(i), 64<<10)))
		require.NoError(c.t, err)
	}
}

// wipe kills a node that is not the primary, and deletes its data directory.
func (c *cluster) wipe() *member {
	c.t.Helper()
	for _, m := range c.members {
		if c.coordinator.current().Partitions[0].Primary.Node != m.id {
			c.kill(m)
			require.NoError(c.t, os.RemoveAll(m.dir))
			return m
		}
	}
	c.t.Fatal("everybody leads")
	return nil
}

// TestLimitsHoldMoves re-replicates a copy under a limit that lets almost nothing through, and then removes the
// limit.
func TestLimitsHoldMoves(t *testing.T) {
	slowtest.Mark(t)
	c := newClusterOn(t, 3, one, shortLog)
	c.fill(64)
	m := c.wipe()
	c.coordinator.limit(&kringv1.TransferLimits{BytesPerSecond: 1, RepairBytesPerSecond: 1, Transfers: 1})
	for _, other := range c.members {
		if other != m {
			await.Until(t, "the limits are known", func() bool {
				return other.node.moveBudget.MaxConcurrentStreams() == 1
			})
		}
	}
	c.start(m)
	var told *kringv1.TransferProgress
	await.Until(t, "it tells what it takes in", func() bool {
		transfers := c.coordinator.beat(m.id).GetTransfers()
		if len(transfers) != 1 || transfers[0].Phase != kringv1.TransferProgress_PHASE_SNAPSHOT || transfers[0].BytesDone == 0 {
			return false
		}
		told = transfers[0]
		return true
	})
	p := c.coordinator.current().Partitions[0]
	require.Equal(t, string(p.Primary.Node), told.GetFrom().GetNodeId())
	require.True(t, p.IsJoining(m.node.self()))
	require.Greater(t, told.BytesTotal, uint64(3<<20))
	require.Less(t, told.BytesDone, uint64(2*budget.ChunkBytes), "no more than what a bucket holds at first, and a chunk")
	require.InDelta(t, time.Now().UnixMilli(), told.StartedUnixMillis, float64(time.Minute.Milliseconds()))

	c.coordinator.limit(&kringv1.TransferLimits{})
	c.healthy()
	await.Until(t, "it has ended", func() bool { return len(c.coordinator.beat(m.id).GetTransfers()) == 0 })
	require.Greater(t, m.node.moveBytesReceived.Load(), uint64(4<<20))
	require.Greater(t, counted(t, m.node.metrics.receivedBytes[viaSnapshot][1]), 4e6, "the partition lacked a copy")
	var source *member
	for _, other := range c.members {
		if other.id == p.Primary.Node {
			source = other
		}
	}
	require.GreaterOrEqual(t, source.node.moveBytesSent.Load(), uint64(4<<20))
	await.Until(t, "heartbeats tell it", func() bool {
		return c.coordinator.beat(m.id).GetTransferBytesReceived() == m.node.moveBytesReceived.Load() &&
			c.coordinator.beat(source.id).GetTransferBytesSent() == source.node.moveBytesSent.Load()
	})
}

// TestSnapshotHasCredit: if a joiner reads only the header of a snapshot, the sender stops after a few chunks.
func TestSnapshotHasCredit(t *testing.T) {
	slowtest.Mark(t)
	c := newClusterOn(t, 3, one, shortLog)
	c.fill(128) // 8 MiB
	joiner := c.wipe()
	table := c.coordinator.current()
	source := c.members[0]
	for _, m := range c.members {
		if table.Partitions[0].Primary.Node == m.id {
			source = m
		}
	}
	self := joiner.node.self()
	await.Until(t, "left out, and to be taken back", func() bool {
		p := source.node.table.Load().Partitions[0]
		return p.IsJoining(self)
	})
	options := append(codec.DialOptions(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	conn, err := grpc.NewClient(source.node.cfg.AdvertiseAddress, append(options, moveWindowOptions()...)...)
	require.NoError(t, err)
	defer conn.Close()
	p := source.node.table.Load().Partitions[0]
	stream, err := kringv1.NewPeerServiceClient(conn).Snapshot(t.Context(), &kringv1.SnapshotRequest{
		ClusterId: "test", Replica: ringpb.FromReplica(self), BootCount: 1, Partition: 0, Epoch: uint64(p.Epoch),
	})
	require.NoError(t, err)
	chunk, err := stream.Recv()
	require.NoError(t, err)
	require.NotNil(t, chunk.Header)
	sent := source.node.moveBytesSent.Load
	await.Until(t, "the window is used", func() bool { return sent() > moveWindowBytes })
	before := sent()
	require.Never(t, func() bool { return sent() > moveWindowBytes+3*budget.ChunkBytes }, 300*time.Millisecond, time.Millisecond)
	t.Logf("%d KiB, then %d KiB are under way, of a window of %d KiB", before>>10, sent()>>10, moveWindowBytes>>10)
	items := 0
	for !chunk.Last {
		chunk, err = stream.Recv()
		require.NoError(t, err)
		require.LessOrEqual(t, chunk.SizeVT(), budget.ChunkBytes+64<<10)
		items += len(chunk.Items)
	}
	require.GreaterOrEqual(t, items, 128)
}

// TestSlowJoinerNeedsOneSnapshot: a copy is re-replicated under a tight limit. It needs only one snapshot, although
// clients write more than the log usually keeps.
func TestSlowJoinerNeedsOneSnapshot(t *testing.T) {
	slowtest.Mark(t)
	c := newClusterOn(t, 3, one, shortLog)
	c.fill(128) // 8 MiB
	m := c.wipe()
	for _, other := range c.members {
		await.Until(t, "the log is not enough", func() bool {
			return other == m || other.store.Stats().LogBytes <= 4<<20
		})
	}
	c.coordinator.limit(&kringv1.TransferLimits{BytesPerSecond: 4 << 20, RepairBytesPerSecond: 4 << 20})
	c.start(m)
	await.Until(t, "it joins", func() bool { return c.coordinator.current().Partitions[0].IsJoining(m.node.self()) })
	writing, stop := context.WithCancel(t.Context())
	defer stop()
	cl, value := c.client(), []byte(storetest.Noise(0, 64<<10))
	var writers sync.WaitGroup
	for range 4 {
		writers.Go(func() {
			for i := 0; writing.Err() == nil; i++ {
				if _, err := cl.Put(writing, []byte("key"+strconv.Itoa(i%128)), value); err != nil && writing.Err() == nil {
					t.Error(err)
					return
				}
			}
		})
	}
	c.healthy()
	stop()
	writers.Wait()
	t.Logf("%.0f MiB from the log", counted(t, m.node.metrics.receivedBytes[viaLog][1])/(1<<20))
	require.InDelta(t, 1, counted(t, m.node.metrics.snapshots.WithLabelValues("in", "ok")), 0)
	require.Positive(t, counted(t, m.node.metrics.receivedBytes[viaLog][1]))
	await.Until(t, "the log is no longer kept for a joiner", func() bool {
		for _, other := range c.members {
			if len(c.coordinator.beat(other.id).GetMoveAccounts()) > 0 {
				return false
			}
		}
		return true
	})
}
