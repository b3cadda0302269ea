package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/internal/flow/trickle"
	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/node/internal/account"
	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

const (
	moveStallTimeout = 15 * time.Second // a snapshot without progress for this long is aborted
	// abandonedMoveRetryDelay is how long a joiner waits after its snapshot was abandoned. The sender frees the space meanwhile.
	abandonedMoveRetryDelay = 5 * time.Second
	moveKeepaliveInterval   = moveStallTimeout / 3 // how often a sender that waits for a limit shows that it is alive
)

// A stream carries further snapshots until it reaches one of these limits. The joiner makes them durable together, so
// each waits for the last one.
const (
	maxSnapshotsPerStream = 32
	maxSharedStreamBytes  = 8 << 20 // a snapshot of this size has a stream of its own
	maxSharedStreamTime   = 2 * time.Second
)

// A receipt waits for a processor about receiptWakeups times on each node.
const receiptWakeups = 2

// peerServer serves the calls of other nodes.
type peerServer struct{ *Node }

// Snapshots sends partitions to one of their joiners. This node must be their primary.
func (s peerServer) Snapshots(stream grpc.BidiStreamingServer[kringv1.SnapshotRequest, kringv1.SnapshotChunk]) error {
	req, err := stream.Recv()
	if err != nil {
		return err
	}
	window := flow.NewBackground(s.delayReporter.minRTT(ring.NodeID(req.GetReplica().GetNodeId())))
	out := &snapshotSender{node: s.Node, stream: stream, window: window}
	s.streamReceivers.Go(func() {
		for receipt, err := stream.Recv(); err == nil; receipt, err = stream.Recv() { // an error ends the sender too
			delay := time.Duration(receipt.GetReceiptDelayMicros()) * time.Microsecond
			window.HandleReceipt(delay + receiptWakeups*s.delayReporter.schedulingDelay())
			out.recordProgress(0)
		}
	})
	return out.serve(req)
}

// Snapshot is Snapshots for joiners of 0.14.0.
func (s peerServer) Snapshot(
	req *kringv1.SnapshotRequest, stream grpc.ServerStreamingServer[kringv1.SnapshotChunk],
) error {
	req.Further = nil
	return (&snapshotSender{node: s.Node, stream: stream}).serve(req)
}

// snapshotSender sends the snapshots of one stream.
type snapshotSender struct {
	node   *Node
	stream grpc.ServerStreamingServer[kringv1.SnapshotChunk]
	window *flow.Background // nil: the joiner sends no receipts
	joiner ring.Replica

	// Only the goroutine of sendAll uses these.
	reader    *chunkReader
	sentBytes uint64
	work      budget.Work // since the last pause

	sendsLastChunk atomic.Bool                      // set before the last chunk of a snapshot can reach the joiner
	current        atomic.Pointer[outgoingSnapshot] // nil until the first snapshot is open

	mu             sync.Mutex
	lastProgressAt time.Time
}

type outgoingSnapshot struct {
	partition ring.PartitionID
	account   *account.OutgoingSnapshot
}

// serve answers a request. It returns a gRPC error.
func (o *snapshotSender) serve(req *kringv1.SnapshotRequest) error {
	n := o.node
	var refusal *kverr.Error
	o.joiner, _, refusal = n.validatePeer(req.GetClusterId(), ringpb.ToReplica(req.GetReplica()), req.GetBootCount())
	first := &kringv1.SnapshotRequest_Further{Partition: req.GetPartition(), Epoch: req.GetEpoch()}
	if refusal == nil {
		refusal = o.refusalOf(first)
	}
	if refusal != nil {
		return kverr.ToGRPC(refusal)
	}
	done := make(chan error, 1)
	n.snapshotSenders.Go(func() { // Run waits for it before the caller closes the store
		done <- o.sendAll(slices.Insert(req.GetFurther(), 0, first))
	})
	err := o.awaitCompletion(done)
	if err != nil {
		n.metrics.recordSnapshotResult("out", err)
	}
	return kverr.ToGRPC(err)
}

// refusalOf returns an error unless the joiner joins the partition, and this node is its primary.
func (o *snapshotSender) refusalOf(wanted *kringv1.SnapshotRequest_Further) *kverr.Error {
	n, id, epoch := o.node, wanted.GetPartition(), ring.Epoch(wanted.GetEpoch())
	switch {
	case id >= n.partitionCount():
		return kverr.Newf(kverr.BadRequest, "partition %d of %d", id, n.partitionCount())
	case !n.engine.isPrimaryFor(ring.PartitionID(id), epoch, o.joiner):
		return kverr.Newf(kverr.StaleEpoch, "%s does not lead partition %d in epoch %v with %s joining", n.cfg.ID, id,
			epoch, o.joiner.Node)
	}
	return nil
}

