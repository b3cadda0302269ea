package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/kringdb/kring/node/internal/budget"
	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// snapshotReceiver receives the snapshots that the protocol requests, a few at a time. It answers each request exactly once, with
// Installed or InstallFailed. After a failure the protocol requests the snapshot again, and the next attempt for that
// partition starts after a longer pause.
type snapshotReceiver struct {
	node   *Node
	wakeup chan struct{} // capacity 1: a request waits, or a slot is free

	connections moveConnPool

	mu           sync.Mutex
	queued       []replica.Fetch // at most one for each partition, because the protocol requests one at a time
	running      map[ring.PartitionID]*incomingSnapshot
	retries      map[ring.PartitionID]retryState
	slots        snapshotSlots
	storingCount int // running snapshots that are complete and wait for the store, so they take no slot
}

// snapshotSlots counts the running snapshots.
type snapshotSlots struct{ total, rereplications int }

// hasFree reports whether another snapshot may start. A re-replication waits only for others of its kind, because other moves
// may be very slow.
func (s *snapshotSlots) hasFree(limit int, rereplication bool) bool {
	return s.total < limit || rereplication && s.rereplications < limit
}

func (s *snapshotSlots) add(n int, rereplication bool) {
	s.total += n
	if rereplication {
		s.rereplications += n
	}
}

type retryState struct {
	failures  int
	notBefore time.Time
}

// Pauses between attempts for one partition.
const (
	moveRetryMin = 100 * time.Millisecond
	moveRetryMax = 5 * time.Second
)

// maxStoringPerSlot limits the snapshots that wait for the store. The store makes those that wait together durable in one step.
const maxStoringPerSlot = 8

func newSnapshotReceiver(n *Node) *snapshotReceiver {
	return &snapshotReceiver{
		node: n, wakeup: make(chan struct{}, 1),
		connections: moveConnPool{dialOptions: n.dialOptions, networkMeter: &n.delayReporter.networkMeter},
		running:     make(map[ring.PartitionID]*incomingSnapshot), retries: make(map[ring.PartitionID]retryState),
	}
}

// add queues requests. It may be called while any lock is held.
func (r *snapshotReceiver) add(requests []replica.Fetch) {
	r.mu.Lock()
	r.queued = append(r.queued, requests...)
	r.mu.Unlock()
	wake(r.wakeup)
}

// run receives snapshots until ctx ends. That also cancels the running snapshots, and run waits for their end.
func (r *snapshotReceiver) run(ctx context.Context) {
	defer func() { r.connections.closeIdle(0, time.Now()) }()
	var workers sync.WaitGroup
	defer workers.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wakeup:
		case <-timer.C:
		}
		if r.connections.closeIdle(moveConnIdleTimeout, time.Now()) {
			timer.Reset(moveConnIdleTimeout)
		}
		for {
			inCtx, in, after := r.reserveNext(ctx, time.Now())
			if in == nil {
				if after > 0 {
					timer.Reset(after)
				}
				break
			}
			workers.Go(func() {
				defer in.cancel()
				r.receive(inCtx, in)
			})
		}
	}
}

// reserveNext returns a request that can start now, and reserves a slot for it. The partition with the fewest copies
// comes first. If there is none, after is the time until one can start; 0: wait for wakeup.
func (r *snapshotReceiver) reserveNext(ctx context.Context, now time.Time) (inCtx context.Context, in *incomingSnapshot, after time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	limit := r.node.moveBudget.MaxConcurrentSnapshots()
	if len(r.queued) == 0 || !r.slots.hasFree(limit, true) || r.storingCount >= maxStoringPerSlot*limit {
		return nil, nil, 0
	}
	if r.node.diskReader().localDiskPressure() == pressureExhausted {
		return nil, nil, moveRetryMax
	}
	t, best, maxMissing := r.node.table.Load(), -1, -1
	for i, request := range r.queued {
		if r.running[request.Partition] != nil {
			continue
		}
		if wait := r.retries[request.Partition].notBefore.Sub(now); wait > 0 {
			if after == 0 || wait < after {
				after = wait
			}
			continue
		}
		missing := missingCopies(t, request.Partition)
		if r.node.moveBudget.IsRereplication(request.Partition) { // a dead copy stays in an in-sync set that cannot shrink
			missing = max(missing, 1)
		}
		if missing > maxMissing {
			best, maxMissing = i, missing
		}
	}
	if best < 0 || !r.slots.hasFree(limit, maxMissing > 0) {
		return nil, nil, after
	}
	in = &incomingSnapshot{node: r.node, Fetch: r.queued[best], rereplication: maxMissing > 0}
	inCtx, in.cancel = context.WithCancel(ctx)
	r.queued = slices.Delete(r.queued, best, best+1)
	r.running[in.Partition] = in
	r.slots.add(1, in.rereplication)
	return inCtx, in, 0
}

