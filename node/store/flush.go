package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"sort"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// flusher starts the flushes of a store. A flush has these steps:
//
//  0. If a few waiting entries make the log too large, they are repeated at its end (log_relocate.go).
//  1. The log is needed from the first entry on that is not applied, of any partition. Until the user has loaded the
//     recovered entries, it is needed from the first of them on. Older segments can be dropped if retention allows it.
//  2. An M record is made of every partition that has changed. An L record names the first segment to keep.
//  3. The log is synced up to its present end, so that no M record is ahead of the log.
//  4. The staged data is flushed to Pebble (staged.go). M and L records follow, with the deletion of old generations.
//     Then Pebble flushes its memtables, in the order of the writes. So if an M record is durable, all data that it
//     counts as applied is, too.
//  5. The old segments become history, and are dropped once readers no longer need them (log_history.go).
//
// One timer starts the flushes. It is set by the first change after a flush, by generations to delete, and while the
// disk is full. So an idle store does nothing once its log is short (gc_log.go). Every flush leaves files that are compacted with all data that they
// overlap. If keys are written at random, that is all the data, so flushes are rare. Their times are random, so that
// nodes with the same start time and load do not flush together.
type flusher struct {
	flushMu    sync.Mutex    // one flush at a time
	worker                   // woken when something changed since the last flush, or the disk is full
	flushNowCh chan struct{} // capacity 1: enough was applied for a flush, or the disk has become low
	logPins    logPins
}

// fullDiskFlushInterval is the longest wait for a flush while the disk is full. It also applies if space is short and there
// are generations to delete. Only a flush frees space.
const fullDiskFlushInterval = time.Second

func (d *diskStore) flushLoop(ctx context.Context) error {
	var due time.Time // zero: the timer is not armed
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()
	indexing := time.NewTimer(historyIndexInterval)
	defer indexing.Stop()
	var trimDue <-chan time.Time // nil: the timer is not armed
	for {
		if trimDue == nil {
			if after := d.log.NextTrimDelay(d.options.RetainFor, d.options.HistoryFor); after > 0 {
				trimDue = time.After(after)
			}
		}
		select {
		case <-trimDue:
			trimDue = nil
			if err := d.dropOldSegments(); err != nil {
				return d.stopOnError(err)
			}
			d.checkDiskSpace()
			continue
		case <-indexing.C:
			if d.indexHistorySegment() {
				indexing.Reset(historyIndexInterval)
			}
			continue
		case <-ctx.Done():
			return ctx.Err()
		case <-d.log.Failed():
			return d.log.Err()
		case <-d.flusher.wakeCh:
			if at := time.Now().Add(d.flushDelay()); due.IsZero() || at.Before(due) {
				due = at
				timer.Reset(time.Until(due))
			}
			continue
		case <-d.flusher.flushNowCh:
		case <-timer.C:
		}
		timer.Stop()
		due, trimDue = time.Time{}, nil
		if err := d.flush(false); err != nil {
			return d.stopOnError(err)
		}
		d.checkDiskSpace()
	}
}

// stopOnError stops the store if err, the result of a flush, is an error. That holds even while the store closes: the next flush would
// lack the M records of the failed one. stopOnError returns err.
func (d *diskStore) stopOnError(err error) error {
	if err != nil && !errors.Is(err, ErrClosed) {
		d.log.Fail(err)
	}
	return err
}

// flushDelay returns how long a new change may wait for a flush.
func (d *diskStore) flushDelay() time.Duration {
	d.mu.Lock()
	left := len(d.obsoleteGenerations) > 0
	d.mu.Unlock()
	if d.space.full.Load() || left && d.space.isLowOrUnknown() {
		return min(d.options.FlushEvery, fullDiskFlushInterval) + d.space.remainingBackoff()
	}
	if files, _ := d.valueFiles.usage(); files > 0 {
		// A few deletes can free much space, but the collector sees only what is flushed.
		return jitter(min(d.options.FlushEvery, max(d.options.ReclaimAfter/2, fullDiskFlushInterval)))
	}
	return jitter(d.options.FlushEvery)
}

// jitter returns a random value between half of limit and limit.
func jitter[T ~int64](limit T) T { return limit - T(rand.Int64N(int64(limit)/2+1)) }

// checkDiskSpace checks how much of the disk is free. If there is enough, it reserves some (space_ballast.go).
func (d *diskStore) checkDiskSpace() {
	d.space.refresh()
	if !d.space.full.Load() {
		var forRewrite int64
		if files, _ := d.valueFiles.usage(); files > 0 {
			forRewrite = d.options.SegmentBytes
		}
		d.ballast.maybeCreate(d.space.free.Load(), forRewrite)
	}
	if d.space.isLowOrUnknown() {
		d.reclaimer.wake() // compact deleted data without a wait
	}
	full, low := d.space.full.Load(), d.space.isLow()
	if wasFull, wasLow := d.collector.diskWasFull.Swap(full), d.collector.diskWasLow.Swap(low); wasFull != full || wasLow != low {
		d.collector.wake() // with less space, less garbage is worth a rewrite
		d.reclaimer.onFlush()
	}
}

// markDirty records that p's M record must be written. mu must be held.
func (d *diskStore) markDirty(p ring.PartitionID) {
	if d.dirtyBitmap[p/64]&(1<<(p%64)) != 0 {
		return
	}
	d.dirtyBitmap[p/64] |= 1 << (p % 64)
	d.dirtyPartitions = append(d.dirtyPartitions, p)
	if len(d.dirtyPartitions) == 1 {
		d.flusher.wake()
	}
}

