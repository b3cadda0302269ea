package wal

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestP99IsSortedOnlyAfterASync(t *testing.T) {
	var l latencies
	require.Zero(t, l.p99())
	for range 100 {
		l.add(time.Millisecond)
	}
	require.InDelta(t, 1, l.p99(), 0)
	require.Zero(t, testing.AllocsPerRun(10, func() { l.p99() }))
	for range 2 {
		l.add(9 * time.Millisecond)
	}
	require.InDelta(t, 9, l.p99(), 0)
}