// missingCopies returns how many in-sync copies a partition lacks in t, which may be nil.
func missingCopies(t *ring.Table, id ring.PartitionID) int {
	if t == nil || t.Partition(id) == nil {
		return 0
	}
	return max(int(t.Settings.Replicas)-len(t.Partition(id).InSync), 0)
}

// prioritizeMove gives the disk operations of snapshots priority if a partition takes no writes until it has another
// copy. t may be nil.
func prioritizeMove(disk *cold.Disk, t *ring.Table, id ring.PartitionID) (release func()) {
	if t == nil || t.Partition(id) == nil || liveCopies(t, id) >= int(t.Settings.MinInSync) {
		return func() {}
	}
	return disk.Prioritize(cold.WorkTables, cold.WorkCopies)
}

// liveCopies counts the in-sync copies whose nodes have not failed. A dead copy stays in a set that cannot shrink.
func liveCopies(t *ring.Table, id ring.PartitionID) (count int) {
	for _, r := range t.Partition(id).InSync {
		if t.Holds(r) && t.Member(r.Node).State != ring.MemberDown {
			count++
		}
	}
	return count
}

// cancelObsolete cancels the snapshots of partitions that this node no longer joins.
func (r *snapshotReceiver) cancelObsolete(partitions []ring.Partition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.running) == 0 {
		return
	}
	self := r.node.self()
	for i := range partitions {
		p := &partitions[i]
		if in := r.running[p.ID]; in != nil && p.Epoch > in.Epoch && !p.IsJoining(self) {
			in.cancel()
		}
	}
}

// receive handles one request and reports the result to the protocol.
func (r *snapshotReceiver) receive(ctx context.Context, in *incomingSnapshot) {
	n, request := r.node, in.Fetch
	n.metrics.snapshotsReceiving.Inc()
	defer n.metrics.snapshotsReceiving.Dec()
	defer prioritizeMove(n.diskReads.disk, n.table.Load(), in.Partition)()
	start := time.Now()
	err := in.run(ctx)
	r.releaseSlot(in)
	if err == nil {
		err = in.install.Finish()
	}
	n.metrics.recordSnapshotResult("in", err)
	n.moveProgress.recordSnapshotEnd(request.Partition, err == nil)
	log := n.log.With("partition", request.Partition, "epoch", request.Epoch, "from", request.From.Node, "bytes", in.bytes,
		"took", time.Since(start))
	r.mu.Lock()
	delete(r.running, request.Partition)
	r.storingCount--
	if err == nil {
		delete(r.retries, request.Partition)
	} else {
		fail := r.retries[request.Partition]
		pause := min(moveRetryMin<<min(fail.failures, 10), moveRetryMax)
		fail.failures++
		fail.notBefore = time.Now().Add(max(pause, kverr.As(err).RetryAfter))
		r.retries[request.Partition] = fail
	}
	r.mu.Unlock()
	wake(r.wakeup)
	if err == nil {
		log.Info("snapshot taken in", "seq", in.header.GetSeq(), "items", in.checksum.count)
		in.reportInstalled()
		return
	}
	switch kverr.CodeOf(err) {
	case kverr.Busy, kverr.StaleEpoch, kverr.Canceled, kverr.Unavailable:
		log.Debug("snapshot not taken in", "error", err)
	default:
		log.Warn("snapshot not taken in; another attempt follows if it is still needed", "error", err)
	}
	in.abort()
}

// releaseSlot frees the slot of a snapshot. The next one may use it while the store makes this one durable.
func (r *snapshotReceiver) releaseSlot(in *incomingSnapshot) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slots.add(-1, in.rereplication)
	r.storingCount++
	wake(r.wakeup)
}

type incomingSnapshot struct {
	replica.Fetch
	node          *Node
	cancel        context.CancelFunc
	rereplication bool          // the partition lacked copies when the snapshot started
	install       store.Install // nil until the header has arrived
	header        *kringv1.SnapshotHeader
	checksum      *itemChecksum
	bytes         int
}

