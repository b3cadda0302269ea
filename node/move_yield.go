package node

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/ring"
)

// A node reads and stores snapshots for as long as it has chunks. If it has one processor, or the machine is busy, each step of a
// request then waits for a time slice behind every running snapshot. So while clients send requests, a move works on small
// chunks, and pauses after each. A re-replication does not pause.
const (
	yieldChunkBytes = chunkBytes / 4 // about half a millisecond of work
	yieldPerWork    = 3              // so all moves together keep a processor busy for a quarter of the time
	// longestYield keeps a slow disk from slowing a move much further.
	longestYield = 20 * time.Millisecond
)

// yields reports whether the snapshot of a partition makes way for requests. mu must be held.
func (p *pacer) yields(id ring.PartitionID) bool {
	return p.told.GetFetchesApartMicros() > 0 && !p.rereplication[id]
}

// chunkBytes returns the size of the next chunk of a partition's snapshot.
func (p *pacer) chunkBytes(id ring.PartitionID) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.yields(id) {
		return yieldChunkBytes
	}
	return chunkBytes
}

// yield pauses after the work on one chunk. The pauses of all snapshots add up. It returns early if ctx ends.
func (p *pacer) yield(ctx context.Context, id ring.PartitionID, worked time.Duration) {
	var pause time.Duration
	p.mu.Lock()
	if p.yields(id) {
		pause = max(time.Until(p.yieldsUntil), 0) + min(yieldPerWork*worked, longestYield)
		p.yieldsUntil = time.Now().Add(pause)
	}
	p.mu.Unlock()
	if pause > 0 {
		backoff.Pause(ctx, pause)
	}
}
