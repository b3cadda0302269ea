package consensus

import (
	"log/slog"
	"sync"
	"time"
)

// diskStuckAfter is how long an operation on the log may take before this coordinator counts as stuck. An idle leader
// probes its disk every 0.5 s, so it gives up its leadership within 2 s of a failure. A busy disk may need a second for
// a sync.
const diskStuckAfter = 1500 * time.Millisecond

const (
	slowDisk    = 5 * time.Second // a late operation that ends within this time means a slow disk, not a hanging one
	slowDiskFor = time.Minute     // how long a disk counts as slow
)

// watchdog detects operations that take too long.
type watchdog struct {
	timeout time.Duration
	// notify is called for every change, in order and with mu held, so it must not block. reason is the last error of
	// the disk, or nil if the disk hangs.
	notify func(stuck bool, operation string, reason error)

	mu      sync.Mutex
	slower  time.Duration // the timeout with a slow disk; see learn
	until   time.Time     // when slower ends
	late    int           // operations in progress that take too long
	changed chan struct{} // closed and replaced when late changes from or to 0
}

func newWatchdog(timeout time.Duration) *watchdog {
	return &watchdog{timeout: timeout, notify: func(bool, string, error) {}, changed: make(chan struct{})}
}

// stuck reports whether an operation takes too long. The channel is closed when the answer changes.
func (w *watchdog) stuck() (bool, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.late > 0, w.changed
}

// flight is one operation in progress.
type flight struct {
	watchdog  *watchdog
	operation string
	began     time.Time
	timer     *time.Timer
	over      bool  // guarded by the watchdog's mu, like the fields below
	late      bool  // counted in the watchdog's late
	reason    error // error of the last attempt
}

func (w *watchdog) begin(operation string) *flight {
	f := &flight{watchdog: w, operation: operation, began: time.Now()}
	w.mu.Lock()
	defer w.mu.Unlock()
	f.timer = time.AfterFunc(w.timeoutAt(f.began), f.expire)
	return f
}

func (w *watchdog) timeoutAt(now time.Time) time.Duration {
	if now.Before(w.until) {
		return max(w.timeout, w.slower)
	}
	return w.timeout
}

// learn increases the timeout after an operation that was late but did not hang. Otherwise, if the disks of all
// coordinators are slow, no coordinator would lead long enough to decide anything.
func (w *watchdog) learn(took time.Duration, now time.Time) {
	if took < slowDisk {
		w.slower, w.until = 2*took, now.Add(slowDiskFor)
	}
}

func (f *flight) expire() {
	w := f.watchdog
	w.mu.Lock()
	defer w.mu.Unlock()
	if f.over {
		return
	}
	f.late = true
	w.late++
	if w.late == 1 {
		w.change(f)
	}
}

// failed records why the operation takes longer.
func (f *flight) failed(err error) {
	f.watchdog.mu.Lock()
	defer f.watchdog.mu.Unlock()
	f.reason = err
}

func (f *flight) end() {
	f.timer.Stop()
	w := f.watchdog
	w.mu.Lock()
	defer w.mu.Unlock()
	f.over = true
	if !f.late {
		return
	}
	if f.reason == nil {
		now := time.Now()
		w.learn(now.Sub(f.began), now)
	}
	w.late--
	if w.late == 0 {
		w.change(f)
	}
}

func (w *watchdog) change(f *flight) {
	close(w.changed)
	w.changed = make(chan struct{})
	w.notify(w.late > 0, f.operation, f.reason)
}

func sayStuck(logger *slog.Logger, stuck bool, operation string, reason error) {
	switch {
	case !stuck:
		logger.Info("the disk works again: this coordinator takes part in decisions")
	case reason != nil:
		logger.Warn("the disk fails: this coordinator takes no part in decisions until it works", "operation", operation, "error", reason)
	default:
		logger.Warn("the disk hangs: this coordinator takes no part in decisions until it answers", "operation", operation)
	}
}
