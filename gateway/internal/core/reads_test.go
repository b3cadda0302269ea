package core

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/admission"
)

func TestReadsCountWhatArrives(t *testing.T) {
	const limit, reads, parts = 16 << 20, 50, 4
	for _, c := range []struct {
		part     int
		together bool
	}{{10 << 10, true}, {2 << 20, false}} {
		synctest.Test(t, func(t *testing.T) {
			r, began := newReads(limit), time.Now()
			var held atomic.Int64
			read := func(ctx context.Context) error {
				own := int64(0)
				defer func() { held.Add(-own) }()
				for range parts {
					if !admission.Meter(ctx, c.part) {
						return ctx.Err()
					}
					own += int64(c.part)
					assert.LessOrEqual(t, held.Add(int64(c.part)), int64(limit))
					<-time.After(time.Millisecond)
				}
				return nil
			}
			var all sync.WaitGroup
			for range reads {
				all.Go(func() { assert.NoError(t, r.RunPage(t.Context(), limit, func() {}, read)) })
				all.Go(func() { assert.NoError(t, r.Run(t.Context(), limit, read)) })
			}
			all.Wait()
			require.Equal(t, c.together, time.Since(began) == parts*time.Millisecond)
			require.Zero(t, r.budget.Used()+r.pages.Used())
			require.Empty(t, r.unfit)
		})
	}
}
