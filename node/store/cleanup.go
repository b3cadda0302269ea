package store

import (
	"github.com/kringdb/kring/node/internal/backlog"
	"github.com/kringdb/kring/ring"
)

// This file has what all cleanups share. docs/internals/cleanup.md lists them.

// partitionIDs returns the partitions of which the store has a copy.
func (d *disk) partitionIDs() (ids []ring.PartitionID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, p := range d.partitions {
		if p != nil {
			ids = append(ids, ring.PartitionID(id))
		}
	}
	return ids
}

// noteCleaned says that a cleanup has deleted records of a partition. Only a flush lets the reclaimer free their space.
func (d *disk) noteCleaned(id ring.PartitionID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.partitions.get(id) != nil {
		d.markDirty(id)
	}
}

// Backlog implements backlog.Store.
func (d *disk) Backlog() backlog.Backlog {
	d.mu.Lock()
	generations := len(d.left) + len(d.deleted)
	d.mu.Unlock()
	return backlog.Backlog{
		TableBytes: d.reclaimer.garbage.Load(), ValueBytes: d.collector.garbage.Load(),
		Generations: generations + d.reclaimer.waitingVoids(), Answers: d.answers.delay(),
	}
}
