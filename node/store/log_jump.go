package store

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// A jump ends a partition's log and continues it at a much higher sequence number, over the same data. It follows when
// an operator drops copies that may have held more entries (ring.Override). A jump discards no entry. But the index of
// the log allows no gap between entries. So everything before the jump must be applied first, and the jump trims it.

// applyJump applies the jump record r to p. checkJump checks what is applied, because a replay does not know that yet.
func (p *partition) applyJump(r *entry.Record) error {
	from, err := entry.DecodeJump(r.Payload)
	switch {
	case err != nil:
		return err
	case p.generationOf(r) != p.generation:
		return fmt.Errorf("jump of generation %d at generation %d", r.Generation, p.generation)
	case from != p.log.lastSeq():
		return fmt.Errorf("jump from %d with a log to %d", from, p.log.lastSeq())
	case r.Seq <= from:
		return fmt.Errorf("jump from %d back to %d", from, r.Seq)
	case r.Epoch < p.log.epochOf(from):
		return fmt.Errorf("jump in epoch %v after epoch %v", r.Epoch, p.log.epochOf(from))
	}
	p.log.reset(r.Seq, r.Epoch)
	p.log.lastJumpSeq, p.appliedSeq = r.Seq, r.Seq
	return nil
}

// checkJump returns an error unless everything in the log is applied.
func (p *partition) checkJump() error {
	if p.appliedSeq != p.log.lastSeq() {
		return fmt.Errorf("jump with %d of %d entries applied", p.appliedSeq, p.log.lastSeq())
	}
	return nil
}

// entriesBeforeJump holds entries that were applied before a jump and may not have been flushed.
type entriesBeforeJump struct {
	partition  ring.PartitionID
	generation uint32
	locations  []wal.Location
}

// replayJump replays a jump. If the last flush was before the jump, the data may lack entries that are no longer in the
// index after it. replayJump keeps their locations for reapplyBeforeJumps.
func (rp *replayer) replayJump(p *partition, r *entry.Record) error {
	applied := p.log.trimSeq
	if id := int(r.Partition); id < len(rp.flushedPartitions) && rp.flushedPartitions[id].generation == p.generation {
		applied = max(applied, rp.flushedPartitions[id].appliedSeq)
	}
	last := p.log.lastSeq()
	if rp.maxOrphanSeq[r.Partition] > last || applied > last {
		return fmt.Errorf("jump from %d, but there were entries to %d", last, max(applied, rp.maxOrphanSeq[r.Partition]))
	}
	locations := append([]wal.Location(nil), p.log.locations[applied-p.log.trimSeq:]...)
	if err := p.applyJump(r); err != nil {
		return err
	}
	if len(locations) > 0 {
		rp.beforeJumps = append(rp.beforeJumps, entriesBeforeJump{r.Partition, p.generation, locations})
	}
	return nil
}

// reapplyBeforeJumps applies the entries before each jump that the data lacks. The log keeps these entries until the next flush.
func (d *diskStore) reapplyBeforeJumps(list []entriesBeforeJump) error {
	for _, j := range list {
		p := d.partitions.get(j.partition)
		if p.generation != j.generation {
			continue // a later snapshot has replaced this data
		}
		encoded, err := d.log.Load(d.log.Pin(j.locations))
		if err != nil {
			return err
		}
		if err := d.reapplyEntries(p, j.partition, encoded); err != nil {
			return err
		}
	}
	return nil
}

func (d *diskStore) reapplyEntries(p *partition, id ring.PartitionID, encoded [][]byte) error {
	b := d.db.NewBatch()
	scratch := new([]byte)
	d.staged.mu.Lock()
	defer d.staged.mu.Unlock()
	for _, bytes := range encoded {
		var e entry.Entry
		if err := entry.Decode(bytes, &e); err != nil {
			return firstError(fmt.Errorf("%w: entry of partition %d before a jump: %w; %s", ErrCorrupt, id, err, diskio.CorruptionAdvice), b.Close())
		}
		if e.Idempotency != nil {
			if err := addAnswer(b, id, p.generation, &e, 0, scratch); err != nil {
				return firstError(diskio.WrapPebbleError(err), b.Close())
			}
		}
		d.staged.put(id, p.generation, &e, entryOrigin{})
		p.hybridTime = max(p.hybridTime, e.HybridTime)
	}
	return firstError(diskio.WrapPebbleError(b.Commit(pebble.NoSync)), b.Close())
}
