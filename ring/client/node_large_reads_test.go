package client

import (
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

func TestLargeAnswersTravelApart(t *testing.T) {
	for _, knowsLimit := range []bool{true, false} {
		var asked atomic.Int64
		c, n, _ := cluster(t, Config{LargeValue: 100}, func(r *kringv1.Request) (*kringv1.Response, error) {
			asked.Add(1)
			if limit := int(r.GetReadLimit()); knowsLimit && limit > 0 && len(r.GetKey()) > limit {
				return &kringv1.Response{Code: kverr.ValueTooLarge, ValueBytes: uint64(len(r.GetKey()))}, nil
			}
			return echo(r)
		})
		get := func(size int) (requests, streams int64) {
			v, err := c.Get(t.Context(), make([]byte, size))
			require.NoError(t, err)
			require.Len(t, v.Value, size)
			return asked.Swap(0), n.streams.Load()
		}
		both := func(requests, streams int64) [2]int64 { return [2]int64{requests, streams} }
		require.Equal(t, both(1, 1), both(get(300)), "no other request is in progress")
		for i := range c.Table().Members {
			other, err := c.pool.node(&c.Table().Members[i])
			require.Nil(t, err)
			require.Nil(t, other.reserveCapacity(0))
		}
		require.Equal(t, both(1, 1), both(get(99)))
		if knowsLimit {
			require.Equal(t, both(2, 2), both(get(200)))
		} else {
			require.Equal(t, both(1, 1), both(get(200)))
		}
		require.Equal(t, both(1, 2), both(get(200)), "the size is known")
	}
}
