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
//  0. If a few waiting entries make the log too large, they are repeated at its end (relocate.go).
//  1. The log is needed from the first entry on that is not applied, of any partition. Until the user has loaded the
//     recovered entries, it is needed from the first of them on. Older segments can be dropped if retention allows it.
//  2. An M record is made of every partition that has changed. An L record names the first segment to keep.
//  3. The log is synced up to its present end, so that no M record is ahead of the log.
//  4. The staged data is flushed to Pebble (staged.go). M and L records follow, with the deletion of old generations.
//     Then Pebble flushes its memtables, in the order of the writes. So if an M record is durable, all data that it
//     counts as applied is, too.
//  5. The old segments become the past, and are dropped once the history no longer needs them (history.go).
//
// One timer starts the flushes. It is set by the first change after a flush, by generations to delete, and while the
// disk is full. So an idle store does nothing once its log is short (tidy.go). Every flush leaves files that are compacted with all data that they
// overlap. If keys are written at random, that is all the data, so flushes are rare. Their times are random, so that
// nodes with the same start time and load do not flush together.
type flusher struct {
	flushing sync.Mutex    // one flush at a time
	worker                 // due: something changed since the last flush, or the disk is full
	full     chan struct{} // capacity 1: enough was applied for a flush, or the disk has become low
	kept     keptLog
}

// flushEveryFull is the longest wait for a flush while the disk is full. It also applies if space is short and there
// are generations to delete. Only a flush frees space.
const flushEveryFull = time.Second

func (d *disk) flushLoop(ctx context.Context) error {
	var due time.Time // zero: the timer is not armed
	timer := time.NewTimer(time.Hour)
	timer.Stop()
	defer timer.Stop()
	indexing := time.NewTimer(indexPastEvery)
	defer indexing.Stop()
	var tidying <-chan time.Time // nil: the timer is not armed
	for {
		if tidying == nil {
			if after := d.log.TidyAfter(d.options.RetainFor, d.options.HistoryFor); after > 0 {
				tidying = time.After(after)
			}
		}
		select {
		case <-tidying:
			tidying = nil
			if err := d.tidy(); err != nil {
				return d.stopOn(err)
			}
			d.askSpace()
			continue
		case <-indexing.C:
			if d.indexPast() {
				indexing.Reset(indexPastEvery)
			}
			continue
		case <-ctx.Done():
			return ctx.Err()
		case <-d.log.Failed():
			return d.log.Err()
		case <-d.flusher.due:
			if at := time.Now().Add(d.flushAfter()); due.IsZero() || at.Before(due) {
				due = at
				timer.Reset(time.Until(due))
			}
			continue
		case <-d.flusher.full:
		case <-timer.C:
		}
		timer.Stop()
		due, tidying = time.Time{}, nil
		if err := d.flush(false); err != nil {
			return d.stopOn(err)
		}
		d.askSpace()
	}
}

// stopOn stops the store if err, the result of a flush, is an error. That holds even while the store closes: the next flush would
// lack the M records of the failed one. stopOn returns err.
func (d *disk) stopOn(err error) error {
	if err != nil && !errors.Is(err, ErrClosed) {
		d.log.Fail(err)
	}
	return err
}

// flushAfter returns how long a new change may wait for a flush.
func (d *disk) flushAfter() time.Duration {
	d.mu.Lock()
	left := len(d.left) > 0
	d.mu.Unlock()
	if d.space.full.Load() || left && d.space.scarce() {
		return min(d.options.FlushEvery, flushEveryFull) + d.space.cramped()
	}
	if files, _ := d.files.usage(); files > 0 {
		// A few deletes can free much space, but the collector sees only what is flushed.
		return halfToWhole(min(d.options.FlushEvery, max(d.options.ReclaimAfter/2, flushEveryFull)))
	}
	return halfToWhole(d.options.FlushEvery)
}

// halfToWhole returns a random value between half of most and most.
func halfToWhole[T ~int64](most T) T { return most - T(rand.Int64N(int64(most)/2+1)) }

// askSpace checks how much of the disk is free. If there is enough, it reserves some (ballast.go).
func (d *disk) askSpace() {
	d.space.ask()
	if !d.space.full.Load() {
		var forRewrite int64
		if files, _ := d.files.usage(); files > 0 {
			forRewrite = d.options.SegmentBytes
		}
		d.ballast.keep(d.space.free.Load(), forRewrite)
	}
	if d.space.scarce() {
		d.reclaimer.wake() // compact deleted data without a wait
	}
	full, low := d.space.full.Load(), d.space.low()
	if wasFull, wasLow := d.collector.sawFull.Swap(full), d.collector.sawLow.Swap(low); wasFull != full || wasLow != low {
		d.collector.wake() // with less space, less garbage is worth a rewrite
		d.reclaimer.noteFlush()
	}
}

// markDirty notes that p's M record must be written. mu must be held.
func (d *disk) markDirty(p ring.PartitionID) {
	if d.isDirty[p/64]&(1<<(p%64)) != 0 {
		return
	}
	d.isDirty[p/64] |= 1 << (p % 64)
	d.dirty = append(d.dirty, p)
	if len(d.dirty) == 1 {
		d.flusher.wake()
	}
}

