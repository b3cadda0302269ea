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

// iteratorFor is how long a snapshot uses one iterator, which keeps memtables in memory. With a new one for each chunk, a fifth of
// the time would go into seeks.
const iteratorFor = time.Second

// diskSnapshot reads a Pebble snapshot in chunks.
type diskSnapshot struct {
	disk       *disk
	partition  ring.PartitionID
	generation uint32
	seq        uint64
	epoch      ring.Epoch
	hybrid     uint64
	bytes      uint64
	number     uint64 // of this snapshot, in order of opening
	needsNoLog bool   // it is a Frozen; guarded by disk.mu

	mu    sync.Mutex // taken after disk.open and before disk.mu
	db    *view
	began *tableSizes // at the first call of Kept
	space int         // index in itemSpaces of the key space being read
	from  []byte      // key to continue at; nil: begin the key space

	iter    *pebble.Iterator // at from; nil: none
	expiry  *time.Timer      // closes iter
	ahead   valuesAhead
	expired error // of that
}

var _ Snapshot = (*diskSnapshot)(nil)

func (d *disk) Snapshot(id ring.PartitionID) (Snapshot, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.open.RUnlock()
	s, err := d.beginSnapshot(id)
	if err != nil {
		return nil, err
	}
	if s.bytes, err = d.size(id, s.generation, spaceData); err != nil { // the other spaces are small, but cost as much to estimate
		return nil, firstError(d.distrust(err), s.release())
	}
	return s, nil
}

// beginSnapshot takes the Pebble snapshot. Applies wait only for that.
func (d *disk) beginSnapshot(id ring.PartitionID) (*diskSnapshot, error) {
	defer d.resumeApplies()
	if err := d.holdApplies(id); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &diskSnapshot{disk: d, partition: id, generation: firstGeneration, db: d.newView()}
	d.files.limitView(s.db.number)
	if p := d.partitions.get(id); p != nil {
		s.generation, s.seq, s.epoch, s.hybrid = p.generation, p.applied, p.run.epochOf(p.applied), p.hybrid
	}
	d.snapshotCount++
	s.number = d.snapshotCount
	d.snapshots[s] = struct{}{}
	return s, nil
}

func (s *diskSnapshot) Seq() uint64          { return s.seq }
func (s *diskSnapshot) SeqEpoch() ring.Epoch { return s.epoch }
func (s *diskSnapshot) HybridTime() uint64   { return s.hybrid }
func (s *diskSnapshot) Bytes() uint64        { return s.bytes }

func (s *diskSnapshot) Next(dst []Item, maxBytes int) ([]Item, error) {
	return s.next(dst, maxBytes, nil)
}

// NextIn is Next for len(room) bytes, with items that lie in room. A sender that reuses it makes half as much garbage.
func (s *diskSnapshot) NextIn(dst []Item, room []byte) ([]Item, error) {
	return s.next(dst, len(room), room)
}

func (s *diskSnapshot) next(dst []Item, maxBytes int, room itemRoom) ([]Item, error) {
	if err := s.disk.enter(); err != nil {
		return dst, err
	}
	defer s.disk.open.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.db == nil {
		return dst, ErrClosed
	}
	before := len(dst)
	for s.space < len(itemSpaces) && len(dst) == before {
		var done bool
		var err error
		dst, done, err = s.readSpace(dst, maxBytes, &room)
		if done || err != nil {
			err = firstError(err, s.closeIterator())
		}
		if err = s.db.check(firstError(err, s.expired)); err != nil {
			return dst[:before], s.disk.distrust(fmt.Errorf("partition %d: %w", s.partition, err))
		}
		if done {
			s.space, s.from = s.space+1, nil
		}
	}
	return dst, nil
}

// readSpace continues in the current key space. done reports that it has reached the end.
func (s *diskSnapshot) readSpace(dst []Item, maxBytes int, room *itemRoom) (_ []Item, done bool, err error) {
	iter, err := s.iterator()
	if err != nil {
		return dst, false, err
	}
	for first := true; iter.Valid(); iter.Next() {
		value, err := iter.ValueAndErr()
		if err != nil {
			return dst, false, diskio.DataError(err)
		}
		var f found
		if isSeparated(value) {
			if err := f.decode(iter.Key(), value); err != nil {
				return dst, false, err
			}
		}
		maxBytes -= len(iter.Key()) + len(value) + f.length
		if maxBytes < 0 && !first {
			s.from = bytes.Clone(iter.Key())
			return dst, false, nil
		}
		if f.at.separated() {
			if err := s.ahead.prefetch(&s.disk.files, iter); err != nil {
				return dst, false, err
			}
		}
		item, err := s.disk.toItem(&s.ahead, iter.Key(), value, f.at, room)
		if err != nil {
			return dst, false, err
		}
		dst, first = append(dst, item), false
	}
	return dst, true, diskio.DataError(iter.Error())
}

// iterator returns an iterator at the next item. mu must be held.
func (s *diskSnapshot) iterator() (*pebble.Iterator, error) {
	if s.iter != nil {
		return s.iter, nil
	}
	prefix := appendPrefix(nil, itemSpaces[s.space], s.partition, s.generation)
	iter, err := s.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, diskio.DataError(err)
	}
	iter.SeekGE(s.from) // a key below the bounds means the first one
	s.iter, s.expiry = iter, time.AfterFunc(iteratorFor, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.expired = firstError(s.expired, s.closeIterator())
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
	s.expiry.Stop()
	return diskio.DataError(iter.Close())
}

func (s *diskSnapshot) Close() error {
	s.disk.open.RLock() // not while the store closes
	defer s.disk.open.RUnlock()
	return s.release()
}

func (s *diskSnapshot) release() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.db == nil {
		return nil
	}
	err := firstError(s.closeIterator(), diskio.DataError(s.db.Close()))
	s.db = nil
	s.disk.mu.Lock()
	delete(s.disk.snapshots, s)
	s.disk.mu.Unlock()
	s.disk.reclaimer.wake()
	return err
}

// closeSnapshots closes all open snapshots. open must be held exclusively.
func (d *disk) closeSnapshots() error {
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

func (d *disk) Size(id ring.PartitionID) uint64 {
	if d.enter() != nil {
		return 0
	}
	defer d.open.RUnlock()
	n, err := d.size(id, d.generation(id), generationSpaces[:]...)
	if d.distrust(err) != nil {
		return 0
	}
	return n
}

// size estimates the disk space of a generation's value files, and of its records in some key spaces.
func (d *disk) size(id ring.PartitionID, generation uint32, spaces ...byte) (uint64, error) {
	all := d.sizes.of(place(id, generation))
	for _, space := range spaces {
		prefix := appendPrefix(nil, space, id, generation)
		n, err := d.db.EstimateDiskUsage(prefix, prefixEnd(prefix))
		if err := d.unlessConfined(diskio.DataError(err)); err != nil {
			return 0, err
		}
		all += n
	}
	return all, nil
}

func (d *disk) RetainMore(on bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.retainMore = on
}

// retention returns how long the log is kept at present. mu must be held.
func (d *disk) retention() wal.Retention {
	switch {
	case !d.retainMore || d.space.full.Load():
		return wal.Retention{Age: d.options.RetainFor, Bytes: d.options.RetainBytes}
	case d.space.low(): // the copies that leave a low disk must not make its log grow
		return wal.Retention{Age: math.MaxInt64, Bytes: d.options.RetainBytes}
	}
	return wal.Retention{Age: math.MaxInt64, Bytes: d.options.RetainMoreBytes}
}
