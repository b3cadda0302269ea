// Package dbsize measures a Pebble database only when its files have changed. Pebble's Metrics takes the database's
// lock and passes over all levels and caches, and a node asks for the size with every heartbeat.
package dbsize

import (
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// Meter keeps the last size of a database. The zero Meter is ready for Observe. It is safe for concurrent use.
type Meter struct {
	events  atomic.Uint64
	settled atomic.Pointer[reading] // the last reading without work in progress
}

type reading struct{ events, bytes uint64 }

// Observe adds the Meter to the listener with which the database opens.
func (m *Meter) Observe(l *pebble.EventListener) {
	count(&m.events, &l.FlushBegin)
	count(&m.events, &l.CompactionBegin)
	count(&m.events, &l.TableIngested)
	count(&m.events, &l.TableDeleted)
	count(&m.events, &l.BlobFileDeleted)
}

func count[Info any](events *atomic.Uint64, hook *func(Info)) {
	next := *hook
	*hook = func(info Info) {
		events.Add(1)
		if next != nil {
			next(info)
		}
	}
}

// Read returns the bytes on disk, and whether a flush or a compaction runs. metrics is the database's Metrics.
func (m *Meter) Read(metrics func() *pebble.Metrics) (bytes uint64, compacting bool) {
	events := m.events.Load()
	if last := m.settled.Load(); last != nil && last.events == events {
		return last.bytes, false
	}
	now := metrics()
	bytes, compacting = now.DiskSpaceUsage(), now.Compact.NumInProgress+now.Flush.NumInProgress > 0
	// Pebble subtracts a deleted file only after its event, so the size is final only without obsolete files.
	if !compacting && now.Table.Local.ObsoleteSize+now.BlobFiles.Local.ObsoleteSize == 0 {
		m.settled.Store(&reading{events, bytes})
	}
	return bytes, compacting
}
