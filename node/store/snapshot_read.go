package store

import (
	"bytes"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// iteratorLifetime is how long a snapshot uses one iterator, which keeps memtables in memory. With a new one for each chunk, a fifth of
// the time would go into seeks.
const iteratorLifetime = time.Second

// diskSnapshot reads a Pebble snapshot in chunks.
type diskSnapshot struct {
	store      *diskStore
	partition  ring.PartitionID
	generation uint32
	seq        uint64
	epoch      ring.Epoch
	hybridTime uint64
	number     uint64 // counts snapshots in order of opening
	needsNoLog bool   // it is a Frozen; guarded by diskStore.mu

	mu                sync.Mutex // taken after diskStore.closeMu and before diskStore.mu
	view              *view
	initialTableSizes *tableSizes // taken at the first call of Kept
	keySpaceIndex     int         // index in snapshotKeySpaces of the key space being read
	resumeKey         []byte      // key to continue at; nil: begin the key space

	iter         *pebble.Iterator // positioned at resumeKey; nil: none
	iterTimer    *time.Timer      // closes iter
	prefetcher   valuePrefetcher
	iterCloseErr error // set if iterTimer has failed to close iter
}

var _ Snapshot = (*diskSnapshot)(nil)

func (d *diskStore) Snapshot(id ring.PartitionID) (Snapshot, error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer d.closeMu.RUnlock()
	s, err := d.beginSnapshot(id)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// beginSnapshot takes the Pebble snapshot. Applies wait only for that.
func (d *diskStore) beginSnapshot(id ring.PartitionID) (*diskSnapshot, error) {
	defer d.resumeApplies()
	if err := d.pauseAppliesAndFlush(id); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &diskSnapshot{store: d, partition: id, generation: firstGeneration, view: d.newView()}
	d.valueFiles.limitViewToExisting(s.view.number)
	if p := d.partitions.get(id); p != nil {
		s.generation, s.seq, s.epoch, s.hybridTime = p.generation, p.appliedSeq, p.log.epochOf(p.appliedSeq), p.hybridTime
	}
	d.snapshotCount++
	s.number = d.snapshotCount
	d.snapshots[s] = struct{}{}
	return s, nil
}

func (s *diskSnapshot) Seq() uint64          { return s.seq }
func (s *diskSnapshot) SeqEpoch() ring.Epoch { return s.epoch }
func (s *diskSnapshot) HybridTime() uint64   { return s.hybridTime }

func (s *diskSnapshot) Next(dst []Item, maxBytes int) ([]Item, error) {
	dst, _, err := s.next(dst, maxBytes, nil)
	return dst, err
}

func (s *diskSnapshot) NextIn(dst []Item, room []byte) ([]Item, bool, error) {
	return s.next(dst, len(room), room)
}

func (s *diskSnapshot) next(dst []Item, maxBytes int, room itemArena) (_ []Item, ended bool, err error) {
	if err := s.store.rlockIfOpen(); err != nil {
		return dst, false, err
	}
	defer s.store.closeMu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view == nil {
		return dst, false, ErrClosed
	}
	out := itemBatch{items: dst, first: len(dst), bytesLeft: maxBytes, room: room}
	for ; s.keySpaceIndex < len(snapshotKeySpaces); s.keySpaceIndex, s.resumeKey = s.keySpaceIndex+1, nil {
		done, err := s.readKeySpace(&out)
		if done || err != nil {
			err = firstError(err, s.closeIterator())
		}
		if err = s.view.checkNotExcised(firstError(err, s.iterCloseErr)); err != nil {
			return dst, false, s.store.handleReadError(fmt.Errorf("partition %d: %w", s.partition, err))
		}
		if !done {
			return out.items, false, nil
		}
	}
	return out.items, true, nil
}

// itemBatch is the result of one call of next.
type itemBatch struct {
	items     []Item
	first     int // the items before this index are the caller's
	bytesLeft int
	room      itemArena
}

// readKeySpace continues in the current key space. done reports that it has reached the end.
func (s *diskSnapshot) readKeySpace(out *itemBatch) (done bool, err error) {
	iter, err := s.iterator()
	if err != nil {
		return false, err
	}
	for ; iter.Valid(); iter.Next() {
		value, err := iter.ValueAndErr()
		if err != nil {
			return false, diskio.WrapPebbleError(err)
		}
		var f decodedRecord
		if isSeparated(value) {
			if err := f.decode(iter.Key(), value); err != nil {
				return false, err
			}
		}
		out.bytesLeft -= len(iter.Key()) + len(value) + f.valueLen
		if out.bytesLeft < 0 && len(out.items) > out.first {
			s.resumeKey = bytes.Clone(iter.Key())
			return false, nil
		}
		if f.ptr.separated() {
			if err := s.prefetcher.prefetch(&s.store.valueFiles, iter); err != nil {
				return false, err
			}
		}
		item, err := s.store.toItem(&s.prefetcher, iter.Key(), value, f.ptr, &out.room)
		if err != nil {
			return false, err
		}
		out.items = append(out.items, item)
	}
	return true, diskio.WrapPebbleError(iter.Error())
}

// iterator returns an iterator at the next item. mu must be held.
func (s *diskSnapshot) iterator() (*pebble.Iterator, error) {
	if s.iter != nil {
		return s.iter, nil
	}
	prefix := appendPrefix(nil, snapshotKeySpaces[s.keySpaceIndex], s.partition, s.generation)
	iter, err := s.view.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	iter.SeekGE(s.resumeKey) // a key below the bounds means the first one
	s.iter, s.iterTimer = iter, time.AfterFunc(iteratorLifetime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.iterCloseErr = firstError(s.iterCloseErr, s.closeIterator())
	})
	return iter, nil
}

// closeIterator closes the iterator, if there is one. mu must be held.
func (s *diskSnapshot) closeIterator() error {
	iter := s.iter
	if iter == nil {
		return nil
	}
	s.iter = nil
	s.iterTimer.Stop()
	return diskio.WrapPebbleError(iter.Close())
}

func (s *diskSnapshot) Close() error {
	s.store.closeMu.RLock() // not while the store closes
	defer s.store.closeMu.RUnlock()
	return s.release()
}

func (s *diskSnapshot) release() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view == nil {
		return nil
	}
	err := firstError(s.closeIterator(), diskio.WrapPebbleError(s.view.Close()))
	s.view = nil
	s.store.mu.Lock()
	delete(s.store.snapshots, s)
	s.store.mu.Unlock()
	s.store.reclaimer.wake()
	return err
}

