package node

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/node/replica"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

const maxReportedMoves = 256 // the limit in one heartbeat; running moves come first

// moveProgress tracks the progress of the copies that this node receives, one for each partition that it joins. Heartbeats
// report it.
type moveProgress struct {
	moveCount atomic.Int64 // len(byPartition), readable without the lock

	mu          sync.Mutex
	byPartition map[ring.PartitionID]*incomingMove
}

// incomingMove is the move of one copy to this node.
type incomingMove struct {
	inPartitionMap     bool // the partition map shows it. The primary may have started its snapshot before that
	from               ring.Replica
	startedAt          time.Time
	phase              kringv1.TransferProgress_Phase
	snapshotBytes      uint64 // bytes received
	logBytes           uint64 // bytes of entries since the last snapshot
	totalSnapshotBytes uint64 // an estimate; 0: not known
}

// applyConfigurations updates the copies from decided configurations.
func (a *moveProgress) applyConfigurations(self ring.Replica, partitions []ring.Partition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range partitions {
		p := &partitions[i]
		switch known := a.byPartition[p.ID]; {
		case p.IsJoining(self):
			a.getOrCreate(p.ID, p.Primary).inPartitionMap = true
		case known != nil:
			known.inPartitionMap = false
			a.removeIfDone(p.ID)
		}
	}
}

// getOrCreate returns the move of a partition, which may be new. mu must be held.
func (a *moveProgress) getOrCreate(id ring.PartitionID, from ring.Replica) *incomingMove {
	if a.byPartition == nil {
		a.byPartition = make(map[ring.PartitionID]*incomingMove)
	}
	if a.byPartition[id] == nil {
		a.byPartition[id] = &incomingMove{startedAt: time.Now(), phase: kringv1.TransferProgress_PHASE_WAITING}
		a.moveCount.Add(1)
	}
	a.byPartition[id].from = from
	return a.byPartition[id]
}

// removeIfDone forgets a move that is not in the partition map, and receives no snapshot. mu must be held.
func (a *moveProgress) removeIfDone(id ring.PartitionID) {
	if x := a.byPartition[id]; !x.inPartitionMap && x.phase != kringv1.TransferProgress_PHASE_SNAPSHOT {
		delete(a.byPartition, id)
		a.moveCount.Add(-1)
	}
}

// update changes the progress of a partition, if this node joins it.
func (a *moveProgress) update(id ring.PartitionID, change func(*incomingMove)) {
	if a.moveCount.Load() == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if known := a.byPartition[id]; known != nil {
		change(known)
	}
}

// recordSnapshotStart records that a snapshot of about this many bytes has started.
func (a *moveProgress) recordSnapshotStart(id ring.PartitionID, from ring.Replica, bytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	x := a.getOrCreate(id, from)
	x.phase, x.snapshotBytes, x.logBytes, x.totalSnapshotBytes = kringv1.TransferProgress_PHASE_SNAPSHOT, 0, 0, bytes
}

func (a *moveProgress) recordSnapshotBytes(id ring.PartitionID, bytes int) {
	a.update(id, func(x *incomingMove) { x.snapshotBytes += uint64(bytes) })
}

// recordSnapshotEnd records that a snapshot is complete, or has failed. After a failure, the partition waits for another one.
func (a *moveProgress) recordSnapshotEnd(id ring.PartitionID, whole bool) {
	a.update(id, func(x *incomingMove) {
		x.phase = kringv1.TransferProgress_PHASE_WAITING
		if whole {
			x.phase, x.totalSnapshotBytes = kringv1.TransferProgress_PHASE_LOG, x.snapshotBytes
		}
		a.removeIfDone(id)
	})
}

// recordLogBytes records the entries in a frame from a primary. It calls each for the partitions that this node joins.
func (a *moveProgress) recordLogBytes(f *replica.Frame, each func(id ring.PartitionID, bytes int)) {
	if a.moveCount.Load() == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range f.Appends {
		x := a.byPartition[f.Appends[i].Partition]
		if x == nil || len(f.Appends[i].Entries) == 0 {
			continue
		}
		bytes := 0
		for _, e := range f.Appends[i].Entries {
			bytes += len(e.Bytes)
		}
		if x.phase != kringv1.TransferProgress_PHASE_SNAPSHOT {
			x.logBytes += uint64(bytes)
		}
		if x.phase == kringv1.TransferProgress_PHASE_WAITING {
			x.phase = kringv1.TransferProgress_PHASE_LOG
		}
		each(f.Appends[i].Partition, bytes)
	}
}

// report returns the progress of at most maxReportedMoves copies. Snapshots come first and waiting copies last, each
// group sorted by partition.
func (a *moveProgress) report() []*kringv1.TransferProgress {
	if a.moveCount.Load() == 0 {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	all := make([]*kringv1.TransferProgress, 0, len(a.byPartition))
	for id, x := range a.byPartition {
		t := &kringv1.TransferProgress{
			Partition: uint32(id), From: ringpb.FromReplica(x.from), StartedUnixMillis: x.startedAt.UnixMilli(), Phase: x.phase,
			BytesDone: x.snapshotBytes + x.logBytes,
		}
		if x.totalSnapshotBytes > 0 { // an estimate, which may be too low
			t.BytesTotal = max(x.totalSnapshotBytes, x.snapshotBytes) + x.logBytes
		}
		all = append(all, t)
	}
	slices.SortFunc(all, func(x, y *kringv1.TransferProgress) int {
		return cmp.Or(cmp.Compare(phaseRank(x.Phase), phaseRank(y.Phase)), cmp.Compare(x.Partition, y.Partition))
	})
	return all[:min(len(all), maxReportedMoves)]
}

func phaseRank(p kringv1.TransferProgress_Phase) int {
	switch p {
	case kringv1.TransferProgress_PHASE_SNAPSHOT:
		return 0
	case kringv1.TransferProgress_PHASE_LOG:
		return 1
	default:
		return 2
	}
}
