package flow

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/flow/trickle"
)

func TestCallWaitsWhileBytesArrive(t *testing.T) {
	for name, c := range map[string]struct {
		rate        uint64
		lasts, ends time.Duration
	}{
		"dead":          {0, 0, time.Second},
		"trickling":     {10_000, time.Hour, time.Second},
		"cut meanwhile": {100_000, 10 * time.Second, 11 * time.Second},
		"endless":       {100_000, time.Hour, trickle.MaxWait + time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			var m Meter
			began := time.Now()
			err := m.Call(t.Context(), time.Second, func(ctx context.Context) error {
				for backoff.Sleep(ctx, 10*time.Millisecond) && time.Since(began) < c.lasts {
					m.Received.Add(c.rate / 100)
				}
				<-ctx.Done()
				return ctx.Err()
			})
			require.ErrorIs(t, err, context.DeadlineExceeded, name)
			require.InDelta(t, c.ends, time.Since(began), float64(time.Second/pollsPerTimeout), name)
		})
	}
}

func TestWindowGrowsShrinksAndForgets(t *testing.T) {
	w, now := Window{MinBytes: 100, Span: 50 * time.Millisecond}, time.Duration(0)
	cross := func(bytes int, took time.Duration) int {
		mark := w.Send(now, bytes)
		now += took
		w.Release(bytes)
		w.RecordDelivery(now, mark, bytes)
		return w.Limit(now)
	}
	require.Equal(t, 300, cross(100, time.Millisecond))
	require.Equal(t, 700, cross(300, time.Millisecond))
	require.Equal(t, 700, cross(1, time.Millisecond), "the sender had little to send")
	require.Equal(t, 170, cross(700, 10*w.Span))
	require.Equal(t, 100, w.Limit(now+2*measurementTTL))
}
