package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// incomingStream receives snapshots from one primary, one after the other. They become durable together.
type incomingStream struct {
	receiver      *snapshotReceiver
	cancel        context.CancelFunc
	rereplication bool // the partitions lacked copies when the stream started

	snapshots     []*incomingSnapshot // never empty; only the stream's goroutine changes it, with receiver.mu held
	completeCount atomic.Int32        // so many of snapshots have arrived whole
}

// current returns the snapshot whose chunks arrive next, or nil.
func (in *incomingStream) current() *incomingSnapshot {
	if at := int(in.completeCount.Load()); at < len(in.snapshots) {
		return in.snapshots[at]
	}
	return nil
}

// run receives the first snapshot, and as many further ones as the primary sends.
func (in *incomingStream) run(ctx context.Context) (err error) {
	n, first := in.receiver.node, in.snapshots[0]
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	address := n.addressOf(first.From)
	if address == "" {
		return kverr.Newf(kverr.Unavailable, "the partition map has no address of %v", first.From)
	}
	conn, err := in.receiver.connections.get(address)
	if err != nil {
		return kverr.New(kverr.Unavailable, err.Error())
	}
	defer func() {
		if err == nil {
			in.receiver.connections.put(address, conn, time.Now())
		} else {
			conn.Close()
		}
	}()
	stall := conn.meter.Watch(moveStallTimeout, cancel)
	defer stall.Stop()
	stream, chunk, err := in.open(ctx, kringv1.NewPeerServiceClient(conn))
	var busy time.Duration // since the last receipt
	var work budget.Work   // since the last pause
	for err == nil {
		stall.Reset()
		began, s := time.Now(), in.current()
		if chunk.WantsReceipt {
			delay := busy + receiptWakeups*n.delayReporter.schedulingDelay()
			if err := sendRequest(stream, &kringv1.SnapshotRequest{ReceiptDelayMicros: micros(delay)}); err != nil {
				return kverr.FromGRPC(err)
			}
			busy = 0
		}
		if err := work.Do(func() error { return in.storeChunk(chunk) }); err != nil {
			return err
		}
		if len(chunk.Items) > 0 || chunk.Last {
			n.moveBudget.Yield(ctx, s.Partition, work)
			work = budget.Work{}
		}
		if in.current() == nil {
			return nil
		}
		asked := time.Now()
		busy += asked.Sub(began)
		chunk, err = stream.Recv()
		if in.current() == s { // the wait for a header is mostly the sender's work
			n.moveBudget.RecordReceiveTime(time.Since(asked))
		}
	}
	if errors.Is(err, io.EOF) && in.completeCount.Load() > 0 && in.current().install == nil {
		return nil
	}
	return kverr.FromGRPC(err)
}

// open requests the snapshots, and returns their stream with its first chunk. The error is gRPC's.
func (in *incomingStream) open(
	ctx context.Context, primary kringv1.PeerServiceClient,
) (stream grpc.ServerStreamingClient[kringv1.SnapshotChunk], chunk *kringv1.SnapshotChunk, err error) {
	n, first := in.receiver.node, in.snapshots[0]
	req := &kringv1.SnapshotRequest{
		ClusterId: n.clusterID(), Replica: ringpb.FromReplica(n.self()), BootCount: n.bootCount(),
		Partition: uint32(first.Partition), Epoch: uint64(first.Epoch),
	}
	for _, s := range in.snapshots[1:] {
		further := &kringv1.SnapshotRequest_Further{Partition: uint32(s.Partition), Epoch: uint64(s.Epoch)}
		req.Further = append(req.Further, further)
	}
	if stream, err = primary.Snapshots(ctx); err != nil {
		return nil, nil, err
	}
	if err := sendRequest(stream, req); err != nil {
		return nil, nil, err
	}
	if chunk, err = stream.Recv(); status.Code(err) != codes.Unimplemented {
		return stream, chunk, err
	}
	in.receiver.requeue(in, 1) // a primary of 0.14.0 sends one snapshot on each stream
	if stream, err = primary.Snapshot(ctx, req); err != nil {
		return nil, nil, err
	}
	chunk, err = stream.Recv()
	return stream, chunk, err
}

