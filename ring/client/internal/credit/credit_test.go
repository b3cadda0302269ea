package credit

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

func TestACallEndsInTimeAtAnyRate(t *testing.T) {
	const writes = 64
	for delay, postponed := range map[time.Duration]bool{0: false, 400 * time.Millisecond: true} {
		synctest.Test(t, func(t *testing.T) {
			c, began, unused := Credit{UnreservedBytes: writes << 14}, time.Now(), 0
			reserve := func(bytes int) (*kringv1.ReserveBytesResponse, error) {
				<-time.After(delay)
				unused += bytes
				return &kringv1.ReserveBytesResponse{PaceBytesPerSecond: uint64(delay)}, nil
			}
			left := writes
			for ; left > 0; left-- {
				answer, err := c.Take(1<<14, reserve)
				require.NoError(t, err)
				if answer.GetPostponed() {
					break
				}
				require.EqualValues(t, delay, answer.GetPaceBytesPerSecond())
				unused -= 1 << 14
				require.GreaterOrEqual(t, unused, 0, "a write was not reserved")
			}
			require.Zero(t, unused)
			require.Equal(t, postponed, left > 0)
			require.Less(t, time.Since(began), 2*lifetime)
		})
	}
}

func TestNothingLeavesWithoutAReservation(t *testing.T) {
	for _, failure := range []error{nil, errors.New("the node is down")} {
		c := Credit{UnreservedBytes: 1 << 20}
		refuse := func(int) (*kringv1.ReserveBytesResponse, error) {
			return &kringv1.ReserveBytesResponse{Postponed: failure == nil}, failure
		}
		for range 2 {
			answer, err := c.Take(1, refuse)
			require.ErrorIs(t, err, failure)
			require.Equal(t, failure == nil, answer.GetPostponed())
		}
	}
}
