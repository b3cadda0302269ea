package store

import (
	"fmt"
	"slices"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// replayer replays the log when a store is opened.
type replayer struct {
	partitions *partitions
	// orphans are entries that were found without the ones before them. Those were repeated later in the log
	// (relocate.go), so the orphans must be, too. The value is the highest sequence number in a partition, unless a
	// truncation has lowered it.
	orphans  map[ring.PartitionID]uint64
	flushed  []partition // as in the M records, by id
	jumped   []jumped
	requests replayed.Notes
}

// replay reads the M and L records, and replays the log from there on.
func (d *disk) replay() error {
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
	if err := d.log.Replay(meta.first, meta.synced, r.replay); err != nil {
		return err
	}
	d.requests = r.requests
	inLog := d.log.Segments()
	d.unindexed = inLog[:slices.Index(inLog, meta.first)]
	if err := d.files.sealFound(inLog); err != nil {
		return err
	}
	if err := d.reapply(r.jumped); err != nil {
		return err
	}
	if err := d.recoverPartitions(&r); err != nil {
		return err
	}
	if err := d.sweepGenerations(); err != nil {
		return err
	}
	d.space.ask()
	if err := d.dropPast(); err != nil { // on a full disk, the next segment needs the space
		return err
	}
	if err := d.log.OpenSegment(); err != nil {
		return err
	}
	d.foundLogEnd = d.logEnd()
	return nil
}

// recoverPartitions restores applied after the replay, and lists the partitions for Recovered.
func (d *disk) recoverPartitions(r *replayer) error {
	flushed := r.flushed
	for i, p := range d.partitions {
		if p == nil {
			continue
		}
		id := ring.PartitionID(i)
		if i < len(flushed) && flushed[i].generation == p.generation {
			p.applied = max(p.applied, flushed[i].applied)
		}
		if known := max(p.applied, r.orphans[id]); known > p.run.last() {
			return diskio.CorruptAt(d.logDir(), 0, fmt.Sprintf("partition %d had entries to %d and the log ends at %d",
				id, known, p.run.last()))
		}
		p.next = 0 // an install without a flip must begin again
		if err := d.loadTime(p); err != nil {
			return err
		}
		d.publishGeneration(id, p)
		if i >= len(flushed) || flushed[i].promised != p.promised || flushed[i].generation != p.generation ||
			flushed[i].run.trim != p.run.trim {
			d.markDirty(id) // otherwise the change would be lost with its log segment
		}
		d.recovered = append(d.recovered, p.recovered(id))
	}
	return nil
}

// replay replays one record. It skips what the M record already includes. It also skips records of generations that
// were dropped or abandoned, because their RecordOpen may no longer be in the log.
func (rp *replayer) replay(r *entry.Record, at wal.Location) error {
	p := rp.partitions.make(r.Partition)
	switch r.Kind {
	case entry.RecordEntry, wal.RecordMoved:
		if r.Generation != p.generation {
			return nil
		}
		return rp.replayEntry(p, r, at)
	case entry.RecordTruncate:
		if r.Generation != p.generation || r.Seq < p.run.trim { // from before a jump
			return nil
		}
		if rp.orphans[r.Partition] > r.Seq {
			rp.orphans[r.Partition] = r.Seq
		}
	case entry.RecordPromise:
		if r.Epoch < p.promised {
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
		p.next, p.used = r.Generation, max(p.used, r.Generation)
		delete(rp.orphans, r.Partition)
	case entry.RecordJump:
		if r.Generation != p.generation {
			return nil
		}
		// The M record includes this jump. Everything before it in the log is applied or was truncated.
		if r.Seq <= p.run.trim {
			p.run.truncate(p.run.trim)
			p.run.jumpedTo = r.Seq
			delete(rp.orphans, r.Partition)
			return nil
		}
		return rp.replayJump(p, r)
	case entry.RecordDrop:
		if p.next != r.Generation {
			return nil
		}
	}
	return p.record(r, at)
}

// replayEntry replays an entry of the current generation. It uses a repeated entry only if the original is gone. So the
// addresses of a partition's entries rise with their sequence numbers, even after a power failure during the
// repetition.
func (rp *replayer) replayEntry(p *partition, r *entry.Record, at wal.Location) error {
	switch {
	case r.Seq <= p.run.trim:
		return nil
	case r.Epoch < p.run.trimEpoch:
		// The entry was truncated before a jump to a lower sequence number.
		return nil
	case r.Seq > p.run.last()+1:
		rp.orphans[r.Partition] = max(rp.orphans[r.Partition], r.Seq)
		return nil
	case r.Kind == wal.RecordMoved && p.run.holds(r.Seq):
		if epoch := p.run.epochOf(r.Seq); epoch != r.Epoch {
			return fmt.Errorf("entry %d of epoch %v repeated as of epoch %v", r.Seq, epoch, r.Epoch)
		}
		return nil
	}
	if request, err := replayed.Decode(r.Payload); err == nil { // otherwise, a read of the entry reports the error
		rp.requests.Add(at.Address(), request)
	}
	return p.run.append(r.Seq, r.Epoch, at)
}

// Replayed implements replayed.Store until Start is called.
func (d *disk) Replayed(id ring.PartitionID, seq uint64) (replayed.Request, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := d.partitions.get(id)
	if p == nil || !p.run.holds(seq) {
		return replayed.Request{}, false
	}
	return d.requests.Find(p.run.at(seq).Address())
}

// loadTime reads the highest applied hybrid time from the last applied entry, if the M record of p does not contain
// it.
func (d *disk) loadTime(p *partition) error {
	if p.hybrid != 0 || !p.run.holds(p.applied) {
		return nil
	}
	encoded, err := d.log.Load(d.log.Pin([]wal.Location{*p.run.at(p.applied)}))
	if err != nil {
		return err
	}
	var e entry.Entry
	if err := entry.Decode(encoded[0], &e); err != nil {
		return fmt.Errorf("%w: entry %d in the log: %w; %s", ErrCorrupt, p.applied, err, diskio.Advice)
	}
	p.hybrid = e.HybridTime
	return nil
}

// newReplayer sets each partition back to its trim for the replay. Afterwards, the caller restores applied from flushed.
func (d *disk) newReplayer() replayer {
	flushed := make([]partition, len(d.partitions))
	for id, p := range d.partitions {
		if p != nil {
			flushed[id] = *p
			p.applied = p.run.trim
		}
	}
	return replayer{partitions: &d.partitions, orphans: make(map[ring.PartitionID]uint64), flushed: flushed}
}
