package store

import (
	"bytes"
	"context"
	"fmt"
	"math/bits"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/pacer"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

const (
	// A partition is warmed after so many misses, and is tried again whenever their number has doubled.
	missesToWarm = 8
	// A partition is warmed only if the cache could hold so many like it. Otherwise most of the node's keys do not fit,
	// and only reads can tell which ones belong there.
	minWarmPartitions = 32
	// warmBatchBytes is how much one iterator reads. It keeps Pebble's memtables, so it does not live through a pause.
	warmBatchBytes = 128 << 10
)

// cacheWarmer reads whole partitions into the unused part of the value cache. After a join, a handover or a restart, a
// node would otherwise miss each of its keys once, and a miss costs as much as some dozen keys in a row.
type cacheWarmer struct {
	worker
	store  *diskStore
	misses [ring.MaxPartitions]atomic.Uint32
	due    [ring.MaxPartitions]atomic.Bool
}

// recordMiss records that a read has found a value in Pebble that the cache could have held.
func (w *cacheWarmer) recordMiss(id ring.PartitionID) {
	if n := w.misses[id].Add(1); n >= missesToWarm && bits.OnesCount32(n) == 1 {
		w.due[id].Store(true)
		w.wake()
	}
}

// restartCounts lets all partitions try again soon, because the cache has new room.
func (w *cacheWarmer) restartCounts() {
	for id := range w.misses {
		w.misses[id].Store(0)
	}
}

func (w *cacheWarmer) loop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-w.wakeCh:
		}
		work := w.store.Pacer().NewWorker(pacer.CacheWarmUp, nil)
		for id := range ring.PartitionID(len(w.due)) {
			if !w.due[id].Load() {
				continue
			}
			err := w.store.handleReadError(w.warm(ctx, id, work))
			w.due[id].Store(false)
			if err != nil && !isLocalDamage(err) { // a repair has been told of damage
				return err
			}
		}
	}
}

// warm caches the values of a partition, if they fit. It stops when the partition is no longer due.
func (w *cacheWarmer) warm(ctx context.Context, id ring.PartitionID, work *pacer.Worker) error {
	room, generation := w.store.cache.warmingRoom(), w.store.generation(id)
	if room == 0 { // the estimate below costs as much as many misses
		return nil
	}
	from := appendPrefix(nil, keySpaceData, id, generation)
	end := prefixEnd(from)
	size, err := w.store.db.EstimateDiskUsage(from, end)
	if err != nil || size > uint64(room) {
		return diskio.WrapPebbleError(err)
	}
	for from != nil && room > 0 && ctx.Err() == nil && w.due[id].Load() {
		var read int
		if from, read, err = w.warmBatch(id, generation, from, end); err != nil {
			return fmt.Errorf("partition %d: %w", id, err)
		}
		room -= read
		work.Pause(ctx)
	}
	return nil
}

// warmBatch caches some values between two data keys. It returns the key of the next batch, or nil, and about how much
// of the cache these values take.
func (w *cacheWarmer) warmBatch(
	id ring.PartitionID, generation uint32, from, end []byte,
) (next []byte, read int, err error) {
	values := &w.store.cache
	flushes := values.flushCount(id)
	iter, err := w.store.excisions.NewIter(w.store.db, &pebble.IterOptions{LowerBound: from, UpperBound: end})
	if err != nil {
		return nil, 0, diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	for valid := iter.First(); valid; valid = iter.Next() {
		if read >= warmBatchBytes {
			return bytes.Clone(iter.Key()), read, nil
		}
		record, err := iter.ValueAndErr()
		if err != nil {
			return nil, 0, diskio.WrapPebbleError(err)
		}
		read += cacheEntryOverhead + len(iter.Key()) + len(record)
		key := unsafeCacheKey(id, generation, iter.Key()[dataKeyPrefixBytes:])
		if _, cached := values.cache.GetEntryQuietly(key); cached || isSeparated(record) {
			continue
		}
		var f decodedRecord
		if err := f.decode(iter.Key(), record); err != nil {
			return nil, 0, err
		}
		f.Value.Value = cloneBytes(f.Value.Value)
		values.fill(id, key, &f.Value, flushes)
	}
	return nil, read, nil
}
