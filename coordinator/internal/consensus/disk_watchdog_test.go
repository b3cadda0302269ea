package consensus

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWatchdogExtendsTimeoutForASlowDisk(t *testing.T) {
	w := newWatchdog(time.Second)
	now := time.Unix(1000, 0)
	require.Equal(t, time.Second, w.timeoutAt(now))
	w.extendTimeout(time.Minute, now)
	require.Equal(t, time.Second, w.timeoutAt(now), "it hung, and is to be noticed as soon next time")
	w.extendTimeout(1500*time.Millisecond, now)
	require.Equal(t, 3*time.Second, w.timeoutAt(now.Add(slowDiskDuration-1)))
	require.Equal(t, time.Second, w.timeoutAt(now.Add(slowDiskDuration)))
}
