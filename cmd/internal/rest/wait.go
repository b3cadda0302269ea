package rest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

// waitPollInterval is the interval between the checks of Wait.
const waitPollInterval = 50 * time.Millisecond

// Wait calls done until it returns ok, and then returns nil. If ctx ends first, Wait returns an error that says what
// was still missing. If the token is not enough, waiting does not help, and Wait returns the error.
func (c *Client) Wait(ctx context.Context, done func(ctx context.Context) (ok bool, missing string, err error)) error {
	ticker := time.NewTicker(waitPollInterval)
	defer ticker.Stop()
	last := "no answer yet"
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
		select {
		case <-ctx.Done():
			return waitError(ctx.Err(), last)
		case <-ticker.C:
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
