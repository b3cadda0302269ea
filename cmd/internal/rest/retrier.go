package rest

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// Retrier decides whether to try again after an error. It ends when nothing has worked for some time.
type Retrier struct {
	timeout     time.Duration
	lastSuccess time.Time
	backoff     backoff.Backoff
}

const (
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second
)

// NewRetrier returns a Retrier that ends after timeout without a success.
func NewRetrier(timeout time.Duration) *Retrier {
	return &Retrier{timeout: timeout, lastSuccess: time.Now(), backoff: backoff.Backoff{Base: minRetryDelay, Max: maxRetryDelay}}
}

// RecordSuccess restarts the timeout.
func (r *Retrier) RecordSuccess() {
	r.lastSuccess = time.Now()
	r.backoff.Reset()
}

// WaitForRetry waits before the next attempt. It returns false if there should be none.
func (r *Retrier) WaitForRetry(ctx context.Context) bool {
	return time.Since(r.lastSuccess) <= r.timeout && backoff.Sleep(ctx, r.backoff.NextWithoutJitter())
}
