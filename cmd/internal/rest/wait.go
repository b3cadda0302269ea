package rest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/kringdb/kring/internal/backoff"
)

// Each check of Wait costs the leading coordinator several passes over the partition map. Wait therefore pauses for a
// quarter of the time that it has waited, within these bounds: a short wait ends promptly, and a long one is cheap.
const minWaitPause, maxWaitPause = 50 * time.Millisecond, 500 * time.Millisecond

// waitPause returns the pause before the next check. Near the deadline the checks become frequent again, so that a
// condition that holds in time is also seen in time.
func waitPause(ctx context.Context, began time.Time) time.Duration {
	pause := min(time.Since(began)/4, maxWaitPause)
	if deadline, ok := ctx.Deadline(); ok {
		pause = min(pause, time.Until(deadline)/2)
	}
	return max(pause, minWaitPause)
}

// Wait calls done until it returns ok, and then returns nil. If ctx ends first, Wait returns an error that says what
// was still missing. If the token is not enough, waiting does not help, and Wait returns the error.
func (c *Client) Wait(ctx context.Context, done func(ctx context.Context) (ok bool, missing string, err error)) error {
	began, last := time.Now(), "no answer yet"
	for {
		ok, missing, err := done(ctx)
		switch {
		case err == nil && ok:
			return nil
		case err == nil:
			last = missing
		case IsDenied(err):
			return err
		case ctx.Err() == nil: // otherwise err only says that the time is up
			last = err.Error()
		}
		if !backoff.Sleep(ctx, waitPause(ctx, began)) {
			return waitError(ctx.Err(), last)
		}
	}
}

// IsDenied reports whether a gateway has refused the token, so that a retry cannot help.
func IsDenied(err error) bool {
	var p *Problem
	return errors.As(err, &p) && (p.Status == http.StatusUnauthorized || p.Status == http.StatusForbidden)
}

func waitError(cause error, last string) error {
	if errors.Is(cause, context.DeadlineExceeded) {
		return fmt.Errorf("not in time: %s", last)
	}
	return fmt.Errorf("%w: %s", cause, last)
}
