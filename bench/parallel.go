package bench

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/proto/kverr"
)

// forEachParallel calls f for every i in [0, n), with all workers in parallel. It stops at the first error or when ctx
// ends, and returns that error. worker is in [0, workers).
func forEachParallel(ctx context.Context, n uint64, workers int, f func(ctx context.Context, worker int, i uint64) error) error {
	g, ctx := errgroup.WithContext(ctx)
	var next atomic.Uint64
	for worker := range workers {
		g.Go(func() error {
			for {
				i := next.Add(1) - 1
				if i >= n {
					return nil
				}
				if err := ctx.Err(); err != nil {
					return kverr.As(context.Cause(ctx))
				}
				if err := f(ctx, worker, i); err != nil {
					return err
				}
			}
		})
	}
	return g.Wait() //nolint:wrapcheck // our own f's error
}

const (
	initialRetryDelay = 5 * time.Millisecond
	maxRetryDelay     = time.Second
)

// retry calls f up to attempts times, until it succeeds. It stops early if ctx ends or the error is not retryable. f
// must be idempotent. The wait doubles from initialRetryDelay, with jitter. It is at least the RetryAfter of the error.
// maxRetryDelay bounds both.
func retry(ctx context.Context, attempts int, f func() error) error {
	wait := initialRetryDelay
	for try := 1; ; try++ {
		err := f()
		if err == nil {
			return nil
		}
		e := kverr.As(err)
		if try >= attempts || !kverr.Retryable(e.Code) || ctx.Err() != nil {
			return err
		}
		timer := time.NewTimer(max(wait/2+rand.N(wait/2), min(e.RetryAfter, maxRetryDelay)))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return err
		}
		wait = min(2*wait, maxRetryDelay)
	}
}
