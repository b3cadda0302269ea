package store

import (
	"errors"
	"fmt"

	"github.com/kringdb/kring/node/store/internal/wal"
)

// The store needs an applied entry only until the next flush. So it repairs a damaged segment alone: it ends the segment,
// flushes, and drops the log up to there. Joiners then fetch a snapshot, and watches start again. Values in the segment
// have checksums of their own (repair_values.go).

// handleAppliedReadError is handleReadError for a read of applied entries. If they are damaged, it reports them as
// trimmed.
func (d *diskStore) handleAppliedReadError(err error) error {
	var failed *wal.ReadError
	if !errors.As(err, &failed) || d.salvaging || !Damaged(Confirm(d.options.FS, err)) {
		return d.handleReadError(err)
	}
	d.log.MarkDamaged(failed.Segment)
	return fmt.Errorf("%w: %s", ErrTrimmed, newLocalDamageError(err).Error())
}

func (r *repairer) repairLog() error {
	d := r.store
	if d.log.LastDamagedSegment() == 0 {
		return nil
	}
	if err := d.log.RotatePastDamage(); err != nil {
		return err
	}
	// Entries can wait for minutes, such as those of a copy that has moved away. If one of them is damaged, the segment stays.
	d.flusher.flushMu.Lock()
	unmoved := d.relocateUnapplied(true)
	d.flusher.flushMu.Unlock()
	if err := d.stopOnError(d.flush(true)); err != nil {
		return err
	}
	if number := d.log.LastDamagedSegment(); number != 0 {
		return errors.Join(
			fmt.Errorf("log segment %s is damaged, and is kept for entries that are not applied yet", wal.SegmentName(number)), unmoved)
	}
	d.damage.repairedCount.Add(1)
	return nil
}
