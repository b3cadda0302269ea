package rest

import (
	"context"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// Patience decides whether to try again after an error. It ends when nothing has worked for some time.
type Patience struct {
	timeout time.Duration
	last    time.Time // when something last worked
	pause   backoff.Backoff
}

const (
	firstPause   = 100 * time.Millisecond
	longestPause = 2 * time.Second
)

// NewPatience returns a Patience that ends after timeout without a success.
func NewPatience(timeout time.Duration) *Patience {
	return &Patience{timeout: timeout, last: time.Now(), pause: backoff.Backoff{Base: firstPause, Max: longestPause}}
}

// Worked notes a success.
func (p *Patience) Worked() {
	p.last = time.Now()
	p.pause.Reset()
}

// Again waits before the next attempt. It returns false if there should be none.
func (p *Patience) Again(ctx context.Context) bool {
	return time.Since(p.last) <= p.timeout && backoff.Pause(ctx, p.pause.Exact())
}
