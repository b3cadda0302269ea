package store

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/keyspan"
	"github.com/kringdb/kring/node/store/internal/tablerepair"
	"github.com/kringdb/kring/ring"
)

// maxRebuildBytes limits the records that the repair of a range fetches, and those that it writes. The former are in
// memory, and applies wait for the latter. Separated values do not count. Pebble's largest tables have half of this size.
const maxRebuildBytes = 256 << 20

// tables returns Pebble's tables, for checks and repairs.
func (d *diskStore) tables() tablerepair.Tables {
	return tablerepair.Tables{FS: d.options.FS, Dir: d.dataDir(), DB: d.db, Options: d.pebbleOptions, Excisions: &d.excisions}
}

func (r *repairer) repairTables(ctx context.Context, from repair.Source) error {
	d, m := r.store, &r.store.damage
	m.mu.Lock()
	numbers := slices.Sorted(maps.Keys(m.tables))
	m.mu.Unlock()
	begin := func(s keyspan.Span) tablerepair.Rebuild {
		return &rangeRebuild{repairer: r, source: from, span: s, values: newValueWriter(&d.valueFiles, d.log, &d.space, &d.options), tables: newTableWriter(d, 0, 0)}
	}
	repaired, err := d.tables().Repair(ctx, numbers, begin, func(number uint64) { m.update(func() { delete(m.tables, number) }) })
	m.repairedCount.Add(uint64(repaired))
	return err
}

// rangeRebuild is the store's part in the repair of one range (tablerepair.Rebuild). It knows what the records mean.
type rangeRebuild struct {
	*repairer
	source        repair.Source
	span          keyspan.Span
	values        valueWriter // has the large values of the patches
	hasLostValues bool        // a patch has a pointer to lostFileNumber
	tables        *tableWriter
	frozenSpans   []generationSpan // liveSpans as of Freeze
	read          tablerepair.Reader

	fetchedBytes, writtenBytes int
}

// generationSpan is the part of a range that lies in one key space of one generation of a partition.
type generationSpan struct {
	span       keyspan.Span
	keySpace   byte
	partition  ring.PartitionID
	generation uint32
	current    bool // otherwise a snapshot is being installed there
}

// liveSpans returns the spans of the range that may have records which are still needed, in the order of their keys.
func (r *rangeRebuild) liveSpans() (pieces []generationSpan) {
	d, s := r.store, r.span
	d.mu.Lock()
	defer d.mu.Unlock()
	add := func(id ring.PartitionID, generation uint32, current bool) {
		for _, space := range generationKeySpaces {
			if part := s.Intersect(prefixSpan(appendPrefix(nil, space, id, generation))); !part.Empty() {
				pieces = append(pieces, generationSpan{part, space, id, generation, current})
			}
		}
	}
	for id, p := range d.partitions {
		if p != nil && p.log.lastSeq() > 0 {
			add(ring.PartitionID(id), p.generation, true)
		}
		if p != nil && p.installedGeneration > p.generation {
			add(ring.PartitionID(id), p.installedGeneration, false)
		}
	}
	for n := range d.installs {
		add(n.partition, n.generation, false)
	}
	slices.SortFunc(pieces, func(x, y generationSpan) int { return bytes.Compare(x.span.From, y.span.From) })
	return pieces
}

func (r *rangeRebuild) ReplicatedSpans() (parts []keyspan.Span) {
	for _, p := range r.liveSpans() {
		if p.current && slices.Contains(snapshotKeySpaces[:], p.keySpace) {
			parts = append(parts, p.span)
		}
	}
	return parts
}

// keySpaces are all key spaces, in their order.
var keySpaces = [...]byte{keySpaceData, keySpaceLog, keySpaceMeta, keySpacePending, keySpaceAnswer, keySpaceSizes, keySpaceAnswerTime, keySpaceFile, keySpaceExpiry}

// prepare makes the fetched values durable. It also flushes, with new M, L and S records if the range has any. Reads of
// these records then end in a new table, before they reach the damaged one.
func (r *rangeRebuild) prepare() error {
	d := r.store
	if err := r.values.sync(); err != nil {
		return err
	}
	batch := d.db.NewBatch()
	if err := addFileRecords(batch, r.values.fileNumbers); err != nil {
		return firstError(err, batch.Close())
	}
	if err := d.commitBatch(batch); err != nil {
		return err
	}
	d.mu.Lock()
	for id, p := range d.partitions {
		if p != nil && r.span.Has(appendMetaKey(nil, ring.PartitionID(id))) {
			d.markDirty(ring.PartitionID(id))
		}
	}
	d.mu.Unlock()
	return d.stopOnError(d.flush(true))
}

// Freeze takes the locks of all others that write to Pebble.
func (r *rangeRebuild) Freeze(patches []tablerepair.Patch, replace func() error) error {
	if err := r.prepare(); err != nil {
		return err
	}
	d := r.store
	for _, lock := range []sync.Locker{&d.collector.roundMu, &d.installMu, &d.flusher.flushMu, &d.staged.flushMu, &d.applyMu} {
		lock.Lock()
		defer lock.Unlock() //nolint:gocritic // all are held until the return
	}
	r.frozenSpans = r.liveSpans()
	// The generations before the flips so far get no spans. So these flips must survive a crash.
	if err := d.log.WaitDurable(d.log.EndAddress()); err != nil {
		return err
	}
	for _, p := range r.frozenSpans {
		if err := d.flushPartition(p.partition); err != nil {
			return err
		}
	}
	for i := range patches {
		if err := r.catchUpPatch(&patches[i]); err != nil {
			return err
		}
	}
	return replace()
}

