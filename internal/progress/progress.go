// Package progress carries the progress of a long job through its context. The layer that moves bytes reports it, and
// the layers above restart their timeouts or notify their own callers.
package progress

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/flow/trickle"
)

const (
	// Header is the HTTP header with which a command asks a gateway to report progress.
	Header = "Kring-Progress"
	// Interval is the time between two reports of Observe.
	Interval = 250 * time.Millisecond
	// MaxDuration bounds one transfer. It covers the largest message at the lowest rate that counts as progress.
	MaxDuration = 20 * time.Minute
	// maxBytes is more than the largest message.
	maxBytes = 32 << 20
)

type (
	listenerKey struct{}
	deadlineKey struct{}
)

// WithListener returns the context of a job. Reports call listener, and then the listeners of ctx. They may be
// concurrent, and may arrive just after the job has ended.
func WithListener(ctx context.Context, listener func()) context.Context {
	return context.WithValue(ctx, listenerKey{}, func() {
		listener()
		Report(ctx)
	})
}

// AsJob is WithListener for a job that needs no reports.
func AsJob(ctx context.Context) context.Context { return WithListener(ctx, func() {}) }

// IsJob reports whether ctx is the context of a job.
func IsJob(ctx context.Context) bool { return ctx.Value(listenerKey{}) != nil }

// Report calls the listeners of ctx.
func Report(ctx context.Context) {
	if listener, ok := ctx.Value(listenerKey{}).(func()); ok {
		listener()
	}
}

// WithTimeout returns a context that ends with the cause context.DeadlineExceeded after timeout without a report.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	var deadline atomic.Pointer[time.Time]
	deadline.Store(new(time.Now().Add(timeout)))
	restart := func() {
		deadline.Store(new(time.Now().Add(timeout)))
		timer.Reset(timeout)
	}
	return WithListener(context.WithValue(ctx, deadlineKey{}, &deadline), restart), func() {
		timer.Stop()
		cancel(nil)
	}
}

// Deadline is ctx.Deadline, or the present end of the innermost WithTimeout if that is earlier.
func Deadline(ctx context.Context) (deadline time.Time, ok bool) {
	deadline, ok = ctx.Deadline()
	if moving, has := ctx.Value(deadlineKey{}).(*atomic.Pointer[time.Time]); has {
		if end := *moving.Load(); !ok || end.Before(deadline) {
			return end, true
		}
	}
	return deadline, ok
}

// Observe reports progress while counters of bytes together grow faster than a trickle. The bytes may be those of other
// transfers, so the reports end after trickle.MaxWait if any message would have arrived by then. The caller must
// call stop.
func Observe(ctx context.Context, counters ...*atomic.Uint64) (stop func()) {
	sum := func() (bytes uint64) {
		for _, c := range counters {
			bytes += c.Load()
		}
		return bytes
	}
	var mu sync.Mutex
	var timer *time.Timer // It is nil after stop.
	began, first := time.Now(), sum()
	last := first
	advanced := func() bool {
		mu.Lock()
		defer mu.Unlock()
		before := last
		last = sum()
		if timer == nil || last-first > maxBytes && time.Since(began) > trickle.MaxWait {
			return false
		}
		timer.Reset(Interval)
		return trickle.IsProgress(last-before, Interval)
	}
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(Interval, func() {
		if advanced() {
			Report(ctx)
		}
	})
	return sync.OnceFunc(func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		timer = nil
	})
}

// Body returns a body that reports each read of some bytes.
func Body(ctx context.Context, body io.ReadCloser) io.ReadCloser {
	return reportingBody{body, func() { Report(ctx) }}
}

type reportingBody struct {
	io.ReadCloser
	report func()
}

func (b reportingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if n > 0 {
		b.report()
	}
	return n, err
}
