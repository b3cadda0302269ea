package flow

import (
	"cmp"
	"context"
	"sync"
	"time"
)

const (
	// backgroundQueueDelay is about how long a request waits behind background data on a full link. The windows of
	// requests have longer spans, so background data gives way to them.
	backgroundQueueDelay = 10 * time.Millisecond
	// minBackgroundBytes is also the least chunk. Smaller ones would cost noticeable CPU time.
	minBackgroundBytes = 32 << 10
)

// Background limits the bytes in flight of snapshots or a restore to what their link delivers in a moment. One
// goroutine sends at a time, and others handle the receipts.
type Background struct {
	began     time.Time
	confirmed chan struct{} // capacity 1: a receipt has arrived

	mu          sync.Mutex
	window      Window
	roundTrip   time.Duration // the shortest so far; 0: not known
	unconfirmed []sentBytes   // one for each receipt that is due, the oldest first
	unasked     int           // bytes since the last request for a receipt
}

type sentBytes struct {
	bytes int
	mark  Mark
}

// NewBackground returns the window of a new stream. roundTrip is the shortest one of its link, or 0. The stream's
// own round trips include the queue of other streams, so each new one would make that queue longer.
func NewBackground(roundTrip time.Duration) *Background {
	return &Background{
		began: time.Now(), confirmed: make(chan struct{}, 1), roundTrip: roundTrip,
		window: Window{MinBytes: minBackgroundBytes},
	}
}

// Await waits until the window has room, and returns the most bytes of the next chunk.
func (w *Background) Await(ctx context.Context) (int, error) {
	for {
		w.mu.Lock()
		room, awaited := w.window.Available(time.Since(w.began)), len(w.unconfirmed)
		w.mu.Unlock()
		if room > 0 || awaited == 0 { // the limit may have fallen below the bytes for which no receipt is due
			return max(room, minBackgroundBytes), nil
		}
		select {
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-w.confirmed:
		}
	}
}

// RecordSend counts a chunk, and reports whether it must ask for a receipt. It must if wantsReceipt is true.
func (w *Background) RecordSend(bytes int, wantsReceipt bool) (ask bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Since(w.began)
	mark := w.window.Send(now, bytes)
	w.unasked += bytes
	if !wantsReceipt && w.unasked < w.window.Limit(now)/3 && w.window.Available(now) > 0 {
		return false
	}
	w.unconfirmed, w.unasked = append(w.unconfirmed, sentBytes{w.unasked, mark}), 0
	return true
}

// HandleReceipt takes the next receipt. delay is the time that the two nodes have added to it, mostly by waiting for a
// processor. That is no queue in the link, and a smaller window would only starve the moves of busy nodes.
func (w *Background) HandleReceipt(delay time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.unconfirmed) == 0 {
		return
	}
	sent, now := w.unconfirmed[0], time.Since(w.began)
	w.unconfirmed = w.unconfirmed[1:]
	w.roundTrip = min(cmp.Or(w.roundTrip, now-sent.mark.At), now-sent.mark.At)
	w.window.Span = backgroundQueueDelay + 2*w.roundTrip + delay
	w.window.Release(sent.bytes)
	w.window.RecordDelivery(now, sent.mark, sent.bytes)
	select {
	case w.confirmed <- struct{}{}:
	default:
	}
}

// IsStale reports whether nothing is in flight, and the last measurement has expired.
func (w *Background) IsStale() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.window.InFlight() == 0 && time.Since(w.began) >= w.window.expiresAt
}
