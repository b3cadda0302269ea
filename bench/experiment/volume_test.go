package experiment

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/proto/kverr"
)

// TestVolumeShowsSpaceThatIsNotFreed runs against a store that never frees space.
func TestVolumeShowsSpaceThatIsNotFreed(t *testing.T) {
	target, restarts := bench.NewMemory(), 0
	node := &SingleNode{
		Client: target, Node: func() map[string]bench.ProcessRef { return nil }, Close: func() error { return nil },
		Restart: func() error { restarts++; return nil }, Space: func() (int64, int64, error) { return 12_800, 0, nil },
	}
	c := VolumeConfig{
		Data: Data{ValueSize: 128, Duration: 200 * time.Millisecond}, Bytes: []int64{12_800}, Patience: 10 * time.Millisecond,
		Start: func(context.Context) (*SingleNode, error) { return node, nil },
	}
	r, err := RunVolume(t.Context(), c)
	require.NoError(t, err)
	require.Equal(t, 1, restarts)
	var b bytes.Buffer
	require.NoError(t, errors.Join(r.WriteMarkdown(&b, "the command"), r.WriteText(&b), r.WriteJSON(&b)))
	require.Contains(t, b.String(), "| overwritten: data a live byte | 1.00 |")
	require.Contains(t, b.String(), "| 90% deleted: data a live byte | 10.00 |")
	for i := range uint64(100) {
		_, err := target.Get(t.Context(), c.keys().Append(nil, i), nil)
		require.Equal(t, i%10 != 0, kverr.CodeOf(err) == kverr.NotFound, "key %d", i)
	}
	c.Bytes = []int64{128}
	require.ErrorContains(t, c.Validate(), "10 values or more")
}