// flush does all steps of a flush (see flusher) if something has changed or the log can be trimmed. If always is
// set, it does them in any case.
func (d *diskStore) flush(always bool) error {
	d.flusher.flushMu.Lock()
	defer d.flusher.flushMu.Unlock()
	defer d.pacing.flushCanWait.Store(false)
	if err := d.log.Err(); err != nil {
		return err
	}
	if err := d.relocateUnapplied(false); err != nil {
		return err
	}
	batch := d.db.NewBatch()
	keep, tail, err := d.prepareFlush(batch, always)
	if err != nil {
		return firstError(err, batch.Close())
	}
	if keep.Number == 0 {
		return firstError(batch.Close(), d.trimHistory()) // the disk may have become full
	}
	if err := d.log.WaitDurable(tail); err != nil {
		return firstError(err, batch.Close())
	}
	d.awaitApplies()
	d.pacing.refreshSublevels()
	if err := d.flushStaged(false); err != nil {
		return firstError(err, batch.Close())
	}
	meta := logMeta{firstSegment: keep.Number, synced: d.log.DurablePoint()}
	if err := batch.Set(logMetaKey, meta.encode(), nil); err != nil {
		return firstError(diskio.WrapPebbleError(err), batch.Close())
	}
	if d.valueSeparation.Load() {
		if err := d.valueSizes.save(batch); err != nil {
			return firstError(err, batch.Close())
		}
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		return diskio.WrapPebbleError(err)
	}
	if err := batch.Close(); err != nil {
		return diskio.WrapPebbleError(err)
	}
	if err := d.flushMemtables(); err != nil {
		return err
	}
	d.pacing.refreshSublevels()
	d.scheduleReclaim()
	d.collector.wake()
	d.pruner.wake()
	d.log.SetFirstRecent(keep)
	return d.trimHistory()
}

// awaitApplies returns when the applies in progress have staged their data. One of them may have found its entry in a
// segment before the entry was repeated (log_relocate.go). Its pointer must be in Pebble before that segment is dropped.
func (d *diskStore) awaitApplies() {
	d.applyMu.Lock()
	d.applyMu.Unlock() //nolint:gocritic,staticcheck // the lock is a barrier
}

// prepareFlush does steps 1 and 2. It returns the first segment to keep; zero: there is nothing to flush. It also
// returns the address below which the log must be durable before batch is.
func (d *diskStore) prepareFlush(batch *pebble.Batch, always bool) (keep wal.Boundary, tail uint64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	keep = d.log.FirstRetained(d.minNeededAddress(), d.retention())
	if len(d.dirtyPartitions) == 0 && len(d.obsoleteGenerations) == 0 && keep == d.log.FirstRecent() && !always {
		return wal.Boundary{}, 0, nil
	}
	d.trimTo(keep.Address)
	for _, id := range d.dirtyPartitions {
		key := appendMetaKey(nil, id)
		if err := batch.Set(key, appendMeta(nil, key, d.partitions[id]), nil); err != nil {
			return keep, 0, diskio.WrapPebbleError(err)
		}
	}
	if err := d.dropObsoleteGenerations(batch); err != nil {
		return keep, 0, err
	}
	d.dirtyPartitions = d.dirtyPartitions[:0]
	clear(d.dirtyBitmap[:])
	d.pacing.flushCanWait.Store(d.dirtyBytes >= d.flushThreshold && !always && !d.space.isLow())
	d.pacing.dirtyPercent.Store(0)
	d.dirtyBytes, d.flushThreshold = 0, jitter(d.options.FlushBytes)
	return keep, d.log.EndAddress(), nil
}

// minNeededAddress returns the address from which the log is still needed after this flush. mu must be held.
func (d *diskStore) minNeededAddress() uint64 {
	from := d.log.EndAddress()
	loading := !d.recoveredLoaded && !d.closing.Load()
	for _, p := range d.partitions {
		if p == nil {
			continue
		}
		first := p.appliedSeq + 1
		if loading {
			first = p.log.trimSeq + 1
		}
		if p.log.contains(first) {
			from = min(from, p.log.location(first).Address())
		}
	}
	// On a full disk, moves do not keep the log. Otherwise the store could run out of space and stop. They do not keep
	// a damaged log either, because the next start would fail on it.
	if !d.space.full.Load() && d.log.LastDamagedSegment() == 0 {
		from = min(from, d.minPinnedAddress())
	}
	return from
}

// trimTo moves the entries below address to the history. All of them are applied. mu must be held.
func (d *diskStore) trimTo(address uint64) {
	for id, p := range d.partitions {
		if p == nil || len(p.log.locations) == 0 || p.log.locations[0].Address() >= address {
			continue
		}
		n := sort.Search(len(p.log.locations), func(i int) bool { return p.log.locations[i].Address() >= address })
		p.log.history = append(p.log.history, p.log.locations[:n]...)
		p.log.trimTo(p.log.trimSeq + uint64(n))
		d.markDirty(ring.PartitionID(id))
	}
}

// flushMemtables flushes Pebble's memtables. If the store fails meanwhile, it returns at once, because Pebble retries a
// failed flush forever.
func (d *diskStore) flushMemtables() error {
	flushed, err := d.db.AsyncFlush()
	if err != nil {
		return diskio.WrapPebbleError(err)
	}
	select {
	case <-flushed:
		return nil
	case <-d.log.Failed():
		return d.log.Err()
	}
}

// putLogMeta writes the L record. It is durable on return.
func (d *diskStore) putLogMeta(m logMeta) error {
	if err := d.db.Set(logMetaKey, m.encode(), pebble.NoSync); err != nil {
		return diskio.WrapPebbleError(err)
	}
	return d.flushMemtables()
}
