package store

import (
	"github.com/kringdb/kring/node/internal/backlog"
	"github.com/kringdb/kring/ring"
)

// This file has what all garbage collectors share. docs/internals/cleanup.md lists them.

// partitionIDs returns the partitions of which the store has a copy.
func (d *diskStore) partitionIDs() (ids []ring.PartitionID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, p := range d.partitions {
		if p != nil {
			ids = append(ids, ring.PartitionID(id))
		}
	}
	return ids
}

// markDirtyAfterGC records that garbage collection has deleted records of a partition. Only a flush lets the reclaimer
// free their space.
func (d *diskStore) markDirtyAfterGC(id ring.PartitionID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.partitions.get(id) != nil {
		d.markDirty(id)
	}
}

// Backlog implements backlog.Store.
func (d *diskStore) Backlog() backlog.Backlog {
	d.mu.Lock()
	generations := len(d.obsoleteGenerations) + len(d.deletedGenerations)
	d.mu.Unlock()
	return backlog.Backlog{
		TableBytes: d.reclaimer.garbageBytes.Load(), ValueBytes: d.collector.garbageBytes.Load(),
		ObsoleteGenerations: generations + d.reclaimer.deletedRangeCount(), ExpiredAnswerAge: d.answers.lag(),
	}
}
