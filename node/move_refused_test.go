package node

import (
	"context"
	"io"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// asking returns a cluster in which a stopped node joins every partition. It also returns partition 0, its primary
// source, and the joiner's request for a snapshot of it.
func asking(t *testing.T) (c *cluster, source *member, p ring.Partition, req *kringv1.SnapshotRequest) {
	c = newCluster(t, 3, small)
	cl := c.client()
	c.healthy()
	_, err := cl.Put(t.Context(), []byte("k"), []byte("v"))
	require.NoError(t, err)
	joiner := c.members[2]
	self, boot := joiner.node.self(), joiner.node.bootCount()
	c.kill(joiner)
	await.Until(t, "the stopped node joins", func() bool {
		for _, p := range c.coordinator.current().Partitions {
			if !p.IsJoining(self) {
				return false
			}
		}
		return true
	})
	p = c.coordinator.current().Partitions[0]
	for _, m := range c.members {
		if m.id == p.Primary.Node {
			source = m
		}
	}
	await.Until(t, "the primary knows of it", func() bool { return source.node.engine.isPrimaryFor(0, p.Epoch, self) })
	return c, source, p, &kringv1.SnapshotRequest{
		ClusterId: "test", Replica: ringpb.FromReplica(self), BootCount: boot, Partition: 0, Epoch: uint64(p.Epoch),
	}
}

// refusal returns the code with which a node refuses a request for a snapshot.
func refusal(t *testing.T, m *member, req *kringv1.SnapshotRequest) kverr.Code {
	t.Helper()
	stream, err := kringv1.NewPeerServiceClient(dial(t, m.node)).Snapshot(t.Context(), req)
	require.NoError(t, err)
	_, err = stream.Recv()
	require.Error(t, err)
	return kverr.CodeOf(kverr.FromGRPC(err))
}

func TestSnapshotsAreRefused(t *testing.T) {
	_, source, p, req := asking(t)
	with := func(f func(r *kringv1.SnapshotRequest)) *kringv1.SnapshotRequest {
		r := proto.Clone(req).(*kringv1.SnapshotRequest)
		f(r)
		return r
	}
	for name, test := range map[string]struct {
		req  *kringv1.SnapshotRequest
		code kverr.Code
	}{
		"nobody":              {with(func(r *kringv1.SnapshotRequest) { r.Replica = nil }), kverr.BadRequest},
		"no start":            {with(func(r *kringv1.SnapshotRequest) { r.BootCount = 0 }), kverr.BadRequest},
		"another cluster":     {with(func(r *kringv1.SnapshotRequest) { r.ClusterId = "other" }), kverr.WrongCluster},
		"unknown disk":        {with(func(r *kringv1.SnapshotRequest) { r.Replica.StoreId++ }), kverr.Unavailable},
		"start to come":       {with(func(r *kringv1.SnapshotRequest) { r.BootCount++ }), kverr.Unavailable},
		"its own name":        {with(func(r *kringv1.SnapshotRequest) { r.Replica = ringpb.FromReplica(source.node.self()) }), kverr.WrongStore},
		"no such partition":   {with(func(r *kringv1.SnapshotRequest) { r.Partition = small.Partitions }), kverr.BadRequest},
		"huge partition":      {with(func(r *kringv1.SnapshotRequest) { r.Partition = 1<<32 - 1 }), kverr.BadRequest},
		"an epoch to come":    {with(func(r *kringv1.SnapshotRequest) { r.Epoch += 1000 }), kverr.StaleEpoch},
		"one that is in sync": {with(func(r *kringv1.SnapshotRequest) { r.Replica, r.BootCount = ringpb.FromReplica(other(p)), 1 }), kverr.StaleEpoch},
	} {
		require.Equal(t, test.code, refusal(t, source, test.req), name)
	}
	stream, err := kringv1.NewPeerServiceClient(dial(t, source.node)).Snapshot(t.Context(), req)
	require.NoError(t, err)
	chunk, err := stream.Recv()
	require.NoError(t, err, "and it is given to whom it is for")
	require.NotNil(t, chunk.Header)
}

// A stream carries further snapshots until one is refused, or until the rate limit would delay the complete ones.
func TestStreamCarriesSeveralSnapshots(t *testing.T) {
	c, source, _, req := asking(t)
	for _, p := range c.coordinator.current().Partitions[1:] {
		if p.Primary.Node == source.id {
			await.Until(t, "the primary knows of the joiner", func() bool {
				return source.node.engine.isPrimaryFor(p.ID, p.Epoch, ringpb.ToReplica(req.Replica))
			})
			further := &kringv1.SnapshotRequest_Further{Partition: uint32(p.ID), Epoch: uint64(p.Epoch)}
			req.Further = append(req.Further, further)
		}
	}
	require.Greater(t, len(req.Further), 1)
	snapshots := func() (count int) {
		stream, err := kringv1.NewPeerServiceClient(dial(t, source.node)).Snapshots(t.Context())
		require.NoError(t, err)
		require.NoError(t, stream.Send(req))
		chunk, err := stream.Recv()
		for ; err == nil; chunk, err = stream.Recv() {
			if chunk.Last {
				count++
			}
		}
		require.ErrorIs(t, err, io.EOF)
		return count
	}
	require.Equal(t, 1+len(req.Further), snapshots())
	req.Further[1].Epoch += 1000
	require.Equal(t, 2, snapshots())
	source.node.moveBudget.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 1, RepairBytesPerSecond: 1})
	require.Equal(t, 1, snapshots())
}

