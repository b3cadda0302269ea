package progress

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/flow/trickle"
)

func TestATimeoutRunsOnlyWithoutProgress(t *testing.T) {
	const timeout, step = 5 * time.Second, 100 * time.Millisecond
	for name, c := range map[string]struct {
		rate, bytes uint64
		extension   time.Duration
	}{
		"silence":           {},
		"a trickle":         {rate: 8_000, bytes: 1e9},
		"the largest value": {rate: 40_000, bytes: 16e6, extension: 400 * time.Second},
		"other transfers":   {rate: 1e6, bytes: 1e9, extension: trickle.MaxWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := WithTimeout(t.Context(), timeout)
			defer cancel()
			var received atomic.Uint64
			defer Observe(AsJob(ctx), &received)()
			began := time.Now()
			for ctx.Err() == nil {
				received.Store(min(received.Load()+c.rate/10, c.bytes))
				<-time.After(step)
			}
			require.ErrorIs(t, context.Cause(ctx), context.DeadlineExceeded)
			require.WithinDuration(t, began.Add(c.extension+timeout), time.Now(), time.Second, name)
			deadline, _ := Deadline(ctx)
			require.WithinDuration(t, time.Now(), deadline, step, name)
		})
	}
}
