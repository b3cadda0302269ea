package rest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/progress"
)

// With the second between two cuts of a continuous backup, these stay below the 3 s that count as a gap.
const (
	probeInterval       = 500 * time.Millisecond
	initialProbeTimeout = time.Second
)

// callWithLivenessProbe runs a call, and ends it if the only gateway of c leaves a probe unanswered for timeout. A
// mere time limit would also end the calls that wait for a slow cluster, and so keep them from ever succeeding.
func (c *Client) callWithLivenessProbe(ctx context.Context, timeout time.Duration, call func(context.Context, *Client) error) (hangs bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var advanced atomic.Bool // A probe may be late because the call's own data fills the link.
	var probing sync.WaitGroup
	probing.Go(func() {
		for !hangs && backoff.Sleep(ctx, probeInterval) {
			advanced.Store(false)
			hangs = c.probeTimesOut(ctx, timeout) && !advanced.Load()
		}
		cancel()
	})
	err = call(progress.WithListener(ctx, func() { advanced.Store(true) }), c)
	cancel()
	probing.Wait()
	if err == nil || !hangs {
		return false, err
	}
	return true, fmt.Errorf("%w: %s has not answered for %s", ErrUnreachable, c.baseURLs[0].Host, timeout)
}

// probeTimesOut reports whether the gateway has neither answered nor refused a probe within timeout. Any status is an
// answer.
func (c *Client) probeTimesOut(ctx context.Context, timeout time.Duration) bool {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := c.Do(limited, Request{Method: http.MethodGet, Path: "/livez"})
	if err == nil {
		defer r.Body.Close()
	}
	return err != nil && ctx.Err() == nil && errors.Is(limited.Err(), context.DeadlineExceeded)
}