// flush does all steps of a flush (see flusher) if something has changed or the log can be trimmed. If always is
// set, it does them in any case.
func (d *disk) flush(always bool) error {
	d.flusher.flushing.Lock()
	defer d.flusher.flushing.Unlock()
	defer d.background.unhurried.Store(false)
	if err := d.log.Err(); err != nil {
		return err
	}
	if err := d.relocateWaiting(false); err != nil {
		return err
	}
	batch := d.db.NewBatch()
	keep, tail, err := d.prepareFlush(batch, always)
	if err != nil {
		return firstError(err, batch.Close())
	}
	if keep.Number == 0 {
		return firstError(batch.Close(), d.dropPast()) // the disk may have become full
	}
	if err := d.log.WaitDurable(tail); err != nil {
		return firstError(err, batch.Close())
	}
	d.awaitApplies()
	d.background.countRuns()
	if err := d.flushStaged(false); err != nil {
		return firstError(err, batch.Close())
	}
	meta := logMeta{first: keep.Number, synced: d.log.Head()}
	if err := batch.Set(logMetaKey, meta.encode(), nil); err != nil {
		return firstError(diskio.DataError(err), batch.Close())
	}
	if d.separating.Load() {
		if err := d.sizes.save(batch); err != nil {
			return firstError(err, batch.Close())
		}
	}
	if err := batch.Commit(pebble.NoSync); err != nil {
		return diskio.DataError(err)
	}
	if err := batch.Close(); err != nil {
		return diskio.DataError(err)
	}
	if err := d.flushData(); err != nil {
		return err
	}
	d.background.countRuns()
	d.reclaimDeleted()
	d.collector.wake()
	d.pruner.wake()
	d.log.BeginRecent(keep)
	return d.dropPast()
}

// awaitApplies returns when the applies in progress have staged their data. One of them may have found its entry in a
// segment before the entry was repeated (relocate.go). Its pointer must be in Pebble before that segment is dropped.
func (d *disk) awaitApplies() {
	d.applying.Lock()
	d.applying.Unlock() //nolint:gocritic,staticcheck // the lock is a barrier
}

// prepareFlush does steps 1 and 2. It returns the first segment to keep; zero: there is nothing to flush. It also
// returns the address below which the log must be durable before batch is.
func (d *disk) prepareFlush(batch *pebble.Batch, always bool) (keep wal.Boundary, tail uint64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	keep = d.log.FirstKept(d.neededFrom(), d.retention())
	if len(d.dirty) == 0 && len(d.left) == 0 && keep == d.log.FirstRecent() && !always {
		return wal.Boundary{}, 0, nil
	}
	d.trimTo(keep.Address)
	for _, id := range d.dirty {
		key := appendMetaKey(nil, id)
		if err := batch.Set(key, appendMeta(nil, key, d.partitions[id]), nil); err != nil {
			return keep, 0, diskio.DataError(err)
		}
	}
	if err := d.dropLeft(batch); err != nil {
		return keep, 0, err
	}
	d.dirty = d.dirty[:0]
	clear(d.isDirty[:])
	d.background.unhurried.Store(d.dirtyBytes >= d.flushBytes && !always && !d.space.low())
	d.dirtyBytes, d.flushBytes = 0, halfToWhole(d.options.FlushBytes)
	return keep, d.log.Tail(), nil
}

// neededFrom returns the address from which the log is still needed after this flush. mu must be held.
func (d *disk) neededFrom() uint64 {
	from := d.log.Tail()
	loading := !d.loaded && !d.closing.Load()
	for _, p := range d.partitions {
		if p == nil {
			continue
		}
		first := p.applied + 1
		if loading {
			first = p.run.trim + 1
		}
		if p.run.holds(first) {
			from = min(from, p.run.at(first).Address())
		}
	}
	// On a full disk, moves do not keep the log. Otherwise the store could run out of space and stop. They do not keep
	// a damaged log either, because the next start would fail on it.
	if !d.space.full.Load() && d.log.Damaged() == 0 {
		from = min(from, d.keptFrom())
	}
	return from
}

// trimTo moves the entries below address to the past. All of them are applied. mu must be held.
func (d *disk) trimTo(address uint64) {
	for id, p := range d.partitions {
		if p == nil || len(p.run.items) == 0 || p.run.items[0].Address() >= address {
			continue
		}
		n := sort.Search(len(p.run.items), func(i int) bool { return p.run.items[i].Address() >= address })
		p.run.past = append(p.run.past, p.run.items[:n]...)
		p.run.trimTo(p.run.trim + uint64(n))
		d.markDirty(ring.PartitionID(id))
	}
}

// flushData flushes Pebble's memtables. If the store fails meanwhile, it returns at once, because Pebble retries a
// failed flush forever.
func (d *disk) flushData() error {
	flushed, err := d.db.AsyncFlush()
	if err != nil {
		return diskio.DataError(err)
	}
	select {
	case <-flushed:
		return nil
	case <-d.log.Failed():
		return d.log.Err()
	}
}

// putLogMeta writes the L record. It is durable on return.
func (d *disk) putLogMeta(m logMeta) error {
	if err := d.db.Set(logMetaKey, m.encode(), pebble.NoSync); err != nil {
		return diskio.DataError(err)
	}
	return d.flushData()
}