// other returns an in-sync replica that is not the primary.
func other(p ring.Partition) ring.Replica {
	for _, r := range p.InSync {
		if r != p.Primary {
			return r
		}
	}
	return ring.Replica{}
}

// TestSnapshotEndsWithItsJoiner: a move that waits ends when the replica no longer joins the partition, and when
// the joiner disconnects.
func TestSnapshotEndsWithItsJoiner(t *testing.T) {
	slowtest.Mark(t)
	for name, end := range map[string]struct {
		by   func(c *cluster, joiner ring.Replica, cancel context.CancelFunc)
		code kverr.Code
	}{
		"no joiner any more": {func(c *cluster, joiner ring.Replica, _ context.CancelFunc) {
			c.coordinator.decide(t, 0, func(p *ring.Partition) { p.Joining = nil })
		}, kverr.StaleEpoch},
		"gone": {func(_ *cluster, _ ring.Replica, cancel context.CancelFunc) { cancel() }, kverr.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			c, source, _, req := asking(t)
			source.node.moveBudget.SetLimits(&kringv1.TransferLimits{BytesPerSecond: 1, RepairBytesPerSecond: 1})
			source.node.moveBudget.Charge(0, budget.ChunkBytes)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			stream, err := kringv1.NewPeerServiceClient(dial(t, source.node)).Snapshot(ctx, req)
			require.NoError(t, err)
			chunk, err := stream.Recv()
			require.NoError(t, err)
			require.NotNil(t, chunk.Header)
			end.by(c, ringpb.ToReplica(req.Replica), cancel)
			_, err = stream.Recv()
			require.Equal(t, end.code, kverr.CodeOf(kverr.FromGRPC(err)))
			await.Until(t, "the sender has stopped", func() bool {
				var sending dto.Metric
				require.NoError(t, source.node.metrics.snapshotsSending.Write(&sending))
				return sending.GetGauge().GetValue() == 0
			})
		})
	}
}

// TestDamagedSnapshot: a node refuses a snapshot that does not arrive as it was sent.
func TestDamagedSnapshot(t *testing.T) {
	c := newCluster(t, 1, ring.Settings{Partitions: 4, Replicas: 1, MinInSync: 1})
	cl := c.client()
	n := c.members[0].node
	item := &kringv1.SnapshotItem{Key: []byte("Dk"), Value: make([]byte, 40)}
	sum := newItemChecksum()
	require.NoError(t, sum.add(item.Key, item.Value))
	header := &kringv1.SnapshotHeader{Seq: 5, SeqEpoch: 1}
	receive := func(chunk *kringv1.SnapshotChunk) error {
		s := &incomingSnapshot{Fetch: replica.Fetch{Partition: 3}, node: n, checksum: newItemChecksum()}
		defer s.abort()
		return (&incomingStream{snapshots: []*incomingSnapshot{s}}).storeChunk(chunk)
	}
	for name, chunk := range map[string]*kringv1.SnapshotChunk{
		"no header":      {Last: true},
		"fewer items":    {Header: header, Last: true, ItemsSent: 1, Digest: sum.digest.Sum64()},
		"another digest": {Header: header, Last: true, Digest: 1},
	} {
		require.Equal(t, kverr.Corrupt, kverr.CodeOf(receive(chunk)), name)
	}
	require.Error(t, receive(&kringv1.SnapshotChunk{Header: header, Items: []*kringv1.SnapshotItem{item}}),
		"an item whose own checksum is wrong")
	got, err := c.members[0].store.Count(3)
	require.NoError(t, err)
	require.Zero(t, got.Keys)
	_, err = cl.Put(t.Context(), []byte("k"), []byte("v"))
	require.NoError(t, err, "this disk is as well as before")
}

// hastyJoiner ends its stream when it has the last chunk, before the sender's call returns.
type hastyJoiner struct {
	grpc.ServerStream
	context func() context.Context
	end     context.CancelFunc
}

func (j *hastyJoiner) Context() context.Context { return j.context() }

func (j *hastyJoiner) Send(chunk *kringv1.SnapshotChunk) error {
	if chunk.Last {
		j.end()
	}
	return nil
}

func TestFinishedSnapshotIsNotCanceled(t *testing.T) {
	_, source, _, req := asking(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	joiner := &hastyJoiner{context: func() context.Context { return ctx }, end: cancel}
	require.NoError(t, peerServer{source.node}.Snapshot(req, joiner))
	var sent dto.Metric
	require.NoError(t, source.node.metrics.snapshots.WithLabelValues("out", "ok").Write(&sent))
	require.EqualValues(t, 1, sent.GetCounter().GetValue())
}