// closeSnapshots closes all open snapshots. closeMu must be held exclusively.
func (d *diskStore) closeSnapshots() error {
	d.mu.Lock()
	open := make([]*diskSnapshot, 0, len(d.snapshots))
	for s := range d.snapshots {
		open = append(open, s)
	}
	d.mu.Unlock()
	var err error
	for _, s := range open {
		err = firstError(err, s.release())
	}
	return err
}

func (d *diskStore) Size(id ring.PartitionID) uint64 {
	if d.rlockIfOpen() != nil {
		return 0
	}
	defer d.closeMu.RUnlock()
	n, err := d.estimateSize(id, d.generation(id))
	if d.handleReadError(err) != nil {
		return 0
	}
	return n
}

// estimateSize estimates the disk space of a generation's value files and records.
func (d *diskStore) estimateSize(id ring.PartitionID, generation uint32) (uint64, error) {
	all := d.valueSizes.get(makeGenerationID(id, generation))
	for _, space := range generationKeySpaces {
		prefix := appendPrefix(nil, space, id, generation)
		n, err := d.db.EstimateDiskUsage(prefix, prefixEnd(prefix))
		if err := d.tolerateLocalDamage(diskio.WrapPebbleError(err)); err != nil {
			return 0, err
		}
		all += n
	}
	return all, nil
}

func (d *diskStore) RetainMore(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.retainMore = on
}

// retention returns how long the log is kept at present. mu must be held.
func (d *diskStore) retention() wal.Retention {
	switch {
	case !d.retainMore || d.space.full.Load():
		return wal.Retention{Age: d.options.RetainFor, Bytes: d.options.RetainBytes}
	case d.space.isLow(): // the copies that leave a low disk must not make its log grow
		return wal.Retention{Age: math.MaxInt64, Bytes: d.options.RetainBytes}
	}
	return wal.Retention{Age: math.MaxInt64, Bytes: d.options.RetainMoreBytes}
}
