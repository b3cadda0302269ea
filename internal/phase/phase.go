// Package phase lets the periodic work of a member share its wake-ups.
//
// Waking an idle process costs more than most of that work, because Go's scheduler and its monitor thread spin for a
// while each time. Timers that fire at the same instant share one wake-up. Each member has a phase of its own, so the
// messages of a large cluster stay spread over time.
package phase

import (
	"context"
	"time"
)

// Phase is an origin from which timers count their intervals. Two timers coincide at the common multiples of their
// intervals. The zero Phase has no origin: each interval begins when it is requested.
type Phase struct{ origin time.Time }

// Now returns the phase of a ticker that starts now.
func Now() Phase { return Phase{time.Now()} }

// Until returns the time until the next multiple of interval. It is positive, and at most interval.
//
// A loop that resets its timer to that time before it works behaves like a time.Ticker: after work that has taken
// longer than the interval, the next round begins at once.
func (p Phase) Until(interval time.Duration) time.Duration {
	if p.origin.IsZero() {
		return interval
	}
	return interval - time.Since(p.origin)%interval
}

// Every calls f at each multiple of interval. It returns f's first error, or nil when ctx ends.
func (p Phase) Every(ctx context.Context, interval time.Duration, f func(context.Context) error) error {
	timer := time.NewTimer(p.Until(interval))
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-timer.C:
			timer.Reset(p.Until(interval))
		}
		if err := f(ctx); err != nil {
			return err
		}
	}
}
