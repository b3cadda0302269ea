package flow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/flow/trickle"
)

// looks is how often a Watchdog reads its meter within its timeout.
const looks = 4

// Meter counts the bytes of a connection, and of those that replace it.
type Meter struct{ Received, Sent atomic.Uint64 }

// Watchdog is a timeout that runs only while no data arrives. It is safe for concurrent use.
type Watchdog struct {
	meter   *Meter
	timeout time.Duration
	expired func()

	mu       sync.Mutex
	timer    *time.Timer // nil: it has stopped
	began    time.Time
	received uint64 // at the last look
	quiet    int    // looks in a row without progress
}

// Watch calls expired once m's connection has made no progress for timeout. The caller must call Stop.
func (m *Meter) Watch(timeout time.Duration, expired func()) *Watchdog {
	w := &Watchdog{meter: m, timeout: timeout, expired: expired, began: time.Now(), received: m.Received.Load()}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(timeout/looks, func() {
		if w.look() {
			w.expired()
		}
	})
	return w
}

func (w *Watchdog) look() (expired bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return false
	}
	before := w.received
	w.received = w.meter.Received.Load()
	w.quiet++
	if trickle.Exceeded(w.received-before, w.timeout/looks) && time.Since(w.began) < trickle.LongestWait {
		w.quiet = 0
	}
	if w.quiet == looks {
		w.timer = nil
		return true
	}
	w.timer.Reset(w.timeout / looks)
	return false
}

// Reset begins the wait for the next message of a stream.
func (w *Watchdog) Reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.began, w.received, w.quiet = time.Now(), w.meter.Received.Load(), 0
		w.timer.Reset(w.timeout / looks)
	}
}

// Stop ends the watch.
func (w *Watchdog) Stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.timer.Stop()
		w.timer = nil
	}
}

// Call makes a call on m's connection under a Watchdog. If that expires, the error is context.DeadlineExceeded.
func (m *Meter) Call(ctx context.Context, timeout time.Duration, call func(context.Context) error) error {
	watched, cancel := context.WithCancel(ctx)
	defer cancel()
	defer m.Watch(timeout, cancel).Stop()
	err := call(watched)
	if err != nil && watched.Err() != nil && ctx.Err() == nil {
		return context.DeadlineExceeded
	}
	return err
}