func (r *rangeRebuild) Write(read tablerepair.Reader) (paths []string, err error) {
	r.read = read
	for _, space := range keySpaces {
		if err := r.writeKeySpace(space); err != nil {
			return nil, err
		}
	}
	err = firstError(r.tables.sync(), r.store.flushMemtables())
	return r.tables.paths, err
}

func (r *rangeRebuild) End(err error) error {
	if err == nil {
		r.tables.paths = nil
		if r.hasLostValues {
			r.store.damage.recordFile(lostFileNumber)
		}
	}
	return r.store.recordIfLocalDamage(firstError(err, r.values.seal(), r.tables.remove()))
}

func (r *rangeRebuild) writeKeySpace(space byte) error {
	switch space {
	case keySpaceLog, keySpaceMeta, keySpaceSizes:
		return r.copyRecords(space)
	case keySpaceFile:
		return r.writeFileRecords()
	}
	for _, p := range r.frozenSpans {
		var err error
		switch {
		case p.keySpace != space:
		case space == keySpaceExpiry || space == keySpaceAnswerTime:
			err = r.writeIndex(p)
		default:
			err = r.forEachRecord(p.span, r.write)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write adds a record to the tables.
func (r *rangeRebuild) write(key, record []byte) error {
	const spaceCheckBytes = 1 << 20
	before := r.writtenBytes
	r.writtenBytes += len(key) + len(record)
	if r.writtenBytes > maxRebuildBytes {
		return repair.ErrTooLarge
	}
	if r.writtenBytes/spaceCheckBytes != before/spaceCheckBytes {
		if err := r.checkFreeSpace(); err != nil {
			return err
		}
	}
	return r.tables.add(key, record)
}

// copyRecords copies the records that prepare has written.
func (r *rangeRebuild) copyRecords(space byte) error {
	d := r.store
	var keys [][]byte
	if space == keySpaceLog || space == keySpaceSizes && d.valueSeparation.Load() {
		keys = append(keys, []byte{space})
	}
	d.mu.Lock()
	for id, p := range d.partitions {
		if p != nil && space == keySpaceMeta {
			keys = append(keys, appendMetaKey(nil, ring.PartitionID(id)))
		}
	}
	d.mu.Unlock()
	for _, key := range slices.DeleteFunc(keys, func(key []byte) bool { return !r.span.Has(key) }) {
		record, err := d.copyOfRecord(key)
		if err == nil && record != nil {
			err = firstError(checkRecord(key, record), r.write(key, record))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeFileRecords writes a V record for each file that may have pointers. The collector removes needless ones.
func (r *rangeRebuild) writeFileRecords() error {
	files := &r.store.valueFiles
	var keys [][]byte
	for _, file := range slices.Concat(files.inState(fileGrowing), files.inState(fileSealed)) {
		keys = append(keys, fileKey(file.number))
	}
	return r.writeKeys(r.span, keys)
}

// writeKeys writes empty records for those keys that are in s.
func (r *rangeRebuild) writeKeys(s keyspan.Span, keys [][]byte) error {
	slices.SortFunc(keys, bytes.Compare)
	for _, key := range slices.CompactFunc(keys, bytes.Equal) {
		if !s.Has(key) {
			continue
		}
		if err := r.write(key, nil); err != nil {
			return err
		}
	}
	return nil
}

// writeIndex copies a piece of an index. If that is unreadable, it derives the index from the records that it refers to.
func (r *rangeRebuild) writeIndex(p generationSpan) error {
	var keys [][]byte
	err := r.forEachRecord(p.span, func(key, _ []byte) error {
		keys = append(keys, bytes.Clone(key))
		return nil
	})
	if diskio.IsUnreadable(err) {
		keys, err = r.deriveIndex(p)
	}
	if err != nil {
		return err
	}
	return r.writeKeys(p.span, keys)
}

func (r *rangeRebuild) deriveIndex(p generationSpan) (keys [][]byte, err error) {
	source := byte(keySpaceData)
	if p.keySpace == keySpaceAnswerTime {
		source = keySpaceAnswer
	}
	err = r.forEachRecord(prefixSpan(appendPrefix(nil, source, p.partition, p.generation)), func(key, record []byte) (err error) {
		var index []byte
		if source == keySpaceAnswer {
			var a Answer
			err = decodeAnswer(key, record, &a)
			index = appendAnswerTimeKey(nil, p.partition, p.generation, a.Millis, key[dataKeyPrefixBytes:])
		} else {
			var v Value
			_, err = decodeRecord(key, record, &v)
			if v.Attributes.ExpiresMillis != 0 {
				index = appendExpiryKey(nil, p.partition, p.generation, v.Attributes.ExpiresMillis, key[dataKeyPrefixBytes:])
			}
		}
		if p.span.Has(index) {
			keys = append(keys, index)
		}
		return err
	})
	return keys, err
}

// forEachRecord calls f for the records of s in order, and verifies their checksums.
func (r *rangeRebuild) forEachRecord(s keyspan.Span, f func(key, record []byte) error) error {
	return r.read(s, func(key, record []byte) error {
		if len(record) > 0 { // index records are empty
			if err := checkRecord(key, record); err != nil {
				return err
			}
		}
		return f(key, record)
	})
}
