package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// enter begins a call that uses the files. It fails if the store is closed or has stopped. If it succeeds, the caller
// must end the call with d.open.RUnlock.
func (d *disk) enter() error {
	d.open.RLock()
	select {
	case <-d.log.Failed():
		d.open.RUnlock()
		return d.log.Err()
	default:
	}
	if d.closing.Load() {
		d.open.RUnlock()
		return ErrClosed
	}
	return nil
}

func (d *disk) Recovered() []entry.Recovered { return d.recovered }

func (d *disk) Start(onSynced func(Position, error)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.onSynced, d.loaded = onSynced, true
	d.requests = replayed.Notes{}
}

func (d *disk) Append(records []entry.Record) Position {
	position := d.enqueue(records)
	d.log.Wake()
	return position
}

func (d *disk) enqueue(records []entry.Record) Position {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.loaded = true
	batch := d.log.Begin()
	defer batch.End()
	last, open := batch.Position()
	position := Position(last) + Position(len(records))
	if !open {
		return position
	}
	for i := range records {
		r := &records[i]
		p := d.partitions.make(r.Partition)
		generation, previous, opened := p.generationOf(r), p.generation, p.next
		// Check the rules first, so that no record that breaks them is queued. The address is known only afterwards.
		if err := mustFollow(p, r, wal.Location{}); err != nil {
			panic(fmt.Sprintf("store: partition %d: %v", r.Partition, err))
		}
		at := batch.Add(r, generation)
		switch r.Kind {
		case entry.RecordEntry:
			*p.run.at(r.Seq) = at
		case entry.RecordPromise, entry.RecordJump:
			d.markDirty(r.Partition)
		case entry.RecordOpen, entry.RecordDrop:
			d.leave(r.Partition, opened)
		case entry.RecordFlip:
			d.leave(r.Partition, previous)
			d.publishGeneration(r.Partition, p)
			d.markDirty(r.Partition)
		}
	}
	return position
}

func (d *disk) Entries(id ring.PartitionID, from, to uint64, maxBytes int) ([][]byte, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.open.RUnlock()
	d.mu.Lock()
	p := d.partitions.get(id)
	if p == nil || !p.run.holds(from) {
		defer d.mu.Unlock()
		return nil, errTrimmed(id, p, from)
	}
	var locations []wal.Location
	for seq := from; seq <= min(to, p.run.last()); seq++ {
		at := *p.run.at(seq)
		maxBytes -= at.Bytes()
		if maxBytes < 0 && len(locations) > 0 {
			break
		}
		locations = append(locations, at)
	}
	readings, applied := d.log.Pin(locations), p.applied
	d.mu.Unlock()
	out, err := d.log.Load(readings)
	if failed := new(wal.ReadError); errors.As(err, &failed) && from+uint64(failed.Index) <= applied {
		return nil, d.distrustApplied(err)
	}
	return out, d.distrust(err)
}

// entryOverhead is the approximate size of an entry in the log or a memtable, without its key and value.
const entryOverhead = 64

func (d *disk) Apply(batch []Applied) error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.open.RUnlock()
	if err := d.limitStaged(); err != nil {
		return err
	}
	d.applying.RLock()
	defer d.applying.RUnlock()
	origins := d.locate(batch)
	d.stage(batch, origins)
	if err := d.answers.store(batch); err != nil {
		return err
	}
	d.noteApplied(batch, origins)
	d.Pacer().NoteRequest()
	return nil
}

// noteApplied raises applied once the data is visible.
func (d *disk) noteApplied(batch []Applied, origins origins) {
	if d.space.scarce() {
		origins = nil // only a flush lets the log shrink
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range batch {
		id, e := batch[i].Partition, batch[i].Entry
		p := d.partitions.make(id)
		if err := p.mayApply(e.Seq); err != nil {
			panic(fmt.Sprintf("store: partition %d: %v", id, err))
		}
		p.noteApplied(e)
		d.markDirty(id)
		d.dirtyBytes += flushWeight(e, origins.of(i))
	}
	if ended := d.replayEnds(len(batch)); ended || d.dirtyBytes >= d.flushBytes {
		d.background.unhurried.Store(false)
		notify(d.flusher.full)
	}
}

func (d *disk) Get(p ring.PartitionID, key []byte) (Value, bool, error) {
	v, _, ok, err := d.get(p, key, true)
	return v, ok, err
}

func (d *disk) Head(p ring.PartitionID, key []byte) (Value, int, bool, error) {
	return d.get(p, key, false)
}

func (d *disk) get(p ring.PartitionID, key []byte, wantValue bool) (v Value, length int, ok bool, err error) {
	if err := d.enter(); err != nil {
		return Value{}, 0, false, err
	}
	defer d.open.RUnlock()
	return d.lookup(p, key, wantValue)
}

func (d *disk) distrustRecord(p ring.PartitionID, err error) error {
	return d.distrust(fmt.Errorf("partition %d: %w; %s", p, err, diskio.Advice))
}

func (d *disk) Count(id ring.PartitionID) (Copy, error) {
	if err := d.enter(); err != nil {
		return Copy{}, err
	}
	defer d.open.RUnlock()
	defer d.files.endView(d.files.beginView())
	c, iter, err := d.beginCount(id)
	if err != nil {
		return Copy{}, err
	}
	if err := d.countData(iter, &c); err != nil {
		return Copy{}, d.distrust(fmt.Errorf("partition %d: %w", id, err))
	}
	return c, nil
}

// beginCount returns the state of a partition's copy, and an iterator over the data of exactly this state.
func (d *disk) beginCount(id ring.PartitionID) (c Copy, _ *pebble.Iterator, err error) {
	defer d.resumeApplies()
	if err := d.holdApplies(id); err != nil {
		return Copy{}, nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	c.Partition = id
	generation := uint32(firstGeneration)
	if p := d.partitions.get(id); p != nil {
		p.describe(&c)
		generation = p.generation
	}
	prefix := appendPrefix(nil, spaceData, id, generation)
	iter, err := d.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	return c, iter, diskio.DataError(err)
}

// LogStats returns only the figures of the log. Unlike Stats, it never waits for Pebble.
func (d *disk) LogStats() Stats {
	l := d.log.Stats()
	return Stats{
		LogBytes: l.Bytes, Syncs: l.Syncs, Records: l.Appended, SyncP99: l.SyncP99,
		Appended: Position(l.Appended), Synced: Position(l.Synced), Unsynced: l.Unsynced,
	}
}

func (d *disk) Stats() Stats {
	s := d.LogStats()
	s.CacheHits, s.CacheMisses = d.cache.hits.Load(), d.cache.misses.Load()
	s.FreeBytes = d.space.freeBytes()
	if d.enter() == nil {
		_, valueBytes := d.files.usage()
		m := d.db.Metrics()
		s.DataBytes, s.Compacting = m.DiskSpaceUsage()+uint64(valueBytes), m.Compact.NumInProgress+m.Flush.NumInProgress > 0
		d.open.RUnlock()
	}
	return s
}

func (d *disk) Full() bool { return d.space.full.Load() }

func (d *disk) Flush() error {
	if err := d.enter(); err != nil {
		return err
	}
	defer d.open.RUnlock()
	return d.stopOn(d.flush(false))
}

func errTrimmed(id ring.PartitionID, p *partition, seq uint64) error {
	if p == nil {
		return fmt.Errorf("%w: partition %d has no log", ErrTrimmed, id)
	}
	return fmt.Errorf("%w: partition %d: entry %d, held are %d to %d", ErrTrimmed, id, seq, p.run.trim+1, p.run.last())
}
