package store

// A flush drops the segments that are old enough at that moment. Others become old while nothing is written, and they may
// hold a gigabyte of deleted values. So while the log has sealed segments, the flusher checks them when they are due.

// dropOldSegments drops the old segments. If the store has changed, its next flush makes more of them history.
// Otherwise dropOldSegments does.
func (d *diskStore) dropOldSegments() error {
	d.mu.Lock()
	idle := len(d.dirtyPartitions) == 0 && d.log.FirstRetained(d.minNeededAddress(), d.retention()) != d.log.FirstRecent()
	d.mu.Unlock()
	if idle {
		return d.flush(true)
	}
	d.flusher.flushMu.Lock()
	defer d.flusher.flushMu.Unlock()
	if err := d.log.Err(); err != nil {
		return err
	}
	return d.trimHistory()
}
