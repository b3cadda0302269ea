package rest

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/gateway/api"
)

// TestWatchResumesAtAGatewayThatLags: the second gateway has synced, and sends several positions, before it repeats a
// change of the first one.
func TestWatchResumesAtAGatewayThatLags(t *testing.T) {
	var taken []uint64
	w := newWatch(url.Values{}, func(c *api.Change) error {
		if c.Key != nil {
			taken = append(taken, c.Version)
		}
		return nil
	})
	put := func(version int) string { return fmt.Sprintf(`{"event":"put","key":"k","version":%d}`, version) }
	const synced, position, reset = `{"event":"synced","position":"p"}`, `{"event":"position","position":"p"}`, `{"event":"reset","position":"none"}`
	for _, stream := range [][]string{
		{synced, put(1), put(2)},
		{synced, position, position, position},
		{synced, position, position, put(1), position, position, put(2), put(3)},
		{reset, put(3), synced},
	} {
		w.beginStream()
		for _, line := range stream {
			require.NoError(t, w.handleLine([]byte(line)))
		}
	}
	require.Equal(t, []uint64{1, 2, 3, 3}, taken, "only the state after the reset repeats a version")
}
