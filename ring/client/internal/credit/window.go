package credit

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/flow"
	"github.com/kringdb/kring/proto/kverr"
)

const (
	queueDelay     = 10 * time.Millisecond // about how long a request waits behind a restore on a full link
	minWindowBytes = 32 << 10
	// After idleDuration without a write, the round trip is measured again, because the cluster may have changed.
	idleDuration = time.Second
)

// Window limits the bytes of restores that a client has in flight to what its links deliver in a moment. The zero value
// is ready for use, and its methods are safe for concurrent use.
type Window struct {
	mu        sync.Mutex
	waiting   []chan struct{} // one for each write that is in Do and has not left, the oldest first
	window    flow.Window
	began     time.Time
	lastEnd   time.Time
	roundTrip time.Duration // the shortest since began
}

// Do calls write once the window has room, in the order of arrival.
func (w *Window) Do(ctx context.Context, bytes int, write func() error) error {
	mark, err := w.enter(ctx, bytes)
	if err != nil {
		return err
	}
	err = write()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastEnd = time.Now()
	w.window.Release(bytes)
	if now := w.lastEnd.Sub(w.began); err == nil {
		w.roundTrip = min(w.roundTrip, now-mark.At)
		w.window.Span = queueDelay + 2*w.roundTrip
		w.window.RecordDelivery(now, mark, bytes)
	}
	w.wakeOldest()
	return err
}

func (w *Window) enter(ctx context.Context, bytes int) (flow.Mark, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.window.InFlight() == 0 && time.Since(w.lastEnd) > idleDuration {
		w.window, w.began, w.roundTrip = flow.Window{MinBytes: minWindowBytes}, time.Now(), time.Hour
	}
	woken := make(chan struct{}, 1)
	w.waiting = append(w.waiting, woken)
	defer w.wakeOldest()
	for ctx.Err() == nil && (w.waiting[0] != woken || w.window.Available(time.Since(w.began)) <= 0) {
		w.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-woken:
		}
		w.mu.Lock()
	}
	w.waiting = slices.DeleteFunc(w.waiting, func(c chan struct{}) bool { return c == woken })
	if err := ctx.Err(); err != nil {
		return flow.Mark{}, kverr.As(err)
	}
	return w.window.Send(time.Since(w.began), bytes), nil
}

func (w *Window) wakeOldest() {
	if len(w.waiting) > 0 {
		select {
		case w.waiting[0] <- struct{}{}:
		default:
		}
	}
}
