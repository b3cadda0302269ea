package store

import "github.com/kringdb/kring/internal/knob"

// After a crash, the node applies everything since the last flush again. Without a flush after that, the next crash would
// repeat the same work and add to it.

// longReplay is the number of entries from which a replay ends with a flush. Fewer take milliseconds.
const longReplay = 10_000

// noteReplay counts the entries that the log holds beyond the data. It runs before the store's goroutines start.
func (d *disk) noteReplay() {
	waiting := int64(0)
	for _, p := range d.partitions {
		if p != nil && p.applied < p.run.last() {
			waiting += int64(p.run.last() - p.applied)
		}
	}
	if knob.Reached("store.long-replay", int(waiting), longReplay) {
		d.replayLeft = waiting - waiting/64 // the last entries may never be committed
	}
}

// replayEnds counts applied entries, and reports whether they complete a long replay. mu must be held.
func (d *disk) replayEnds(applied int) bool {
	if d.replayLeft == 0 {
		return false
	}
	d.replayLeft = max(d.replayLeft-int64(applied), 0)
	return d.replayLeft == 0
}
