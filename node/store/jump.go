package store

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// A jump ends a partition's log and continues it at a much higher sequence number, over the same data. It follows when
// an operator drops copies that may have held more entries (ring.Override). A jump discards no entry. But the index of
// the log allows no gap between entries. So everything before the jump must be applied first, and the jump trims it.

// jump applies the jump record r to p. mayJump checks what is applied, because a replay does not know that yet.
func (p *partition) jump(r *entry.Record) error {
	from, err := entry.DecodeJump(r.Payload)
	switch {
	case err != nil:
		return err
	case p.generationOf(r) != p.generation:
		return fmt.Errorf("jump of generation %d at generation %d", r.Generation, p.generation)
	case from != p.run.last():
		return fmt.Errorf("jump from %d with a log to %d", from, p.run.last())
	case r.Seq <= from:
		return fmt.Errorf("jump from %d back to %d", from, r.Seq)
	case r.Epoch < p.run.epochOf(from):
		return fmt.Errorf("jump in epoch %v after epoch %v", r.Epoch, p.run.epochOf(from))
	}
	p.run.reset(r.Seq, r.Epoch)
	p.run.jumpedTo, p.applied = r.Seq, r.Seq
	return nil
}

// mayJump returns an error unless everything in the log is applied.
func (p *partition) mayJump() error {
	if p.applied != p.run.last() {
		return fmt.Errorf("jump with %d of %d entries applied", p.applied, p.run.last())
	}
	return nil
}

// jumped holds entries that were applied before a jump and may not have been flushed.
type jumped struct {
	partition  ring.PartitionID
	generation uint32
	locations  []wal.Location
}

// replayJump replays a jump. If the last flush was before the jump, the data may lack entries that are no longer in the
// index after it. replayJump keeps their locations for reapply.
func (rp *replayer) replayJump(p *partition, r *entry.Record) error {
	applied := p.run.trim
	if id := int(r.Partition); id < len(rp.flushed) && rp.flushed[id].generation == p.generation {
		applied = max(applied, rp.flushed[id].applied)
	}
	last := p.run.last()
	if rp.orphans[r.Partition] > last || applied > last {
		return fmt.Errorf("jump from %d, but there were entries to %d", last, max(applied, rp.orphans[r.Partition]))
	}
	locations := append([]wal.Location(nil), p.run.items[applied-p.run.trim:]...)
	if err := p.jump(r); err != nil {
		return err
	}
	if len(locations) > 0 {
		rp.jumped = append(rp.jumped, jumped{r.Partition, p.generation, locations})
	}
	return nil
}

// reapply applies the entries before each jump that the data lacks. The log keeps these entries until the next flush.
func (d *disk) reapply(list []jumped) error {
	for _, j := range list {
		p := d.partitions.get(j.partition)
		if p.generation != j.generation {
			continue // a later snapshot has replaced this data
		}
		encoded, err := d.log.Load(d.log.Pin(j.locations))
		if err != nil {
			return err
		}
		if err := d.reapplyOne(p, j.partition, encoded); err != nil {
			return err
		}
	}
	return nil
}

func (d *disk) reapplyOne(p *partition, id ring.PartitionID, encoded [][]byte) error {
	b := d.db.NewBatch()
	scratch := new([]byte)
	d.staged.mu.Lock()
	defer d.staged.mu.Unlock()
	for _, bytes := range encoded {
		var e entry.Entry
		if err := entry.Decode(bytes, &e); err != nil {
			return firstError(fmt.Errorf("%w: entry of partition %d before a jump: %w; %s", ErrCorrupt, id, err, diskio.Advice), b.Close())
		}
		if e.Idempotency != nil {
			if err := addAnswer(b, id, p.generation, &e, 0, scratch); err != nil {
				return firstError(diskio.DataError(err), b.Close())
			}
		}
		d.staged.put(id, p.generation, &e, origin{})
		p.hybrid = max(p.hybrid, e.HybridTime)
	}
	return firstError(diskio.DataError(b.Commit(pebble.NoSync)), b.Close())
}
