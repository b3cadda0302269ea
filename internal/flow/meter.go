package flow

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/flow/trickle"
)

// pollsPerTimeout is how often a Watchdog reads its meter within its timeout.
const pollsPerTimeout = 4

// Meter counts the bytes of a connection, and of those that replace it.
type Meter struct{ Received, Sent atomic.Uint64 }

// Watchdog is a timeout that runs only while no data arrives. It is safe for concurrent use.
type Watchdog struct {
	meter    *Meter
	timeout  time.Duration
	onExpire func()

	mu           sync.Mutex
	timer        *time.Timer // nil: it has stopped
	startedAt    time.Time
	lastReceived uint64
	idlePolls    int // polls in a row without progress
}

// Watch calls expired once m's connection has made no progress for timeout. The caller must call Stop.
func (m *Meter) Watch(timeout time.Duration, expired func()) *Watchdog {
	w := &Watchdog{meter: m, timeout: timeout, onExpire: expired, startedAt: time.Now(), lastReceived: m.Received.Load()}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(timeout/pollsPerTimeout, func() {
		if w.poll() {
			w.onExpire()
		}
	})
	return w
}

func (w *Watchdog) poll() (expired bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer == nil {
		return false
	}
	before := w.lastReceived
	w.lastReceived = w.meter.Received.Load()
	w.idlePolls++
	if trickle.IsProgress(w.lastReceived-before, w.timeout/pollsPerTimeout) && time.Since(w.startedAt) < trickle.MaxWait {
		w.idlePolls = 0
	}
	if w.idlePolls == pollsPerTimeout {
		w.timer = nil
		return true
	}
	w.timer.Reset(w.timeout / pollsPerTimeout)
	return false
}

// Reset begins the wait for the next message of a stream.
func (w *Watchdog) Reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.timer != nil {
		w.startedAt, w.lastReceived, w.idlePolls = time.Now(), w.meter.Received.Load(), 0
		w.timer.Reset(w.timeout / pollsPerTimeout)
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
