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
	moveStall = 15 * time.Second // a snapshot without progress for this long is aborted
	// moveRest is how long a joiner waits after its snapshot was abandoned. The sender frees the space meanwhile.
	moveRest  = 5 * time.Second
	moveAlive = moveStall / 3 // how often a sender that waits for a limit shows that it is alive
)

// Snapshot sends a partition to one of its joiners. This node must be the primary.
func (n *Node) Snapshot(req *kringv1.SnapshotRequest, stream grpc.ServerStreamingServer[kringv1.SnapshotChunk]) error {
	joiner, refusal := n.greetJoiner(req)
	if refusal != nil {
		return kverr.ToGRPC(refusal)
	}
	out := &outgoing{node: n, id: ring.PartitionID(req.Partition), joiner: joiner, stream: stream}
	done := make(chan error, 1)
	n.sending.Go(func() { done <- out.run() }) // Run waits for it before the caller closes the store
	err := out.watch(done)
	n.metrics.snapshotEnded("out", err)
	return kverr.ToGRPC(err)
}

// greetJoiner checks the identity of the caller, and that it is a joiner of a partition of which this node is the
// primary.
func (n *Node) greetJoiner(req *kringv1.SnapshotRequest) (joiner ring.Replica, refusal *kverr.Error) {
	joiner, _, refusal = n.meet(req.GetClusterId(), ringpb.ToReplica(req.GetReplica()), req.GetBootCount())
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

// outgoing is one snapshot that this node sends.
type outgoing struct {
	node   *Node
	id     ring.PartitionID
	joiner ring.Replica
	stream grpc.ServerStreamingServer[kringv1.SnapshotChunk]

	begun   bool                            // movecost.Copy is counted
	account atomic.Pointer[account.Sending] // nil until the snapshot is open

	mu    sync.Mutex
	moved time.Time // time of the last progress
}

// watch returns when the snapshot has been sent. It returns early if sending makes no progress, if the move is abandoned, or if the
// replica no longer joins the partition. gRPC ends the stream when its handler returns. That also ends a Send that is blocked
// because the joiner does not read.
func (o *outgoing) watch(done <-chan error) error {
	o.progress(0)
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	for {
		var abandoned <-chan struct{}
		if sending := o.account.Load(); sending != nil {
			abandoned = sending.Abandoned()
		}
		select {
		case err := <-done:
			return err
		case <-abandoned:
			return kverr.Retry(kverr.Unavailable, moveRest, "the snapshot keeps too much of the sender's disk")
		case <-o.stream.Context().Done():
			return kverr.New(kverr.Canceled, "the joiner went away")
		case now := <-ticker.C:
			o.mu.Lock()
			stalled := now.Sub(o.moved) > moveStall
			o.mu.Unlock()
			if stalled {
				return kverr.Newf(kverr.Deadline, "nothing of partition %d was taken for %v", o.id, moveStall)
			}
			// The epoch does not matter: the snapshot stays a correct state of the partition.
			if t := o.node.table.Load(); !t.Partitions[o.id].IsJoining(o.joiner) {
				return kverr.Newf(kverr.StaleEpoch, "%s no longer joins partition %d", o.joiner.Node, o.id)
			}
		}
	}
}

// progress notes that the stream has accepted a chunk. The part above the window still has to cross, and only the joiner
// can observe that.
func (o *outgoing) progress(bytes int) {
	o.mu.Lock()
	o.moved = time.Now().Add(trickle.Longest(max(bytes-moveWindow, 0)))
	o.mu.Unlock()
}

// run sends the header at once, then the items, and finally their count and digest.
func (o *outgoing) run() (err error) {
	n := o.node
	n.metrics.sending.Inc()
	defer n.metrics.sending.Dec()
	defer prioritizeMove(n.diskReads.disk, n.table.Load(), o.id)()
	began := time.Now()
	snapshot, err := n.cfg.Store.Snapshot(o.id)
	if err != nil {
		return fmt.Errorf("node: partition %d: snapshot: %w", o.id, err)
	}
	sending := n.accounts.Begin(o.id, o.joiner, snapshot)
	o.account.Store(sending)
	defer func() {
		sending.End(err == nil)
		err = errors.Join(err, snapshot.Close())
	}()
	header := &kringv1.SnapshotChunk{Header: &kringv1.SnapshotHeader{
		Seq: snapshot.Seq(), SeqEpoch: uint64(snapshot.SeqEpoch()), HybridTime: snapshot.HybridTime(), Bytes: sending.Size(),
		Requests: n.engine.requests(o.id),
	}}
	if err := o.send(header); err != nil {
		return err
	}
	sum, chunk := newItemSum(), new(kringv1.SnapshotChunk)
	reader := chunkReader{snapshot: snapshot}
	for worked := time.Since(began); ; {
		n.budget.Yield(o.stream.Context(), o.id, worked) // before the first chunk too: a small copy has few others
		began = time.Now()
		if chunk.Items, err = reader.next(n.budget.NextChunkBytes(o.id)); err != nil {
			return fmt.Errorf("node: partition %d: snapshot: %w", o.id, err)
		}
		for _, item := range chunk.Items {
			if err := sum.add(item.Key, item.Value); err != nil {
				return err
			}
		}
		if len(chunk.Items) == 0 {
			chunk.Last, chunk.ItemsSent, chunk.Digest = true, sum.count, sum.digest.Sum64()
		}
		worked = time.Since(began)
		if err := o.send(chunk); err != nil || chunk.Last {
			return err
		}
	}
}

// chunkReader reads all chunks of a snapshot into the same memory. On a busy node, each garbage collection makes requests pile up.
type chunkReader struct {
	snapshot store.Snapshot
	room     []byte
	items    []store.Item
	messages []*kringv1.SnapshotItem
}

// next returns about so many bytes of items. They are valid until the next call.
func (r *chunkReader) next(bytes int) (_ []*kringv1.SnapshotItem, err error) {
	if disk, ok := r.snapshot.(interface {
		NextIn(dst []store.Item, room []byte) ([]store.Item, error)
	}); ok {
		r.room = slices.Grow(r.room, bytes)
		r.items, err = disk.NextIn(r.items[:0], r.room[:bytes])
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

// send sends a chunk as soon as the limits allow it.
func (o *outgoing) send(chunk *kringv1.SnapshotChunk) error {
	n, size := o.node, chunk.SizeVT()
	if chunk.Header == nil {
		alive := func() error { return o.put(new(kringv1.SnapshotChunk), 0) }
		cost := size
		if !o.begun {
			cost, o.begun = size+movecost.Copy, true
		}
		if err := n.budget.Take(o.stream.Context(), o.id, cost, moveAlive, alive); err != nil {
			return err
		}
	}
	return o.put(chunk, size)
}

func (o *outgoing) put(chunk *kringv1.SnapshotChunk, size int) error {
	if err := o.stream.Send(chunk); err != nil {
		return kverr.FromGRPC(err)
	}
	o.node.sentToJoiner(o.id, viaSnapshot, size)
	o.account.Load().Sent(size)
	o.progress(size)
	return nil
}

// itemSum counts the items of a snapshot and computes their digest, as described at SnapshotChunk.digest.
type itemSum struct {
	count  uint64
	digest xxhash.Digest
	length [4]byte
}

func newItemSum() *itemSum {
	s := new(itemSum)
	s.digest.Reset()
	return s
}

func (s *itemSum) add(key, value []byte) error {
	s.count++
	for _, b := range [][]byte{key, value} {
		binary.LittleEndian.PutUint32(s.length[:], uint32(len(b)))
		for _, part := range [][]byte{s.length[:], b} {
			if _, err := s.digest.Write(part); err != nil {
				return fmt.Errorf("node: digest of a snapshot: %w", err)
			}
		}
	}
	return nil
}
