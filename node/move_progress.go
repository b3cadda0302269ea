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

const maxMovesTold = 256 // in one heartbeat; running moves come first

// moveProgress tracks the progress of the copies that this node receives, one for each partition that it joins. Heartbeats
// report it.
type moveProgress struct {
	joins atomic.Int64 // len(of), readable without the lock

	mu sync.Mutex
	of map[ring.PartitionID]*incomingMove
}

// incomingMove is the move of one copy to this node.
type incomingMove struct {
	mapped   bool // the partition map shows it. The primary may have started its snapshot before that
	from     ring.Replica
	started  time.Time
	phase    kringv1.TransferProgress_Phase
	snapshot uint64 // bytes received
	log      uint64 // of entries since the last snapshot
	total    uint64 // of the snapshot, estimated; 0: not known
}

// moved updates the copies from decided configurations.
func (a *moveProgress) moved(self ring.Replica, partitions []ring.Partition) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range partitions {
		p := &partitions[i]
		switch known := a.of[p.ID]; {
		case p.IsJoining(self):
			a.open(p.ID, p.Primary).mapped = true
		case known != nil:
			known.mapped = false
			a.closeIfOver(p.ID)
		}
	}
}

// open returns the move of a partition, which may be new. mu must be held.
func (a *moveProgress) open(id ring.PartitionID, from ring.Replica) *incomingMove {
	if a.of == nil {
		a.of = make(map[ring.PartitionID]*incomingMove)
	}
	if a.of[id] == nil {
		a.of[id] = &incomingMove{started: time.Now(), phase: kringv1.TransferProgress_PHASE_WAITING}
		a.joins.Add(1)
	}
	a.of[id].from = from
	return a.of[id]
}

// closeIfOver forgets a move that is not in the partition map, and receives no snapshot. mu must be held.
func (a *moveProgress) closeIfOver(id ring.PartitionID) {
	if x := a.of[id]; !x.mapped && x.phase != kringv1.TransferProgress_PHASE_SNAPSHOT {
		delete(a.of, id)
		a.joins.Add(-1)
	}
}

// note changes the progress of a partition, if this node joins it.
func (a *moveProgress) note(id ring.PartitionID, change func(*incomingMove)) {
	if a.joins.Load() == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if known := a.of[id]; known != nil {
		change(known)
	}
}

// begins records that a snapshot of about this many bytes has started.
func (a *moveProgress) begins(id ring.PartitionID, from ring.Replica, bytes uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	x := a.open(id, from)
	x.phase, x.snapshot, x.log, x.total = kringv1.TransferProgress_PHASE_SNAPSHOT, 0, 0, bytes
}

// takes records that a part of a snapshot has arrived.
func (a *moveProgress) takes(id ring.PartitionID, bytes int) {
	a.note(id, func(x *incomingMove) { x.snapshot += uint64(bytes) })
}

// ends records that a snapshot is complete, or has failed. After a failure, the partition waits for another one.
func (a *moveProgress) ends(id ring.PartitionID, whole bool) {
	a.note(id, func(x *incomingMove) {
		x.phase = kringv1.TransferProgress_PHASE_WAITING
		if whole {
			x.phase, x.total = kringv1.TransferProgress_PHASE_LOG, x.snapshot
		}
		a.closeIfOver(id)
	})
}

// logged records the entries in a frame from a primary. It calls each for the partitions that this node joins.
func (a *moveProgress) logged(f *replica.Frame, each func(id ring.PartitionID, bytes int)) {
	if a.joins.Load() == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range f.Appends {
		x := a.of[f.Appends[i].Partition]
		if x == nil || len(f.Appends[i].Entries) == 0 {
			continue
		}
		bytes := 0
		for _, e := range f.Appends[i].Entries {
			bytes += len(e.Bytes)
		}
		if x.phase != kringv1.TransferProgress_PHASE_SNAPSHOT {
			x.log += uint64(bytes)
		}
		if x.phase == kringv1.TransferProgress_PHASE_WAITING {
			x.phase = kringv1.TransferProgress_PHASE_LOG
		}
		each(f.Appends[i].Partition, bytes)
	}
}

// tell returns the progress of at most maxMovesTold copies. Snapshots come first and waiting copies last, each
// group sorted by partition.
func (a *moveProgress) tell() []*kringv1.TransferProgress {
	if a.joins.Load() == 0 {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	all := make([]*kringv1.TransferProgress, 0, len(a.of))
	for id, x := range a.of {
		t := &kringv1.TransferProgress{
			Partition: uint32(id), From: ringpb.FromReplica(x.from), StartedUnixMillis: x.started.UnixMilli(), Phase: x.phase,
			BytesDone: x.snapshot + x.log,
		}
		if x.total > 0 { // an estimate, which may be too low
			t.BytesTotal = max(x.total, x.snapshot) + x.log
		}
		all = append(all, t)
	}
	slices.SortFunc(all, func(x, y *kringv1.TransferProgress) int {
		return cmp.Or(cmp.Compare(phaseRank(x.Phase), phaseRank(y.Phase)), cmp.Compare(x.Partition, y.Partition))
	})
	return all[:min(len(all), maxMovesTold)]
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
