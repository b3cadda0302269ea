package store

import "github.com/kringdb/kring/internal/knob"

// After a crash, the node applies everything since the last flush again. Without a flush after that, the next crash would
// repeat the same work and add to it.

// longReplayEntries is the number of entries from which a replay ends with a flush. Fewer take milliseconds.
const longReplayEntries = 10_000

// scheduleFlushAfterReplay counts the entries that the log holds beyond the data. It runs before the store's goroutines start.
func (d *diskStore) scheduleFlushAfterReplay() {
	waiting := int64(0)
	for _, p := range d.partitions {
		if p != nil && p.appliedSeq < p.log.lastSeq() {
			waiting += int64(p.log.lastSeq() - p.appliedSeq)
		}
	}
	if knob.Reached("store.long-replay", int(waiting), longReplayEntries) {
		d.replayEntriesLeft = waiting - waiting/64 // the last entries may never be committed
	}
}

// advanceReplay counts applied entries, and reports whether they complete a long replay. mu must be held.
func (d *diskStore) advanceReplay(applied int) bool {
	if d.replayEntriesLeft == 0 {
		return false
	}
	d.replayEntriesLeft = max(d.replayEntriesLeft-int64(applied), 0)
	return d.replayEntriesLeft == 0
}
