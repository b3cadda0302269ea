package store

import (
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/kringdb/kring/node/internal/backlog"
	"github.com/kringdb/kring/ring"
)

// This file has what all cleanups share. docs/internals/cleanup.md lists them.

// cleanupLookups is how many lookups the cleanups of a store run at once, besides one for each caller. A lookup in cold
// data takes milliseconds, and a disk serves many at a time.
const cleanupLookups = 16

// lookups has a token for each goroutine that helps a cleanup with its lookups.
type lookups chan struct{}

// each calls lookup concurrently for the numbers below count, and returns the first error. It never waits for a token.
func (l lookups) each(count int, lookup func(i int) error) error {
	var next atomic.Int64
	var helpers errgroup.Group
	var work func() error
	work = func() error {
		// Each worker starts at most one more. So lookups that do not wait are done before many goroutines run.
		for helped := false; ; {
			i := int(next.Add(1)) - 1
			if i >= count {
				return nil
			}
			if !helped && i+1 < count {
				helped = l.start(&helpers, work)
			}
			if err := lookup(i); err != nil {
				next.Store(int64(count))
				return err
			}
		}
	}
	return firstError(work(), helpers.Wait())
}

// start starts work if a token is free.
func (l lookups) start(group *errgroup.Group, work func() error) bool {
	select {
	case l <- struct{}{}:
		group.Go(func() error {
			defer func() { <-l }()
			return work()
		})
		return true
	default:
		return false
	}
}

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
