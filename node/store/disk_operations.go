package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/replayed"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// rlockIfOpen begins a call that uses the files. It fails if the store is closed or has stopped. If it succeeds, the caller
// must end the call with d.closeMu.RUnlock.
func (d *diskStore) rlockIfOpen() error {
	d.closeMu.RLock()
	select {
	case <-d.log.Failed():
		d.closeMu.RUnlock()
		return d.log.Err()
	default:
	}
	if d.closing.Load() {
		d.closeMu.RUnlock()
		return ErrClosed
	}
	return nil
}

func (d *diskStore) Recovered() []entry.Recovered { return d.recovered }

func (d *diskStore) Start(onSynced func(Position, error)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.onSynced, d.recoveredLoaded = onSynced, true
	d.replayedRequests = replayed.RequestIndex{}
}

func (d *diskStore) Append(records []entry.Record) Position {
	position := d.enqueue(records)
	d.log.Wake()
	return position
}

func (d *diskStore) enqueue(records []entry.Record) Position {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.recoveredLoaded = true
	batch := d.log.Begin()
	defer batch.End()
	last, open := batch.Position()
	position := Position(last) + Position(len(records))
	if !open {
		return position
	}
	for i := range records {
		r := &records[i]
		p := d.partitions.getOrCreate(r.Partition)
		generation, previous, opened := p.generationOf(r), p.generation, p.openGeneration
		// Check the rules first, so that no record that breaks them is queued. The address is known only afterwards.
		if err := applyNewRecord(p, r, wal.Location{}); err != nil {
			panic(fmt.Sprintf("store: partition %d: %v", r.Partition, err))
		}
		at := batch.Add(r, generation)
		switch r.Kind {
		case entry.RecordEntry:
			*p.log.location(r.Seq) = at
		case entry.RecordPromise, entry.RecordJump:
			d.markDirty(r.Partition)
		case entry.RecordOpen, entry.RecordDrop:
			d.markGenerationObsolete(r.Partition, opened)
		case entry.RecordFlip:
			d.markGenerationObsolete(r.Partition, previous)
			d.publishGeneration(r.Partition, p)
			d.markDirty(r.Partition)
		}
	}
	return position
}

func (d *diskStore) Entries(id ring.PartitionID, from, to uint64, maxBytes int) ([][]byte, error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer d.closeMu.RUnlock()
	d.mu.Lock()
	p := d.partitions.get(id)
	if p == nil || !p.log.contains(from) {
		defer d.mu.Unlock()
		return nil, errTrimmed(id, p, from)
	}
	var locations []wal.Location
	for seq := from; seq <= min(to, p.log.lastSeq()); seq++ {
		at := *p.log.location(seq)
		maxBytes -= at.Bytes()
		if maxBytes < 0 && len(locations) > 0 {
			break
		}
		locations = append(locations, at)
	}
	readings, applied := d.log.Pin(locations), p.appliedSeq
	d.mu.Unlock()
	out, err := d.log.Load(readings)
	if failed := new(wal.ReadError); errors.As(err, &failed) && from+uint64(failed.Index) <= applied {
		return nil, d.handleAppliedReadError(err)
	}
	return out, d.handleReadError(err)
}

// entryOverhead is the approximate size of an entry in the log or a memtable, without its key and value.
const entryOverhead = 64

func (d *diskStore) Apply(batch []Applied) error {
	if err := d.rlockIfOpen(); err != nil {
		return err
	}
	defer d.closeMu.RUnlock()
	if err := d.maybeFlushStaged(); err != nil {
		return err
	}
	d.applyMu.RLock()
	defer d.applyMu.RUnlock()
	origins := d.locateValues(batch)
	d.stage(batch, origins)
	if err := d.answers.writeAnswers(batch); err != nil {
		return err
	}
	d.recordApplied(batch, origins)
	d.Pacer().RecordRequest()
	return nil
}

