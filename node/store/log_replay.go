package store

import (
	"fmt"
	"slices"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// replayer replays the log when a store is opened.
type replayer struct {
	partitions *partitions
	// maxOrphanSeq tracks entries that were found without the ones before them. Those were repeated later in the log
	// (log_relocate.go), so the orphans must be, too. The value is the highest sequence number in a partition, unless a
	// truncation has lowered it.
	maxOrphanSeq      map[ring.PartitionID]uint64
	flushedPartitions []partition // the state in the M records, by id
	beforeJumps       []entriesBeforeJump
	requests          replayed.RequestIndex
}

// replay reads the M and L records, and replays the log from there on.
func (d *diskStore) replay() error {
	meta, err := readLogMeta(d.db)
	if err != nil {
		return err
	}
	if d.partitions, err = readMeta(d.db); err != nil {
		return err
	}
	if err := d.loadValueFiles(); err != nil {
		return err
	}
	r := d.newReplayer()
	if err := d.log.Replay(meta.firstSegment, meta.synced, r.replay); err != nil {
		return err
	}
	d.replayedRequests = r.requests
	inLog := d.log.Segments()
	d.unindexedSegments = inLog[:slices.Index(inLog, meta.firstSegment)]
	if err := d.valueFiles.reconcileWithDisk(inLog); err != nil {
		return err
	}
	if err := d.reapplyBeforeJumps(r.beforeJumps); err != nil {
		return err
	}
	if err := d.recoverPartitions(&r); err != nil {
		return err
	}
	if err := d.deleteStaleGenerations(); err != nil {
		return err
	}
	d.space.refresh()
	if err := d.trimHistory(); err != nil { // on a full disk, the next segment needs the space
		return err
	}
	if err := d.log.OpenSegment(); err != nil {
		return err
	}
	d.logEndAtOpen = d.logEnd()
	return nil
}

// recoverPartitions restores appliedSeq after the replay, and lists the partitions for Recovered.
func (d *diskStore) recoverPartitions(r *replayer) error {
	flushed := r.flushedPartitions
	for i, p := range d.partitions {
		if p == nil {
			continue
		}
		id := ring.PartitionID(i)
		if i < len(flushed) && flushed[i].generation == p.generation {
			p.appliedSeq = max(p.appliedSeq, flushed[i].appliedSeq)
		}
		if known := max(p.appliedSeq, r.maxOrphanSeq[id]); known > p.log.lastSeq() {
			return diskio.CorruptAt(d.logDir(), 0, fmt.Sprintf("partition %d had entries to %d and the log ends at %d",
				id, known, p.log.lastSeq()))
		}
		p.openGeneration = 0 // an install without a flip must begin again
		if err := d.loadHybridTime(p); err != nil {
			return err
		}
		d.publishGeneration(id, p)
		if i >= len(flushed) || flushed[i].promisedEpoch != p.promisedEpoch || flushed[i].generation != p.generation ||
			flushed[i].log.trimSeq != p.log.trimSeq {
			d.markDirty(id) // otherwise the change would be lost with its log segment
		}
		d.recovered = append(d.recovered, p.recoveredState(id))
	}
	return nil
}

// replay replays one record. It skips what the M record already includes. It also skips records of generations that
// were dropped or abandoned, because their RecordOpen may no longer be in the log.
func (rp *replayer) replay(r *entry.Record, at wal.Location) error {
	p := rp.partitions.getOrCreate(r.Partition)
	switch r.Kind {
	case entry.RecordEntry, wal.RecordRelocated:
		if r.Generation != p.generation {
			return nil
		}
		return rp.replayEntry(p, r, at)
	case entry.RecordTruncate:
		if r.Generation != p.generation || r.Seq < p.log.trimSeq { // the record is from before a jump
			return nil
		}
		if rp.maxOrphanSeq[r.Partition] > r.Seq {
			rp.maxOrphanSeq[r.Partition] = r.Seq
		}
	case entry.RecordPromise:
		if r.Epoch < p.promisedEpoch {
			return nil
		}
	case entry.RecordOpen:
		if r.Generation <= p.generation {
			return nil
		}
	case entry.RecordFlip:
		if r.Generation <= p.generation {
			return nil
		}
		// The RecordOpen may no longer be in the log. The flip itself proves that the generation is complete.
		p.openGeneration, p.maxGeneration = r.Generation, max(p.maxGeneration, r.Generation)
		delete(rp.maxOrphanSeq, r.Partition)
	case entry.RecordJump:
		if r.Generation != p.generation {
			return nil
		}
		// The M record includes this jump. Everything before it in the log is applied or was truncated.
		if r.Seq <= p.log.trimSeq {
			p.log.truncate(p.log.trimSeq)
			p.log.lastJumpSeq = r.Seq
			delete(rp.maxOrphanSeq, r.Partition)
			return nil
		}
		return rp.replayJump(p, r)
	case entry.RecordDrop:
		if p.openGeneration != r.Generation {
			return nil
		}
	}
	return p.applyRecord(r, at)
}

// replayEntry replays an entry of the current generation. It uses a repeated entry only if the original is gone. So the
// addresses of a partition's entries rise with their sequence numbers, even after a power failure during the
// repetition.
func (rp *replayer) replayEntry(p *partition, r *entry.Record, at wal.Location) error {
	switch {
	case r.Seq <= p.log.trimSeq:
		return nil
	case r.Epoch < p.log.trimEpoch:
		// The entry was truncated before a jump to a lower sequence number.
		return nil
	case r.Seq > p.log.lastSeq()+1:
		rp.maxOrphanSeq[r.Partition] = max(rp.maxOrphanSeq[r.Partition], r.Seq)
		return nil
	case r.Kind == wal.RecordRelocated && p.log.contains(r.Seq):
		if epoch := p.log.epochOf(r.Seq); epoch != r.Epoch {
			return fmt.Errorf("entry %d of epoch %v repeated as of epoch %v", r.Seq, epoch, r.Epoch)
		}
		return nil
	}
	if request, err := replayed.Decode(r.Payload); err == nil { // otherwise, a read of the entry reports the error
		rp.requests.Add(at.Address(), request)
	}
	return p.log.append(r.Seq, r.Epoch, at)
}

// Replayed implements replayed.Store until Start is called.
func (d *diskStore) Replayed(id ring.PartitionID, seq uint64) (replayed.Request, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.partitions.get(id)
	if p == nil || !p.log.contains(seq) {
		return replayed.Request{}, false
	}
	return d.replayedRequests.Find(p.log.location(seq).Address())
}

// loadHybridTime reads the highest applied hybrid time from the last applied entry, if the M record of p does not contain
// it.
func (d *diskStore) loadHybridTime(p *partition) error {
	if p.hybridTime != 0 || !p.log.contains(p.appliedSeq) {
		return nil
	}
	encoded, err := d.log.Load(d.log.Pin([]wal.Location{*p.log.location(p.appliedSeq)}))
	if err != nil {
		return err
	}
	var e entry.Entry
	if err := entry.Decode(encoded[0], &e); err != nil {
		return fmt.Errorf("%w: entry %d in the log: %w; %s", ErrCorrupt, p.appliedSeq, err, diskio.CorruptionAdvice)
	}
	p.hybridTime = e.HybridTime
	return nil
}

// newReplayer sets each partition back to its trimSeq for the replay. Afterwards, the caller restores appliedSeq from
// flushedPartitions.
func (d *diskStore) newReplayer() replayer {
	flushed := make([]partition, len(d.partitions))
	for id, p := range d.partitions {
		if p != nil {
			flushed[id] = *p
			p.appliedSeq = p.log.trimSeq
		}
	}
	return replayer{partitions: &d.partitions, maxOrphanSeq: make(map[ring.PartitionID]uint64), flushedPartitions: flushed}
}