// run receives the whole snapshot.
func (in *incomingSnapshot) run(ctx context.Context) (err error) {
	n := in.node
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	address := n.addressOf(in.From)
	if address == "" {
		return kverr.Newf(kverr.Unavailable, "the partition map has no address of %v", in.From)
	}
	conn, err := n.snapshotReceiver.connections.get(address)
	if err != nil {
		return kverr.New(kverr.Unavailable, err.Error())
	}
	defer func() {
		if err == nil {
			n.snapshotReceiver.connections.put(address, conn, time.Now())
		} else {
			conn.Close()
		}
	}()
	stall := conn.meter.Watch(moveStallTimeout, cancel)
	defer stall.Stop()
	stream, err := kringv1.NewPeerServiceClient(conn).Snapshot(ctx, &kringv1.SnapshotRequest{
		ClusterId: n.clusterID(), Replica: ringpb.FromReplica(n.self()), BootCount: n.bootCount(),
		Partition: uint32(in.Partition), Epoch: uint64(in.Epoch),
	})
	if err != nil {
		return kverr.FromGRPC(err)
	}
	in.checksum = newItemChecksum()
	for last := false; !last; {
		asked := time.Now()
		chunk, err := stream.Recv()
		if err != nil {
			return kverr.FromGRPC(err)
		}
		stall.Reset()
		began := time.Now()
		if in.header != nil { // the wait for the header is mostly the sender's work
			n.moveBudget.RecordReceiveTime(began.Sub(asked))
		}
		if last, err = in.storeChunk(chunk); err != nil {
			return err
		}
		n.moveBudget.Yield(ctx, in.Partition, len(chunk.Items), chunk.SizeVT(), time.Since(began))
	}
	return nil
}

// moveWindowBytes is the most bytes that a sender may have in flight: a few chunks. The joiner reads the next chunk
// only when it has stored the previous one. So a slow disk slows the sender down.
const moveWindowBytes = 4 * budget.ChunkBytes

func moveWindowOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithStaticStreamWindowSize(moveWindowBytes), grpc.WithStaticConnWindowSize(moveWindowBytes)}
}

// storeChunk stores one chunk and reports whether it was the last.
func (in *incomingSnapshot) storeChunk(chunk *kringv1.SnapshotChunk) (last bool, err error) {
	if in.install == nil {
		if chunk.Header == nil {
			return false, kverr.New(kverr.Corrupt, "a snapshot begins with its header")
		}
		if err := in.beginInstall(chunk.Header); err != nil {
			return false, err
		}
	}
	items := make([]store.Item, len(chunk.Items))
	for i, item := range chunk.Items {
		items[i] = store.Item{Key: item.Key, Value: item.Value}
		if err := in.checksum.add(item.Key, item.Value); err != nil {
			return false, err
		}
	}
	size := chunk.SizeVT()
	in.bytes += size
	in.node.recordBytesReceivedAsJoiner(in.Partition, viaSnapshot, size)
	if len(items) > 0 {
		in.node.moveProgress.recordSnapshotBytes(in.Partition, size)
		if err := in.install.Add(items); err != nil {
			return false, fmt.Errorf("node: partition %d: what was received cannot be stored: %w", in.Partition, err)
		}
	}
	if chunk.Last && (chunk.ItemsSent != in.checksum.count || chunk.Digest != in.checksum.digest.Sum64()) {
		return false, kverr.Newf(kverr.Corrupt, "of partition %d %d items arrived with digest %x, %d were sent with %x", in.Partition,
			in.checksum.count, in.checksum.digest.Sum64(), chunk.ItemsSent, chunk.Digest)
	}
	return chunk.Last, nil
}

// beginInstall opens a new generation for the snapshot, and tells the protocol.
func (in *incomingSnapshot) beginInstall(header *kringv1.SnapshotHeader) error {
	install, err := in.node.cfg.Store.Install(in.Partition)
	if err != nil {
		return fmt.Errorf("node: partition %d: new generation: %w", in.Partition, err)
	}
	in.install, in.header = install, header
	in.node.moveProgress.recordSnapshotStart(in.Partition, in.From, header.GetBytes())
	in.node.engine.step(&replica.Installing{Partition: in.Partition, Epoch: in.Epoch, Generation: install.Generation()})
	return nil
}

// reportInstalled reports the complete snapshot to the protocol. The protocol switches to the new generation, or drops it in the
// log.
func (in *incomingSnapshot) reportInstalled() {
	installed := &replica.Installed{
		Partition: in.Partition, Epoch: in.Epoch, Generation: in.install.Generation(),
		Seq: in.header.Seq, SeqEpoch: ring.Epoch(in.header.SeqEpoch), HybridTime: in.header.HybridTime, Requests: in.header.Requests,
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
		in.node.log.Warn("an unfinished snapshot could not be deleted; it is at the next start", "partition", in.Partition, "error", err)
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
