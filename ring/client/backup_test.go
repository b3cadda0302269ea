package client

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMomentOfCut(t *testing.T) {
	const now, hour = 1_700_000_000_000, 3600_000
	for name, times := range map[string][]int64{
		"one node":         {now},
		"the first to end": {now + 3, now, now + 900},
		"a late clock":     {now + 3, now - hour, now},
		"an early clock":   {now + hour, now + 3, now},
	} {
		require.EqualValues(t, now, momentOf(times), name)
	}
}
