package inorder

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestFailingEarlyAttemptsBecomeRare(t *testing.T) {
	const groups = 18
	for fails, want := range map[bool]int{false: groups, true: 2} {
		synctest.Test(t, func(t *testing.T) {
			var early atomic.Int64
			task := Task[int]{Key: "k", Pipelined: true, Run: func(ctx context.Context) int {
				return Pipeline(ctx, func() int {
					w := WriteOf(ctx)
					w.Sent([16]byte{1})
					<-time.After(time.Millisecond) // the round trip
					if w.After() != nil {
						early.Add(1)
						if fails {
							w.Defer()
						}
					}
					return 0
				})
			}}
			tasks := slices.Values(slices.Repeat([]Task[int]{task}, groups*maxPipelined))
			deliver, idle := func(int) error { return nil }, func() error { return nil }
			require.NoError(t, Run(t.Context(), Limit{Tasks: 1024, Bytes: 1 << 20}, tasks, deliver, idle))
			require.EqualValues(t, want*(maxPipelined-1), early.Load())
		})
	}
}
