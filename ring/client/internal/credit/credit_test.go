package credit

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

type write struct {
	at    time.Duration
	bytes int
}

// spend takes writes until all bytes are used or postponed. The node grants each reservation at once.
func spend(t *testing.T, bytes int, pace uint64) (writes []write, left int) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c, began, unused := Credit{UnreservedBytes: bytes}, time.Now(), 0
		reserve := func(bytes int) (*kringv1.ReserveBytesResponse, error) {
			unused += bytes
			return &kringv1.ReserveBytesResponse{PaceBytesPerSecond: pace}, nil
		}
		for left = bytes; left > 0; {
			var size int
			ok, err := c.Take(t.Context(), reserve, func(most int) int { size = min(most, left); return size })
			require.NoError(t, err)
			if !ok {
				return
			}
			left, unused, writes = left-size, unused-size, append(writes, write{time.Since(began), size})
			require.GreaterOrEqual(t, unused, 0, "a write was not reserved")
		}
		require.Zero(t, unused)
	})
	return writes, left
}

func TestThrottledWritesLeaveEvenly(t *testing.T) {
	for _, pace := range []float64{400 << 10, 1 << 20, 4 << 20} {
		writes, left := spend(t, reserveStepBytes, uint64(pace))
		require.Zero(t, left)
		sent := 0.0
		for _, w := range writes {
			require.InDelta(t, sent/pace, w.at.Seconds(), burstDuration.Seconds())
			require.LessOrEqual(t, float64(w.bytes), pace*burstDuration.Seconds())
			sent += float64(w.bytes)
		}
	}
}

func TestFastWritesAreLargeAndNeverPause(t *testing.T) {
	for _, pace := range []uint64{0, 64 << 20} {
		writes, left := spend(t, 1<<20, pace)
		require.Zero(t, left)
		for _, w := range writes {
			require.Equal(t, write{0, maxWriteBytes}, w)
		}
	}
}

func TestACallEndsInTimeAtAnyPace(t *testing.T) {
	writes, left := spend(t, 1<<20, 1)
	require.Positive(t, left)
	require.Less(t, writes[len(writes)-1].at, 2*lifetime)
}

func TestNothingLeavesWithoutAReservation(t *testing.T) {
	for _, failure := range []error{nil, errors.New("the node is down")} {
		c := Credit{UnreservedBytes: 1 << 20}
		refuse := func(int) (*kringv1.ReserveBytesResponse, error) {
			return &kringv1.ReserveBytesResponse{Postponed: failure == nil}, failure
		}
		for range 2 {
			ok, err := c.Take(t.Context(), refuse, func(int) int { return 1 })
			require.ErrorIs(t, err, failure)
			require.False(t, ok)
		}
	}
}
