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
	maxSlowDiskLatency = 5 * time.Second // a late operation that ends within this time means a slow disk, not a hanging one
	slowDiskDuration   = time.Minute     // how long a disk counts as slow
)

// watchdog detects operations that take too long.
type watchdog struct {
	timeout time.Duration
	// notify is called for every change, in order and with mu held, so it must not block. reason is the last error of
	// the disk, or nil if the disk hangs.
	notify func(stuck bool, operation string, reason error)

	mu              sync.Mutex
	extendedTimeout time.Duration // the timeout with a slow disk; see extendTimeout
	extendedUntil   time.Time
	overdueCount    int           // operations in progress that take too long
	changed         chan struct{} // closed and replaced when overdueCount changes from or to 0
}

func newWatchdog(timeout time.Duration) *watchdog {
	return &watchdog{timeout: timeout, notify: func(bool, string, error) {}, changed: make(chan struct{})}
}

// stuck reports whether an operation takes too long. The channel is closed when the answer changes.
func (w *watchdog) stuck() (bool, <-chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.overdueCount > 0, w.changed
}

// watchedOperation is one operation in progress.
type watchedOperation struct {
	watchdog  *watchdog
	operation string
	startedAt time.Time
	timer     *time.Timer
	finished  bool // guarded by the watchdog's mu, like the fields below
	overdue   bool // counted in the watchdog's overdueCount
	lastErr   error
}

func (w *watchdog) beginOperation(operation string) *watchedOperation {
	f := &watchedOperation{watchdog: w, operation: operation, startedAt: time.Now()}
	w.mu.Lock()
	defer w.mu.Unlock()
	f.timer = time.AfterFunc(w.timeoutAt(f.startedAt), f.markOverdue)
	return f
}

func (w *watchdog) timeoutAt(now time.Time) time.Duration {
	if now.Before(w.extendedUntil) {
		return max(w.timeout, w.extendedTimeout)
	}
	return w.timeout
}

// extendTimeout increases the timeout after an operation that was late but did not hang. Otherwise, if the disks of all
// coordinators are slow, no coordinator would lead long enough to decide anything.
func (w *watchdog) extendTimeout(took time.Duration, now time.Time) {
	if took < maxSlowDiskLatency {
		w.extendedTimeout, w.extendedUntil = 2*took, now.Add(slowDiskDuration)
	}
}

func (o *watchedOperation) markOverdue() {
	w := o.watchdog
	w.mu.Lock()
	defer w.mu.Unlock()
	if o.finished {
		return
	}
	o.overdue = true
	w.overdueCount++
	if w.overdueCount == 1 {
		w.notifyChange(o)
	}
}

// recordError records why the operation takes longer.
func (o *watchedOperation) recordError(err error) {
	o.watchdog.mu.Lock()
	defer o.watchdog.mu.Unlock()
	o.lastErr = err
}

func (o *watchedOperation) end() {
	o.timer.Stop()
	w := o.watchdog
	w.mu.Lock()
	defer w.mu.Unlock()
	o.finished = true
	if !o.overdue {
		return
	}
	if o.lastErr == nil {
		now := time.Now()
		w.extendTimeout(now.Sub(o.startedAt), now)
	}
	w.overdueCount--
	if w.overdueCount == 0 {
		w.notifyChange(o)
	}
}

func (w *watchdog) notifyChange(f *watchedOperation) {
	close(w.changed)
	w.changed = make(chan struct{})
	w.notify(w.overdueCount > 0, f.operation, f.lastErr)
}

func logDiskState(logger *slog.Logger, stuck bool, operation string, reason error) {
	switch {
	case !stuck:
		logger.Info("the disk works again: this coordinator takes part in decisions")
	case reason != nil:
		logger.Warn("the disk fails: this coordinator takes no part in decisions until it works", "operation", operation, "error", reason)
	default:
		logger.Warn("the disk hangs: this coordinator takes no part in decisions until it answers", "operation", operation)
	}
}
