package faults

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestPaceFollowsTheMachine: 100 clients use about three quarters of a machine, unless one of the two bounds forbids that.
func TestPaceFollowsTheMachine(t *testing.T) {
	c := LoadConfig{Pause: 10 * time.Millisecond, LongestPause: 400 * time.Millisecond}
	rate := func(pause time.Duration) float64 { return 100 / pause.Seconds() }
	settled := func(capacity float64) float64 {
		pause, sum := c.LongestPause, 0.0
		for i := range 200 {
			pause = c.nextPause(pause, 1-rate(pause)/capacity)
			if i >= 100 {
				sum += rate(pause)
			}
		}
		return sum / 100
	}
	require.InDelta(t, 700, settled(1000), 70)
	require.InDelta(t, rate(c.Pause), settled(100_000), 1)
	require.InDelta(t, rate(c.LongestPause), settled(100), 1)
}
