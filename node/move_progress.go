package node

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/node/internal/replica"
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
func (m *moveProgress) applyConfigurations(self ring.Replica, partitions []ring.Partition) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range partitions {
		p := &partitions[i]
		switch known := m.byPartition[p.ID]; {
		case p.IsJoining(self):
			m.getOrCreate(p.ID, p.Primary).inPartitionMap = true
		case known != nil:
			known.inPartitionMap = false
			m.removeIfDone(p.ID)
		}
	}
}

// getOrCreate returns the move of a partition, which may be new. mu must be held.
func (m *moveProgress) getOrCreate(id ring.PartitionID, from ring.Replica) *incomingMove {
	if m.byPartition == nil {
		m.byPartition = make(map[ring.PartitionID]*incomingMove)
	}
	if m.byPartition[id] == nil {
		m.byPartition[id] = &incomingMove{startedAt: time.Now(), phase: kringv1.TransferProgress_PHASE_WAITING}
		m.moveCount.Add(1)
	}
	m.byPartition[id].from = from
	return m.byPartition[id]
}

// removeIfDone forgets a move that is not in the partition map, and receives no snapshot. mu must be held.
func (m *moveProgress) removeIfDone(id ring.PartitionID) {
	if x := m.byPartition[id]; !x.inPartitionMap && x.phase != kringv1.TransferProgress_PHASE_SNAPSHOT {
		delete(m.byPartition, id)
		m.moveCount.Add(-1)
	}
}

// update changes the progress of a partition, if this node joins it.
func (m *moveProgress) update(id ring.PartitionID, change func(*incomingMove)) {
	if m.moveCount.Load() == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.byPartition[id]; known != nil {
		change(known)
	}
}

// recordSnapshotStart records that a snapshot of about this many bytes has started.
func (m *moveProgress) recordSnapshotStart(id ring.PartitionID, from ring.Replica, bytes uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x := m.getOrCreate(id, from)
	x.phase, x.snapshotBytes, x.logBytes, x.totalSnapshotBytes = kringv1.TransferProgress_PHASE_SNAPSHOT, 0, 0, bytes
}

func (m *moveProgress) recordSnapshotBytes(id ring.PartitionID, bytes int) {
	m.update(id, func(x *incomingMove) { x.snapshotBytes += uint64(bytes) })
}

// recordSnapshotEnd records that a snapshot is complete, or has failed. After a failure, the partition waits for another one.
func (m *moveProgress) recordSnapshotEnd(id ring.PartitionID, whole bool) {
	m.update(id, func(x *incomingMove) {
		x.phase = kringv1.TransferProgress_PHASE_WAITING
		if whole {
			x.phase, x.totalSnapshotBytes = kringv1.TransferProgress_PHASE_LOG, x.snapshotBytes
		}
		m.removeIfDone(id)
	})
}

// recordLogBytes records the entries in a frame from a primary. It calls each for the partitions that this node joins.
func (m *moveProgress) recordLogBytes(f *replica.Frame, each func(id ring.PartitionID, bytes int)) {
	if m.moveCount.Load() == 0 {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range f.Appends {
		x := m.byPartition[f.Appends[i].Partition]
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
func (m *moveProgress) report() []*kringv1.TransferProgress {
	if m.moveCount.Load() == 0 {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	all := make([]*kringv1.TransferProgress, 0, len(m.byPartition))
	for id, x := range m.byPartition {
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
