package consensus

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWatchdogIsPatientWithASlowDisk(t *testing.T) {
	w := newWatchdog(time.Second)
	now := time.Unix(1000, 0)
	require.Equal(t, time.Second, w.timeoutAt(now))
	w.learn(time.Minute, now)
	require.Equal(t, time.Second, w.timeoutAt(now), "it hung, and is to be noticed as soon next time")
	w.learn(1500*time.Millisecond, now)
	require.Equal(t, 3*time.Second, w.timeoutAt(now.Add(slowDiskFor-1)))
	require.Equal(t, time.Second, w.timeoutAt(now.Add(slowDiskFor)))
}
