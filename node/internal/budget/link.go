package budget

import (
	"cmp"
	"time"

	"github.com/kringdb/kring/ring"
)

// Link applies a Budget to the entries that one link sends to a joiner. It implements replica.Pace. Entries end a move, so they wait
// only for bytes, and not for time.
type Link struct {
	Budget *Budget

	Hold    time.Duration   // until the first held entries may be sent; 0: none are held
	Changed <-chan struct{} // closed if that may be possible earlier
}

// Reset forgets the held entries, before the next frame is collected.
func (l *Link) Reset() { l.Hold, l.Changed = 0, nil }

// MaySend reports whether the partition's bucket has bytes left.
func (l *Link) MaySend(id ring.PartitionID) bool {
	wait, changed := l.Budget.Try(id, 0)
	if wait > 0 {
		l.Hold, l.Changed = min(wait, cmp.Or(l.Hold, wait)), cmp.Or(l.Changed, changed)
	}
	return wait == 0
}

// Sent takes bytes from that bucket.
func (l *Link) Sent(id ring.PartitionID, bytes int) { l.Budget.Charge(id, bytes) }
