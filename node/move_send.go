package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/grpc"

	"github.com/kringdb/kring/internal/flow/trickle"
	"github.com/kringdb/kring/internal/movecost"
	"github.com/kringdb/kring/node/internal/account"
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

// Snapshot sends a partition to one of its joiners. This node must be the primary.
func (n *Node) Snapshot(req *kringv1.SnapshotRequest, stream grpc.ServerStreamingServer[kringv1.SnapshotChunk]) error {
	joiner, refusal := n.validateJoiner(req)
	if refusal != nil {
		return kverr.ToGRPC(refusal)
	}
	out := &outgoingSnapshot{node: n, partition: ring.PartitionID(req.Partition), joiner: joiner, stream: stream}
	done := make(chan error, 1)
	n.snapshotSenders.Go(func() { done <- out.run() }) // Run waits for it before the caller closes the store
	err := out.awaitCompletion(done)
	n.metrics.recordSnapshotResult("out", err)
	return kverr.ToGRPC(err)
}

// validateJoiner checks the identity of the caller, and that it is a joiner of a partition of which this node is the
// primary.
func (n *Node) validateJoiner(req *kringv1.SnapshotRequest) (joiner ring.Replica, refusal *kverr.Error) {
	joiner, _, refusal = n.validatePeer(req.GetClusterId(), ringpb.ToReplica(req.GetReplica()), req.GetBootCount())
	switch {
	case refusal != nil:
		return joiner, refusal
	case req.GetPartition() >= n.partitionCount():
		return joiner, kverr.Newf(kverr.BadRequest, "partition %d of %d", req.GetPartition(), n.partitionCount())
	case !n.engine.isPrimaryFor(ring.PartitionID(req.GetPartition()), ring.Epoch(req.GetEpoch()), joiner):
		return joiner, kverr.Newf(kverr.StaleEpoch, "%s does not lead partition %d in epoch %v with %s joining", n.cfg.ID,
			req.GetPartition(), ring.Epoch(req.GetEpoch()), joiner.Node)
	}
	return joiner, nil
}

type outgoingSnapshot struct {
	node      *Node
	partition ring.PartitionID
	joiner    ring.Replica
	stream    grpc.ServerStreamingServer[kringv1.SnapshotChunk]

	fixedCostCharged bool                                     // movecost.OverheadBytes is counted
	sendsLastChunk   atomic.Bool                              // set before that chunk can reach the joiner
	tracking         atomic.Pointer[account.OutgoingSnapshot] // nil until the snapshot is open

	mu             sync.Mutex
	lastProgressAt time.Time
}

// awaitCompletion returns when the snapshot has been sent. It returns early if sending makes no progress, if the move is abandoned, or if the
// replica no longer joins the partition. gRPC ends the stream when its handler returns. That also ends a Send that is blocked
// because the joiner does not read.
func (o *outgoingSnapshot) awaitCompletion(done <-chan error) error {
	o.recordProgress(0)
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		var abandoned <-chan struct{}
		if sending := o.tracking.Load(); sending != nil {
			abandoned = sending.Abandoned()
		}
		select {
		case err := <-done:
			return err
		case <-abandoned:
			return kverr.Retry(kverr.Unavailable, abandonedMoveRetryDelay, "the snapshot keeps too much of the sender's disk")
		case <-o.stream.Context().Done():
			if o.sendsLastChunk.Load() { // a joiner ends the stream as soon as it has that chunk
				return <-done
			}
			return kverr.New(kverr.Canceled, "the joiner went away")
		case now := <-ticker.C:
			o.mu.Lock()
			stalled := now.Sub(o.lastProgressAt) > moveStallTimeout
			o.mu.Unlock()
			if stalled {
				return kverr.Newf(kverr.Deadline, "nothing of partition %d was taken for %v", o.partition, moveStallTimeout)
			}
			// The epoch does not matter: the snapshot stays a correct state of the partition.
			if t := o.node.table.Load(); !t.Partitions[o.partition].IsJoining(o.joiner) {
				return kverr.Newf(kverr.StaleEpoch, "%s no longer joins partition %d", o.joiner.Node, o.partition)
			}
		}
	}
}

// recordProgress records that the stream has accepted a chunk. The part above the window still has to cross, and only
// the joiner can observe that.
func (o *outgoingSnapshot) recordProgress(bytes int) {
	o.mu.Lock()
	o.lastProgressAt = time.Now().Add(trickle.MaxTransferTime(max(bytes-moveWindowBytes, 0)))
	o.mu.Unlock()
}

