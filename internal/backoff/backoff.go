// Package backoff computes and waits for the pauses between the attempts of a retry loop.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Backoff computes pauses that double with each failure, from Base to Max. Both must be positive.
type Backoff struct {
	Base, Max time.Duration
	last      time.Duration
}

// NextWithoutJitter returns the next pause. It is for a loop that does not compete with others.
func (b *Backoff) NextWithoutJitter() time.Duration {
	b.last = min(max(2*b.last, b.Base), b.Max)
	return b.last
}

// Next returns the next pause, shortened by up to half at random. So callers that were refused together do not retry
// together.
func (b *Backoff) Next() time.Duration {
	d := b.NextWithoutJitter()
	return d/2 + rand.N(d/2+1)
}

// NextAtLeast is Next for a server that has asked for a pause. It lengthens that pause by up to a quarter at random, and
// returns the longer of the two.
func (b *Backoff) NextAtLeast(asked time.Duration) time.Duration {
	return max(b.Next(), asked+rand.N(asked/4+1))
}

// Reset starts again at Base.
func (b *Backoff) Reset() { b.last = 0 }

// RandomOffset returns a random first pause for work that repeats with this period. So loops that begin together do not stay in step.
func RandomOffset(period time.Duration) time.Duration { return period - rand.N(period) }

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	if ctx.Done() == nil { // a flood's refusals pause, and a timer with a channel costs them a tenth more
		time.Sleep(d)
		return true
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Every calls f after each interval. It returns f's first error, or nil when ctx ends.
func Every(ctx context.Context, interval time.Duration, f func(context.Context) error) error {
	for ticks := time.Tick(interval); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
		if err := f(ctx); err != nil {
			return err
		}
	}
}