// recordApplied raises appliedSeq once the data is visible.
func (d *diskStore) recordApplied(batch []Applied, origins entryOrigins) {
	if d.space.isLowOrUnknown() {
		origins = nil // only a flush lets the log shrink
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range batch {
		id, e := batch[i].Partition, batch[i].Entry
		p := d.partitions.getOrCreate(id)
		if err := p.checkApply(e.Seq); err != nil {
			panic(fmt.Sprintf("store: partition %d: %v", id, err))
		}
		p.recordApplied(e)
		d.markDirty(id)
		d.dirtyBytes += flushWeight(e, origins.at(i))
	}
	d.pacing.dirtyPercent.Store(100 * d.dirtyBytes / d.flushThreshold)
	if ended := d.advanceReplay(len(batch)); ended || d.dirtyBytes >= d.flushThreshold {
		d.pacing.flushCanWait.Store(false)
		notify(d.flusher.flushNowCh)
	}
}

func (d *diskStore) Get(p ring.PartitionID, key []byte) (Value, bool, error) {
	v, _, ok, err := d.get(p, key, true)
	return v, ok, err
}

func (d *diskStore) Head(p ring.PartitionID, key []byte) (Value, int, bool, error) {
	return d.get(p, key, false)
}

func (d *diskStore) get(p ring.PartitionID, key []byte, wantValue bool) (v Value, length int, ok bool, err error) {
	if err := d.rlockIfOpen(); err != nil {
		return Value{}, 0, false, err
	}
	defer d.closeMu.RUnlock()
	return d.lookup(p, key, wantValue)
}

func (d *diskStore) handleCorruptRecord(p ring.PartitionID, err error) error {
	return d.handleReadError(fmt.Errorf("partition %d: %w; %s", p, err, diskio.CorruptionAdvice))
}

func (d *diskStore) Count(id ring.PartitionID) (Copy, error) {
	if err := d.rlockIfOpen(); err != nil {
		return Copy{}, err
	}
	defer d.closeMu.RUnlock()
	defer d.valueFiles.endView(d.valueFiles.beginView())
	c, iter, err := d.beginCount(id)
	if err != nil {
		return Copy{}, err
	}
	if err := d.countData(iter, &c); err != nil {
		return Copy{}, d.handleReadError(fmt.Errorf("partition %d: %w", id, err))
	}
	return c, nil
}

// beginCount returns the state of a partition's copy, and an iterator over the data of exactly this state.
func (d *diskStore) beginCount(id ring.PartitionID) (c Copy, _ *pebble.Iterator, err error) {
	defer d.resumeApplies()
	if err := d.pauseAppliesAndFlush(id); err != nil {
		return Copy{}, nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	c.Partition = id
	generation := uint32(firstGeneration)
	if p := d.partitions.get(id); p != nil {
		p.fillCopy(&c)
		generation = p.generation
	}
	prefix := appendPrefix(nil, keySpaceData, id, generation)
	iter, err := d.db.NewIter(&pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	return c, iter, diskio.WrapPebbleError(err)
}

// LogStats returns only the figures of the log. Unlike Stats, it never waits for Pebble.
func (d *diskStore) LogStats() Stats {
	l := d.log.Stats()
	return Stats{
		LogBytes: l.Bytes, Syncs: l.Syncs, Records: l.Appended, SyncP99: l.SyncP99,
		Appended: Position(l.Appended), Synced: Position(l.Synced), Unsynced: l.Unsynced,
	}
}

func (d *diskStore) Stats() Stats {
	s := d.LogStats()
	s.CacheHits, s.CacheMisses = d.cache.hits.Load(), d.cache.misses.Load()
	s.FreeBytes = d.space.freeBytes()
	if d.rlockIfOpen() == nil {
		_, valueBytes := d.valueFiles.usage()
		s.DataBytes, s.Compacting = d.space.dbSize.Read(d.db.Metrics)
		s.DataBytes += uint64(valueBytes)
		d.closeMu.RUnlock()
	}
	return s
}

func (d *diskStore) Full() bool { return d.space.full.Load() }

func (d *diskStore) Flush() error {
	if err := d.rlockIfOpen(); err != nil {
		return err
	}
	defer d.closeMu.RUnlock()
	return d.stopOnError(d.flush(false))
}

func errTrimmed(id ring.PartitionID, p *partition, seq uint64) error {
	if p == nil {
		return fmt.Errorf("%w: partition %d has no log", ErrTrimmed, id)
	}
	return fmt.Errorf("%w: partition %d: entry %d, held are %d to %d", ErrTrimmed, id, seq, p.log.trimSeq+1, p.log.lastSeq())
}