// run sends the header at once, then the items, and finally their count and digest.
func (o *outgoingSnapshot) run() (err error) {
	n := o.node
	n.metrics.snapshotsSending.Inc()
	defer n.metrics.snapshotsSending.Dec()
	defer prioritizeMove(n.diskReads.disk, n.table.Load(), o.partition)()
	began := time.Now()
	snapshot, err := n.cfg.Store.Snapshot(o.partition)
	if err != nil {
		return fmt.Errorf("node: partition %d: snapshot: %w", o.partition, err)
	}
	sending := n.moveAccounts.BeginSnapshot(o.partition, o.joiner, snapshot)
	o.tracking.Store(sending)
	defer func() {
		sending.End(err == nil)
		err = errors.Join(err, snapshot.Close())
	}()
	header := &kringv1.SnapshotChunk{Header: &kringv1.SnapshotHeader{
		Seq: snapshot.Seq(), SeqEpoch: uint64(snapshot.SeqEpoch()), HybridTime: snapshot.HybridTime(), Bytes: sending.Size(),
		Requests: n.engine.exportRequestIDs(o.partition),
	}}
	if err := o.sendRateLimited(header); err != nil {
		return err
	}
	sum, chunk := newItemChecksum(), new(kringv1.SnapshotChunk)
	reader := chunkReader{snapshot: snapshot}
	for ; ; began = time.Now() {
		if chunk.Items, err = reader.next(n.moveBudget.NextChunkBytes(o.partition)); err != nil {
			return fmt.Errorf("node: partition %d: snapshot: %w", o.partition, err)
		}
		for _, item := range chunk.Items {
			if err := sum.add(item.Key, item.Value); err != nil {
				return err
			}
		}
		if len(chunk.Items) == 0 {
			chunk.Last, chunk.ItemsSent, chunk.Digest = true, sum.count, sum.digest.Sum64()
		}
		took := time.Since(began)
		if err := o.sendRateLimited(chunk); err != nil || chunk.Last {
			return err
		}
		n.moveBudget.Yield(o.stream.Context(), o.partition, len(chunk.Items), chunk.SizeVT(), took)
	}
}

// chunkReader reads all chunks of a snapshot into the same memory. On a busy node, each garbage collection makes requests pile up.
type chunkReader struct {
	snapshot store.Snapshot
	buffer   []byte
	items    []store.Item
	messages []*kringv1.SnapshotItem
}

// next returns about so many bytes of items. They are valid until the next call.
func (r *chunkReader) next(bytes int) (_ []*kringv1.SnapshotItem, err error) {
	if disk, ok := r.snapshot.(interface {
		NextIn(dst []store.Item, room []byte) ([]store.Item, error)
	}); ok {
		r.buffer = slices.Grow(r.buffer, bytes)
		r.items, err = disk.NextIn(r.items[:0], r.buffer[:bytes])
	} else {
		r.items, err = r.snapshot.Next(r.items[:0], bytes)
	}
	for i, item := range r.items {
		if i == len(r.messages) {
			r.messages = append(r.messages, new(kringv1.SnapshotItem))
		}
		r.messages[i].Key, r.messages[i].Value = item.Key, item.Value
	}
	return r.messages[:len(r.items)], err
}

// sendRateLimited sends a chunk as soon as the limits allow it.
func (o *outgoingSnapshot) sendRateLimited(chunk *kringv1.SnapshotChunk) error {
	n, size := o.node, chunk.SizeVT()
	if chunk.Header == nil {
		alive := func() error { return o.sendNow(new(kringv1.SnapshotChunk), 0) }
		cost := size
		if !o.fixedCostCharged {
			cost, o.fixedCostCharged = size+movecost.OverheadBytes, true
		}
		if err := n.moveBudget.Acquire(o.stream.Context(), o.partition, cost, moveKeepaliveInterval, alive); err != nil {
			return err
		}
	}
	return o.sendNow(chunk, size)
}

func (o *outgoingSnapshot) sendNow(chunk *kringv1.SnapshotChunk, size int) error {
	o.sendsLastChunk.Store(chunk.Last)
	if err := o.stream.Send(chunk); err != nil {
		return kverr.FromGRPC(err)
	}
	o.node.recordBytesSentToJoiner(o.partition, viaSnapshot, size)
	o.tracking.Load().RecordSent(size)
	o.recordProgress(size)
	return nil
}

// itemChecksum counts the items of a snapshot and computes their digest, as described at SnapshotChunk.digest.
type itemChecksum struct {
	count  uint64
	digest xxhash.Digest
	length [4]byte
}

func newItemChecksum() *itemChecksum {
	s := new(itemChecksum)
	s.digest.Reset()
	return s
}

func (c *itemChecksum) add(key, value []byte) error {
	c.count++
	for _, b := range [][]byte{key, value} {
		binary.LittleEndian.PutUint32(c.length[:], uint32(len(b)))
		for _, part := range [][]byte{c.length[:], b} {
			if _, err := c.digest.Write(part); err != nil {
				return fmt.Errorf("node: digest of a snapshot: %w", err)
			}
		}
	}
	return nil
}
