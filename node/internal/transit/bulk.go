package transit

import (
	"time"

	"github.com/kringdb/kring/node/internal/replica"
)

// bulkActiveDuration bridges the gaps between the large values of one pair of nodes, while those of others fill their links.
const bulkActiveDuration = 5 * time.Second

// BulkActivity remembers whether two nodes have lately exchanged enough data to fill a link. The caller serializes the calls.
type BulkActivity struct{ activeUntil replica.Time }

// ObserveFrame takes a frame of either direction. inPieces says that a larger one travels beside it.
func (b *BulkActivity) ObserveFrame(now replica.Time, f *replica.Frame, inPieces bool) {
	bytes := 0
	for i := range f.Appends {
		bytes += entryBytes(&f.Appends[i])
	}
	if inPieces || bytes >= minPieceBytes {
		b.activeUntil = now + replica.Time(bulkActiveDuration)
	}
}

// LastOneWayProgress returns replica.Transit.OneWay, from the times of the peer's last receipt and its last frame.
func (b *BulkActivity) LastOneWayProgress(confirmed, heard replica.Time) replica.Time {
	if last := max(confirmed, heard); last < b.activeUntil {
		return last
	}
	return 0
}
