package stats

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMedian(t *testing.T) {
	for want, values := range map[float64][]float64{7: {7}, 57: {82, 32}, 2: {900, 1, 2}, 2.5: {900, 1, 3, 2}} {
		before := slices.Clone(values)
		require.Equal(t, want, Median(values))
		require.Equal(t, before, values, "the caller's order stays")
	}
	require.Equal(t, 1500*time.Millisecond, Median([]time.Duration{2 * time.Second, time.Second}))
}
