package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCutTimeMillis(t *testing.T) {
	const now, hour = 1_700_000_000_000, 3600_000
	for name, c := range map[string]struct {
		own   int64
		nodes []int64
	}{
		"nodes that lag a little":  {now, []int64{now - 30, now - 5, now + 3}},
		"long holds":               {now, []int64{now + 3, now + 900, now + 900}},
		"a node with a late clock": {now, []int64{now + 3, now - hour, now + 1}},
		"an early own clock":       {now + hour, []int64{now + hour, now - 3, now}},
		"a late own clock":         {now - 2000, []int64{now}},
	} {
		require.EqualValues(t, now, cutTimeMillis(c.own, c.nodes), name)
	}
}
