package transit

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/flow"
)

const (
	// snapshotQueueDelay is about how long a write waits behind snapshots on a full link. It is below targetQueueDelay,
	// so snapshots give way to the entries of the same link.
	snapshotQueueDelay = 10 * time.Millisecond
	// minSnapshotWindowBytes is also the least chunk. Smaller ones would cost noticeable CPU time.
	minSnapshotWindowBytes = 32 << 10
)

// SnapshotWindow limits the bytes in flight on one stream of snapshots to what its link delivers in a moment. One
// goroutine sends, and another one handles the receipts.
type SnapshotWindow struct {
	began     time.Time
	confirmed chan struct{} // capacity 1: a receipt has arrived

	mu          sync.Mutex
	window      flow.Window
	roundTrip   time.Duration // the shortest so far; 0: not known
	unconfirmed []sentBytes   // one for each receipt that is due, the oldest first
	unasked     int           // bytes since the last request for a receipt
}

type sentBytes struct {
	bytes int
	mark  flow.Mark
}

// NewSnapshotWindow returns the window of a new stream. roundTrip is the shortest one of its link, or 0. The stream's
// own round trips include the queue of other streams, so each new one would make that queue longer.
func NewSnapshotWindow(roundTrip time.Duration) *SnapshotWindow {
	return &SnapshotWindow{
		began: time.Now(), confirmed: make(chan struct{}, 1), roundTrip: roundTrip,
		window: flow.Window{MinBytes: minSnapshotWindowBytes},
	}
}

// Await waits until the window has room, and returns the most bytes of the next chunk.
func (w *SnapshotWindow) Await(ctx context.Context) (int, error) {
	for {
		w.mu.Lock()
		room, awaited := w.window.Available(time.Since(w.began)), len(w.unconfirmed)
		w.mu.Unlock()
		if room > 0 || awaited == 0 { // the limit may have fallen below the bytes for which no receipt is due
			return max(room, minSnapshotWindowBytes), nil
		}
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-w.confirmed:
		}
	}
}

// RecordSend counts a chunk, and reports whether it must ask for a receipt.
func (w *SnapshotWindow) RecordSend(bytes int) (ask bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Since(w.began)
	mark := w.window.Send(now, bytes)
	w.unasked += bytes
	if w.unasked < w.window.Limit(now)/3 && w.window.Available(now) > 0 {
		return false
	}
	w.unconfirmed, w.unasked = append(w.unconfirmed, sentBytes{w.unasked, mark}), 0
	return true
}

// HandleReceipt takes the next receipt. delay is the time that the two nodes have added to it, mostly by waiting for a
// processor. That is no queue in the link, and a smaller window would only starve the moves of busy nodes.
func (w *SnapshotWindow) HandleReceipt(delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.unconfirmed) == 0 {
		return
	}
	sent, now := w.unconfirmed[0], time.Since(w.began)
	w.unconfirmed = w.unconfirmed[1:]
	w.roundTrip = min(cmp.Or(w.roundTrip, now-sent.mark.At), now-sent.mark.At)
	w.window.Span = snapshotQueueDelay + 2*w.roundTrip + delay
	w.window.Release(sent.bytes)
	w.window.RecordDelivery(now, sent.mark, sent.bytes)
	select {
	case w.confirmed <- struct{}{}:
	default:
	}
}