// sendRequest sends a message. If the primary has ended the stream, its chunks and its status are still to be read.
func sendRequest(stream grpc.ClientStream, req *kringv1.SnapshotRequest) error {
	if err := stream.SendMsg(req); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

// storeChunk stores a chunk of the current snapshot.
func (in *incomingStream) storeChunk(chunk *kringv1.SnapshotChunk) error {
	s, at := in.current(), int(in.completeCount.Load())
	if s.install == nil {
		if chunk.Header == nil {
			return kverr.New(kverr.Corrupt, "a snapshot begins with its header")
		}
		begin := s.node.cfg.Store.Install
		if at > 0 {
			begin = in.snapshots[at-1].install.Also
		}
		if err := s.beginInstall(chunk.Header, begin); err != nil {
			return err
		}
		if chunk.Header.GetBytes() >= maxSharedStreamBytes { // the others would wait for long
			in.receiver.requeue(in, at+1)
		}
	}
	err := s.storeChunk(chunk)
	if err == nil && chunk.Last {
		in.completeCount.Add(1)
	}
	return err
}

type incomingSnapshot struct {
	replica.Fetch
	node     *Node
	install  store.Install // nil until the header has arrived
	header   *kringv1.SnapshotHeader
	checksum *itemChecksum
	bytes    int
}

// moveWindowBytes bounds the memory of a stream: a few chunks. The joiner reads the next chunk only when it has stored
// the previous one, so a slow disk slows the sender down. flow.Background protects a slow link.
const moveWindowBytes = 4 * budget.ChunkBytes

func moveWindowOptions() []grpc.DialOption {
	return []grpc.DialOption{
		grpc.WithStaticStreamWindowSize(moveWindowBytes), grpc.WithStaticConnWindowSize(moveWindowBytes),
	}
}

// storeChunk stores the items of a chunk. After the last chunk, it checks that all have arrived.
func (in *incomingSnapshot) storeChunk(chunk *kringv1.SnapshotChunk) error {
	items := make([]store.Item, len(chunk.Items))
	for i, item := range chunk.Items {
		items[i] = store.Item{Key: item.Key, Value: item.Value}
		if err := in.checksum.add(item.Key, item.Value); err != nil {
			return err
		}
	}
	size := chunk.SizeVT()
	in.bytes += size
	in.node.recordBytesReceivedAsJoiner(in.Partition, viaSnapshot, size)
	if len(items) > 0 {
		in.node.moveProgress.recordSnapshotBytes(in.Partition, size)
		if err := in.install.Add(items); err != nil {
			return fmt.Errorf("node: partition %d: what was received cannot be stored: %w", in.Partition, err)
		}
	}
	if chunk.Last && (chunk.ItemsSent != in.checksum.count || chunk.Digest != in.checksum.digest.Sum64()) {
		return kverr.Newf(kverr.Corrupt, "of partition %d %d items arrived with digest %x, %d were sent with %x",
			in.Partition, in.checksum.count, in.checksum.digest.Sum64(), chunk.ItemsSent, chunk.Digest)
	}
	return nil
}

// beginInstall opens a new generation for the snapshot, and tells the protocol.
func (in *incomingSnapshot) beginInstall(
	header *kringv1.SnapshotHeader, begin func(ring.PartitionID) (store.Install, error),
) error {
	install, err := begin(in.Partition)
	if err != nil {
		return fmt.Errorf("node: partition %d: new generation: %w", in.Partition, err)
	}
	in.install, in.header = install, header
	if !in.node.moveBudget.IsFutureFollower(in.Partition) {
		install.CacheValues()
	}
	in.node.moveProgress.recordSnapshotStart(in.Partition, in.From, header.GetBytes())
	in.node.engine.step(&replica.Installing{Partition: in.Partition, Epoch: in.Epoch, Generation: install.Generation()})
	return nil
}

// reportInstalled reports the complete snapshot to the protocol. The protocol switches to the new generation, or drops
// it in the log.
func (in *incomingSnapshot) reportInstalled() {
	installed := &replica.Installed{
		Partition: in.Partition, Epoch: in.Epoch, Generation: in.install.Generation(),
		Seq: in.header.Seq, SeqEpoch: ring.Epoch(in.header.SeqEpoch), HybridTime: in.header.HybridTime,
		Requests: in.header.Requests,
	}
	in.node.engine.step(installed)
	if installed.Ignored {
		in.discard()
	}
}

// abort reports the failure to the protocol, which drops the generation in the log. Then abort deletes the generation.
func (in *incomingSnapshot) abort() {
	failed := &replica.InstallFailed{Partition: in.Partition, Epoch: in.Epoch}
	if in.install != nil {
		failed.Generation = in.install.Generation()
	}
	in.node.engine.step(failed)
	if in.install != nil {
		in.discard()
	}
}

// discard deletes the data that was received.
func (in *incomingSnapshot) discard() {
	if err := in.install.Abort(); err != nil {
		in.node.log.Warn("an unfinished snapshot could not be deleted; it is at the next start",
			"partition", in.Partition, "error", err)
	}
}

// addressOf returns the address of a replica in the partition map; empty if the replica is not there.
func (n *Node) addressOf(r ring.Replica) string {
	if t := n.table.Load(); t != nil {
		if m := t.Member(r.Node); m != nil && m.Store == r.Store {
			return m.Address
		}
	}
	return ""
}
