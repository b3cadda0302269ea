package store

import (
	"context"
	"time"

	"github.com/kringdb/kring/node/store/internal/diskio"
)

// This file connects the reclaimer to the store.

// reclaimDeleted passes the deleted generations to the reclaimer, once their deletion is in Pebble.
func (d *disk) reclaimDeleted() {
	d.mu.Lock()
	deleted, snapshots := d.deleted, d.snapshotCount
	d.deleted = nil
	d.mu.Unlock()
	d.reclaimer.add(deleted, snapshots, time.Now())
}

// oldestSnapshot returns the number of the oldest open snapshot. If none is open, it returns that of the next one.
func (d *disk) oldestSnapshot() uint64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	oldest := d.snapshotCount + 1
	for s := range d.snapshots {
		oldest = min(oldest, s.number)
	}
	return oldest
}

// bytesOutside estimates what remains of Pebble's tables after voids are compacted.
func (d *disk) bytesOutside(voids []void) (int64, error) {
	if err := d.enter(); err != nil {
		return 0, err
	}
	defer d.open.RUnlock()
	total := d.db.Metrics().Total()
	stays := total.TablesSize
	for _, v := range voids {
		for _, space := range generationSpaces {
			bytes, err := d.db.EstimateDiskUsage(appendPrefix(nil, space, v.partition, v.from), appendPrefix(nil, space, v.partition, v.to))
			if err := d.unlessConfined(diskio.DataError(err)); err != nil {
				d.log.Fail(err)
				return 0, err
			}
			stays -= int64(bytes)
		}
	}
	return max(stays, 0), nil
}

// compactVoid compacts v; worked is false if v takes too little disk space.
func (d *disk) compactVoid(ctx context.Context, v void) (worked bool, err error) {
	if err := d.enter(); err != nil {
		return false, err
	}
	defer d.open.RUnlock()
	for _, space := range generationSpaces {
		from, to := appendPrefix(nil, space, v.partition, v.from), appendPrefix(nil, space, v.partition, v.to)
		bytes, err := d.db.EstimateDiskUsage(from, to)
		if err == nil && bytes >= reclaimLeast {
			worked = true
			err = d.db.Compact(ctx, from, to, false)
		}
		if ctx.Err() != nil {
			return worked, ctx.Err()
		}
		if err := d.unlessConfined(diskio.DataError(err)); err != nil {
			d.log.Fail(err)
			return worked, err
		}
	}
	return worked, nil
}
