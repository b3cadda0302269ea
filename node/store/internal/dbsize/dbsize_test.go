package dbsize

import (
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestOnlyChangesAreMeasured(t *testing.T) {
	var m Meter
	flushes := 0
	events := &pebble.EventListener{FlushBegin: func(pebble.FlushInfo) { flushes++ }}
	m.Observe(events)
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), DisableWAL: true, EventListener: events})
	require.NoError(t, err)
	defer db.Close()
	calls := 0
	metrics := func() *pebble.Metrics { calls++; return db.Metrics() }

	empty, _ := m.Read(metrics)
	again, compacting := m.Read(metrics)
	require.Equal(t, empty, again)
	require.False(t, compacting)
	require.Equal(t, 1, calls)

	require.NoError(t, db.Set([]byte("key"), []byte("value"), pebble.NoSync))
	require.NoError(t, db.Flush())
	flushed, _ := m.Read(metrics)
	require.Greater(t, flushed, empty)
	require.Equal(t, 1, flushes, "the listener keeps its own hooks")
}

func TestWorkInProgressIsMeasuredUntilItEnds(t *testing.T) {
	for name, begin := range map[string]func(*pebble.Metrics){
		"flush":      func(now *pebble.Metrics) { now.Flush.NumInProgress = 1 },
		"compaction": func(now *pebble.Metrics) { now.Compact.NumInProgress = 1 },
		"deletion":   func(now *pebble.Metrics) { now.Table.Local.ObsoleteSize = 100 },
	} {
		var m Meter
		var busy, done pebble.Metrics
		begin(&busy)
		done.Table.Local.LiveSize = 7
		_, compacting := m.Read(func() *pebble.Metrics { return &busy })
		require.Equal(t, name != "deletion", compacting, name)
		bytes, compacting := m.Read(func() *pebble.Metrics { return &done })
		require.EqualValues(t, 7, bytes, name)
		require.False(t, compacting, name)
	}
}
