package transit

import (
	"time"

	"github.com/kringdb/kring/node/replica"
)

// bulkFor bridges the gaps between the large values of one pair of nodes, while those of others fill their links.
const bulkFor = 5 * time.Second

// Bulk remembers whether two nodes have lately exchanged enough data to fill a link. The caller serializes the calls.
type Bulk struct{ until replica.Time }

// Note takes a frame of either direction. inPieces says that a larger one travels beside it.
func (b *Bulk) Note(now replica.Time, f *replica.Frame, inPieces bool) {
	bytes := 0
	for i := range f.Appends {
		bytes += entryBytes(&f.Appends[i])
	}
	if inPieces || bytes >= step {
		b.until = now + replica.Time(bulkFor)
	}
}

// OneWay returns replica.Transit.OneWay, from the times of the peer's last receipt and its last frame.
func (b *Bulk) OneWay(confirmed, heard replica.Time) replica.Time {
	if last := max(confirmed, heard); last < b.until {
		return last
	}
	return 0
}