// awaitCompletion returns when the snapshots have been sent. It returns early if sending makes no progress, if a move
// is abandoned, or if the replica no longer joins its partition. gRPC ends the stream when its handler returns. That
// also ends a Send that is blocked because the joiner does not read.
func (o *snapshotSender) awaitCompletion(done <-chan error) error {
	o.recordProgress(0)
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		var abandoned <-chan struct{}
		if s := o.current.Load(); s != nil {
			abandoned = s.account.Abandoned()
		}
		select {
		case err := <-done:
			return err
		case <-abandoned:
			return kverr.Retry(kverr.Unavailable, abandonedMoveRetryDelay, "the snapshot keeps too much of the sender's disk")
		case <-o.stream.Context().Done():
			if o.sendsLastChunk.Load() { // a joiner may end the stream as soon as it has that chunk
				return <-done
			}
			return kverr.New(kverr.Canceled, "the joiner went away")
		case now := <-ticker.C:
			o.mu.Lock()
			stalled := now.Sub(o.lastProgressAt) > moveStallTimeout
			o.mu.Unlock()
			if stalled {
				return kverr.Newf(kverr.Deadline, "%s has taken nothing for %v", o.joiner.Node, moveStallTimeout)
			}
			// The epoch does not matter: the snapshot stays a correct state of the partition.
			if s := o.current.Load(); s != nil && !o.node.table.Load().Partitions[s.partition].IsJoining(o.joiner) {
				return kverr.Newf(kverr.StaleEpoch, "%s no longer joins partition %d", o.joiner.Node, s.partition)
			}
		}
	}
}

// recordProgress records that the stream has accepted a chunk, or has brought a receipt. A large value still has to
// cross, and only the joiner can observe that.
func (o *snapshotSender) recordProgress(bytes int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if at := time.Now().Add(trickle.MaxTransferTime(max(bytes-budget.ChunkBytes, 0))); at.After(o.lastProgressAt) {
		o.lastProgressAt = at
	}
}

// sendAll sends the first snapshot, and as many further ones as may share its stream. It leaves a refusal to the next
// request, in which that partition is the first.
func (o *snapshotSender) sendAll(wanted []*kringv1.SnapshotRequest_Further) error {
	n, first, began := o.node, ring.PartitionID(wanted[0].GetPartition()), time.Now()
	n.metrics.snapshotsSending.Inc()
	defer n.metrics.snapshotsSending.Dec()
	defer prioritizeMove(n.diskReads.disk, n.table.Load(), first)()
	o.reader = chunkReaders.Get().(*chunkReader)
	defer chunkReaders.Put(o.reader)
	maxBytes := min(cmp.Or(n.moveBudget.Rate(first), maxSharedStreamBytes), maxSharedStreamBytes)
	for i, w := range wanted {
		id := ring.PartitionID(w.GetPartition())
		size := n.surveyor.Size(id)
		full := i == maxSnapshotsPerStream || o.sentBytes+size >= maxBytes || time.Since(began) >= maxSharedStreamTime
		if i > 0 && (full || o.refusalOf(w) != nil) {
			break
		}
		var snapshot store.Snapshot
		err := o.work.Do(func() (err error) {
			snapshot, err = n.cfg.Store.Snapshot(id)
			return err
		})
		if err != nil {
			return fmt.Errorf("node: partition %d: snapshot: %w", id, err)
		}
		if err := errors.Join(o.send(id, snapshot), snapshot.Close()); err != nil {
			return err
		}
		n.metrics.recordSnapshotResult("out", nil)
		if size >= maxSharedStreamBytes {
			break
		}
	}
	return nil
}

// send sends the header at once, then the items, and with the last ones their count and digest.
func (o *snapshotSender) send(id ring.PartitionID, snapshot store.Snapshot) (err error) {
	n, ctx := o.node, o.stream.Context()
	s := &outgoingSnapshot{partition: id, account: n.moveAccounts.BeginSnapshot(id, o.joiner, snapshot)}
	o.current.Store(s)
	defer func() {
		o.current.Store(nil)
		s.account.End(err == nil)
	}()
	header := &kringv1.SnapshotChunk{Header: &kringv1.SnapshotHeader{
		Seq: snapshot.Seq(), SeqEpoch: uint64(snapshot.SeqEpoch()), HybridTime: snapshot.HybridTime(),
		Bytes: s.account.Size(), Requests: n.engine.exportRequestIDs(id),
	}}
	if err := o.sendNow(s, header); err != nil {
		return err
	}
	alive := func() error { return o.sendNow(s, new(kringv1.SnapshotChunk)) }
	sum, chunk, overhead := newItemChecksum(), new(kringv1.SnapshotChunk), movecost.OverheadBytes
	for ; !chunk.Last; overhead = 0 {
		maxBytes := n.moveBudget.NextChunkBytes(id)
		if o.window != nil {
			room, err := o.window.Await(ctx)
			if err != nil {
				return kverr.As(err)
			}
			maxBytes = min(maxBytes, room)
		}
		if err := o.work.Do(func() error { return o.reader.fill(chunk, snapshot, maxBytes, sum) }); err != nil {
			return fmt.Errorf("node: partition %d: snapshot: %w", id, err)
		}
		// The pause comes first, because the joiner may end the stream after this chunk.
		n.moveBudget.Yield(ctx, id, o.work)
		o.work = budget.Work{}
		if err := n.moveBudget.Acquire(ctx, id, chunk.SizeVT()+overhead, moveKeepaliveInterval, alive); err != nil {
			return err
		}
		if err := o.sendNow(s, chunk); err != nil {
			return err
		}
	}
	return nil
}

func (o *snapshotSender) sendNow(s *outgoingSnapshot, chunk *kringv1.SnapshotChunk) error {
	size := chunk.SizeVT()
	chunk.WantsReceipt = o.window != nil && o.window.RecordSend(size, false)
	o.sendsLastChunk.Store(chunk.Last)
	if err := o.stream.Send(chunk); err != nil {
		return kverr.FromGRPC(err)
	}
	o.sentBytes += uint64(size)
	o.node.recordBytesSentToJoiner(s.partition, viaSnapshot, size)
	s.account.RecordSent(size)
	o.recordProgress(size)
	return nil
}
