package backoff

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoffGrowsWithinItsBounds(t *testing.T) {
	b := Backoff{Base: 10 * time.Millisecond, Max: 75 * time.Millisecond}
	for range 2 {
		for _, millis := range []int{10, 20, 40, 75, 75} {
			most := time.Duration(millis) * time.Millisecond
			d := b.Next()
			require.LessOrEqual(t, d, most)
			require.GreaterOrEqual(t, d, most/2)
		}
		for range 100 { // no overflow
			require.LessOrEqual(t, b.Next(), b.Max)
		}
		b.Reset()
	}
	d := b.NextAtLeast(time.Second)
	require.GreaterOrEqual(t, d, time.Second)
	require.LessOrEqual(t, d, time.Second+time.Second/4+1)
	require.LessOrEqual(t, b.NextAtLeast(0), b.Max)
}

func TestPauseEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	require.True(t, Sleep(ctx, 1))
	cancel()
	require.False(t, Sleep(ctx, time.Hour))
}

func TestPhaseSpreadsOverThePeriod(t *testing.T) {
	seen := map[time.Duration]bool{}
	for range 1000 {
		seen[RandomOffset(4)] = true
	}
	require.Equal(t, map[time.Duration]bool{1: true, 2: true, 3: true, 4: true}, seen)
}
