package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/node/internal/cold"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

// snapshotReceiver receives the snapshots that the protocol requests, on a few streams at a time. It answers each
// request exactly once, with Installed or InstallFailed. After a failure the protocol requests the snapshot again, and
// the next attempt for that partition starts after a longer pause.
type snapshotReceiver struct {
	node   *Node
	wakeup chan struct{} // capacity 1: a request waits, or a slot is free

	connections moveConnPool

	mu           sync.Mutex
	queued       []replica.Fetch // at most one for each partition, because the protocol requests one at a time
	running      map[ring.PartitionID]*incomingStream
	retries      map[ring.PartitionID]retryState
	slots        snapshotSlots
	storingCount int // running snapshots that are complete and wait for the store, so they take no slot
}

// snapshotSlots counts the running streams.
type snapshotSlots struct{ total, rereplications int }

// hasFree reports whether another stream may start. A re-replication waits only for others of its kind, because other
// moves may be very slow.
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

// maxStoringSnapshots bounds the snapshots that wait for the store, and so their open files.
const maxStoringSnapshots = 64

func newSnapshotReceiver(n *Node) *snapshotReceiver {
	return &snapshotReceiver{
		node: n, wakeup: make(chan struct{}, 1),
		connections: moveConnPool{dialOptions: n.dialOptions, networkMeter: &n.delayReporter.networkMeter},
		running:     make(map[ring.PartitionID]*incomingStream), retries: make(map[ring.PartitionID]retryState),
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

// reserveNext returns a stream that can start now, and reserves a slot for it. The partition with the fewest copies
// comes first. If there is none, after is the time until one can start; 0: wait for wakeup.
func (r *snapshotReceiver) reserveNext(
	ctx context.Context, now time.Time,
) (inCtx context.Context, in *incomingStream, after time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	limit := r.node.moveBudget.MaxConcurrentStreams()
	if len(r.queued) == 0 || !r.slots.hasFree(limit, true) || r.storingCount >= maxStoringSnapshots {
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
		if missing := r.missingCopies(t, request.Partition); missing > maxMissing {
			best, maxMissing = i, missing
		}
	}
	if best < 0 || !r.slots.hasFree(limit, maxMissing > 0) {
		return nil, nil, after
	}
	in = &incomingStream{receiver: r, rereplication: maxMissing > 0}
	inCtx, in.cancel = context.WithCancel(ctx)
	// A partition that has failed travels alone, so that it cannot hold up others.
	first := r.queued[best]
	shares := func(f replica.Fetch) bool { return f.From == first.From && r.retries[f.Partition].failures == 0 }
	r.queued = slices.DeleteFunc(r.queued, func(f replica.Fetch) bool {
		takes := f == first || shares(first) && shares(f) && r.running[f.Partition] == nil &&
			len(in.snapshots) < maxSnapshotsPerStream && r.missingCopies(t, f.Partition) == maxMissing
		if takes {
			in.snapshots = append(in.snapshots, &incomingSnapshot{node: r.node, Fetch: f, checksum: newItemChecksum()})
			r.running[f.Partition] = in
		}
		return takes
	})
	r.slots.add(1, in.rereplication)
	return inCtx, in, 0
}

// missingCopies returns how many in-sync copies a partition lacks in t, which may be nil.
func (r *snapshotReceiver) missingCopies(t *ring.Table, id ring.PartitionID) (missing int) {
	if r.node.moveBudget.IsRereplication(id) { // a dead copy stays in an in-sync set that cannot shrink
		missing = 1
	}
	if t == nil || t.Partition(id) == nil {
		return missing
	}
	return max(int(t.Settings.Replicas)-len(t.Partition(id).InSync), missing)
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

// cancelObsolete cancels the streams that are receiving a partition which this node no longer joins. The sender skips
// those that have not begun, and the protocol drops complete ones.
func (r *snapshotReceiver) cancelObsolete(partitions []ring.Partition) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.running) == 0 {
		return
	}
	self := r.node.self()
	for i := range partitions {
		p := &partitions[i]
		in := r.running[p.ID]
		if in == nil || p.IsJoining(self) {
			continue
		}
		if s := in.current(); s != nil && s.Partition == p.ID && p.Epoch > s.Epoch {
			in.cancel()
		}
	}
}

// requeue takes the snapshots from the index keep on out of a stream, and lets other streams request them.
func (r *snapshotReceiver) requeue(in *incomingStream, keep int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var requests []replica.Fetch
	for _, s := range in.snapshots[keep:] {
		requests = append(requests, s.Fetch)
		delete(r.running, s.Partition)
	}
	in.snapshots, r.queued = in.snapshots[:keep], append(requests, r.queued...)
	wake(r.wakeup)
}

// receive runs a stream, and reports the result of each snapshot to the protocol.
func (r *snapshotReceiver) receive(ctx context.Context, in *incomingStream) {
	n, start := r.node, time.Now()
	n.metrics.snapshotsReceiving.Inc()
	defer n.metrics.snapshotsReceiving.Dec()
	defer prioritizeMove(n.diskReads.disk, n.table.Load(), in.snapshots[0].Partition)()
	err := in.run(ctx)
	complete := in.snapshots[:in.completeCount.Load()]
	if err == nil {
		r.requeue(in, len(complete))
	}
	r.releaseSlot(in)
	for i, s := range in.snapshots[len(complete):] {
		r.finish(s, start, err, i == 0)
	}
	if len(complete) > 0 {
		err = complete[0].install.Finish()
	}
	for _, s := range complete {
		r.finish(s, start, err, true)
	}
}

// releaseSlot frees the slot of a stream. The next one may use it while the store makes these snapshots durable.
func (r *snapshotReceiver) releaseSlot(in *incomingStream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.slots.add(-1, in.rereplication)
	r.storingCount += len(in.snapshots)
	wake(r.wakeup)
}

// finish reports the result of a snapshot to the protocol. attempted is false if its stream has failed before its turn.
func (r *snapshotReceiver) finish(s *incomingSnapshot, start time.Time, err error, attempted bool) {
	n := r.node
	r.mu.Lock()
	delete(r.running, s.Partition)
	r.storingCount--
	if err == nil {
		delete(r.retries, s.Partition)
	} else if attempted {
		fail := r.retries[s.Partition]
		pause := min(moveRetryMin<<min(fail.failures, 10), moveRetryMax)
		fail.failures++
		fail.notBefore = time.Now().Add(max(pause, kverr.As(err).RetryAfter))
		r.retries[s.Partition] = fail
	}
	r.mu.Unlock()
	wake(r.wakeup)
	if !attempted {
		s.abort()
		return
	}
	n.metrics.recordSnapshotResult("in", err)
	n.moveProgress.recordSnapshotEnd(s.Partition, err == nil)
	log := n.log.With("partition", s.Partition, "epoch", s.Epoch, "from", s.From.Node, "bytes", s.bytes,
		"took", time.Since(start))
	if err == nil {
		log.Info("snapshot taken in", "seq", s.header.GetSeq(), "items", s.checksum.count)
		s.reportInstalled()
		return
	}
	switch kverr.CodeOf(err) {
	case kverr.Busy, kverr.StaleEpoch, kverr.Canceled, kverr.Unavailable:
		log.Debug("snapshot not taken in", "error", err)
	default:
		log.Warn("snapshot not taken in; another attempt follows if it is still needed", "error", err)
	}
	s.abort()
}
