package budget

import (
	"cmp"
	"time"

	"github.com/kringdb/kring/ring"
)

// LinkLimiter applies a Budget to the entries that one link sends to a joiner. It implements replica.Pace. Entries end a move, so they wait
// only for bytes, and not for time.
type LinkLimiter struct {
	Budget *Budget

	Delay         time.Duration   // time until the first held entries may be sent; 0: none are held
	LimitsChanged <-chan struct{} // closed if that may be possible earlier
}

// Reset forgets the held entries, before the next frame is collected.
func (l *LinkLimiter) Reset() { l.Delay, l.LimitsChanged = 0, nil }

// MaySend reports whether the partition's bucket has bytes left.
func (l *LinkLimiter) MaySend(id ring.PartitionID) bool {
	wait, changed := l.Budget.TryAcquire(id, 0)
	if wait > 0 {
		l.Delay, l.LimitsChanged = min(wait, cmp.Or(l.Delay, wait)), cmp.Or(l.LimitsChanged, changed)
	}
	return wait == 0
}

// Sent takes bytes from that bucket.
func (l *LinkLimiter) Sent(id ring.PartitionID, bytes int) { l.Budget.Charge(id, bytes) }
