package store

// A flush drops the segments that are old enough at that moment. Others become old while nothing is written, and they may
// hold a gigabyte of deleted values. So while the log has sealed segments, the flusher looks at them when they are due.

// tidy drops the old segments. If the store has changed, its next flush makes more of them the past. Otherwise tidy does.
func (d *disk) tidy() error {
	d.mu.Lock()
	idle := len(d.dirty) == 0 && d.log.FirstKept(d.neededFrom(), d.retention()) != d.log.FirstRecent()
	d.mu.Unlock()
	if idle {
		return d.flush(true)
	}
	d.flusher.flushing.Lock()
	defer d.flusher.flushing.Unlock()
	if err := d.log.Err(); err != nil {
		return err
	}
	return d.dropPast()
}
