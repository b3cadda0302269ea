package exporter

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/progress"
)

// List calls onLine with the line of each key that begins with prefix, in byte order. The keys are not those of one
// moment. It fails if nothing arrives for timeout. That time does not run during onLine, whose reader may pause.
func List(ctx context.Context, c *rest.Client, timeout time.Duration, prefix []byte, onLine func([]byte) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var delivering, advanced atomic.Bool
	go func() {
		// Checking flags at intervals costs far less than resetting a timer for each line.
		const checksPerTimeout = 16
		ticks := time.Tick(max(timeout/checksPerTimeout, time.Microsecond))
		for silent := 0; silent < checksPerTimeout; {
			select {
			case <-ctx.Done():
				return
			case <-ticks:
			}
			silent++
			if delivering.Load() || advanced.Swap(false) {
				silent = 0
			}
		}
		cancel(fmt.Errorf("nothing arrived for %s (--timeout allows more)", timeout))
	}()
	retries, delivered := rest.NewRetrier(timeout), false
	job := progress.WithListener(ctx, func() { advanced.Store(true) })
	return c.Export(job, prefix, func(line []byte) error {
		delivering.Store(true)
		defer delivering.Store(false)
		defer advanced.Store(true)
		delivered = true
		return onLine(line)
	}, func() bool {
		if delivered {
			retries.RecordSuccess()
			delivered = false
		}
		return retries.WaitForRetry(ctx)
	})
}
