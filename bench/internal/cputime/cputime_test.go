package cputime

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestShares(t *testing.T) {
	before := parse("cpu  100 0 50 1000 10 0 5 0 7 0\ncpu0 1 2 3 4\n")
	passed := parse("cpu  150 10 60 1015 15 0 10 5 47 0\ncpu0 9 9 9 9\n").Since(before)
	require.Equal(t, Ticks{Busy: 80, Idle: 20, Niced: 10}, passed)
	require.InDelta(t, 0.3, passed.SpareShare(), 1e-9)
	require.InDelta(t, 1, parse("").SpareShare(), 0)
}
