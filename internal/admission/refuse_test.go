package admission

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/backoff"
)

// TestAnOutageIsNoOverload sends 100 quick requests a second, of which none ends during the outages.
func TestAnOutageIsNoOverload(t *testing.T) {
	const s = time.Second
	type outage struct{ from, to time.Duration }
	for _, c := range []struct {
		timeout time.Duration
		outages []outage
	}{
		{10 * s, []outage{{s, 4 * s}}},
		{10 * s, []outage{{s, 4 * s}, {4*s + 30*ms, 6 * s}}},
		{2 * s, []outage{{s, 2*s + 600*ms}}},
		{2 * s, []outage{{s, 6 * s}}}, // requests time out meanwhile
	} {
		virtual(t, fmt.Sprint(c), func(t *testing.T) {
			b, began := NewBudget(10), time.Now()
			var refused, served atomic.Int64
			var all sync.WaitGroup
			for range 800 {
				deadline := (<-time.After(10 * ms)).Add(c.timeout)
				all.Go(func() {
					ctx, cancel := context.WithDeadline(t.Context(), deadline)
					defer cancel()
					ticket, err := b.Acquire(ctx, Request{Cost: 1, PredictableRate: true})
					if errors.Is(err, ErrOverload) || errors.Is(err, ErrQueueTimeout) {
						refused.Add(1)
					}
					if err != nil {
						return
					}
					defer ticket.Release()
					<-time.After(10 * ms)
					for _, o := range c.outages {
						if now := time.Since(began); o.from <= now && now < o.to {
							backoff.Sleep(ctx, o.to-now)
						}
					}
					served.Add(1)
				})
			}
			all.Wait()
			require.Zero(t, refused.Load())
			require.False(t, b.AnyFlooding())
			require.Greater(t, served.Load(), int64(450))
		})
	}
}
