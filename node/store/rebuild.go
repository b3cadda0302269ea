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
func (d *disk) tables() tablerepair.Tables {
	return tablerepair.Tables{FS: d.options.FS, Dir: d.dataDir(), DB: d.db, Options: d.dataOptions, Excisions: &d.excisions}
}

// repairTables repairs the listed tables.
func (r *repairer) repairTables(ctx context.Context, from repair.Source) error {
	d, m := r.disk, &r.disk.damage
	m.mu.Lock()
	numbers := slices.Sorted(maps.Keys(m.tables))
	m.mu.Unlock()
	begin := func(s keyspan.Span) tablerepair.Rebuild {
		return &rebuild{repairer: r, source: from, span: s, values: newValueWriter(&d.files, d.log, &d.space, &d.options), tables: newTableWriter(d, 0, 0)}
	}
	repaired, err := d.tables().Repair(ctx, numbers, begin, func(number uint64) { m.change(func() { delete(m.tables, number) }) })
	m.repaired.Add(uint64(repaired))
	return err
}

// rebuild is the store's part in the repair of one range (tablerepair.Rebuild). It knows what the records mean.
type rebuild struct {
	*repairer
	source     repair.Source
	span       keyspan.Span
	values     valueWriter // has the large values of the patches
	lostValues bool        // a patch has a pointer to lostFile
	tables     *tableWriter
	frozen     []piece // as of Freeze
	read       tablerepair.Reader

	fetched, written int // bytes
}

// piece is the part of a range that lies in one key space of one generation of a partition.
type piece struct {
	span       keyspan.Span
	space      byte
	partition  ring.PartitionID
	generation uint32
	current    bool // otherwise a snapshot is being installed there
}

// pieces returns the pieces of the range that may have records which are still needed, in the order of their keys.
func (b *rebuild) pieces() (pieces []piece) {
	d, s := b.disk, b.span
	d.mu.Lock()
	defer d.mu.Unlock()
	add := func(id ring.PartitionID, generation uint32, current bool) {
		for _, space := range generationSpaces {
			if part := s.Within(spanOf(appendPrefix(nil, space, id, generation))); !part.Empty() {
				pieces = append(pieces, piece{part, space, id, generation, current})
			}
		}
	}
	for id, p := range d.partitions {
		if p != nil && p.run.last() > 0 {
			add(ring.PartitionID(id), p.generation, true)
		}
		if p != nil && p.complete > p.generation {
			add(ring.PartitionID(id), p.complete, false)
		}
	}
	for n := range d.installs {
		add(n.partition, n.generation, false)
	}
	slices.SortFunc(pieces, func(x, y piece) int { return bytes.Compare(x.span.From, y.span.From) })
	return pieces
}

func (b *rebuild) Replicated() (parts []keyspan.Span) {
	for _, p := range b.pieces() {
		if p.current && slices.Contains(itemSpaces[:], p.space) {
			parts = append(parts, p.span)
		}
	}
	return parts
}

// keySpaces are all key spaces, in their order.
var keySpaces = [...]byte{spaceData, spaceLog, spaceMeta, spacePending, spaceAnswer, spaceSizes, spaceAnswerTime, spaceFile, spaceExpiry}

// prepare makes the fetched values durable. It also flushes, with new M, L and S records if the range has any. Reads of
// these records then end in a new table, before they reach the damaged one.
func (b *rebuild) prepare() error {
	d := b.disk
	if err := b.values.sync(); err != nil {
		return err
	}
	batch := d.db.NewBatch()
	if err := markFiles(batch, b.values.numbers); err != nil {
		return firstError(err, batch.Close())
	}
	if err := d.commitStaged(batch); err != nil {
		return err
	}
	d.mu.Lock()
	for id, p := range d.partitions {
		if p != nil && b.span.Has(appendMetaKey(nil, ring.PartitionID(id))) {
			d.markDirty(ring.PartitionID(id))
		}
	}
	d.mu.Unlock()
	return d.stopOn(d.flush(true))
}

// Freeze takes the locks of all others that write to Pebble.
func (b *rebuild) Freeze(patches []tablerepair.Patch, replace func() error) error {
	if err := b.prepare(); err != nil {
		return err
	}
	d := b.disk
	for _, lock := range []sync.Locker{&d.collector.running, &d.installing, &d.flusher.flushing, &d.staged.flushing, &d.applying} {
		lock.Lock()
		defer lock.Unlock() //nolint:gocritic // all are held until the return
	}
	b.frozen = b.pieces()
	// The generations before the flips so far get no pieces. So these flips must survive a crash.
	if err := d.log.WaitDurable(d.log.Tail()); err != nil {
		return err
	}
	for _, p := range b.frozen {
		if err := d.flushPartition(p.partition); err != nil {
			return err
		}
	}
	for i := range patches {
		if err := b.advance(&patches[i]); err != nil {
			return err
		}
	}
	return replace()
}

func (b *rebuild) Write(read tablerepair.Reader) (paths []string, err error) {
	b.read = read
	for _, space := range keySpaces {
		if err := b.writeSpace(space); err != nil {
			return nil, err
		}
	}
	err = firstError(b.tables.end(), b.disk.flushData())
	return b.tables.paths, err
}

func (b *rebuild) End(err error) error {
	if err == nil {
		b.tables.paths = nil
		if b.lostValues {
			b.disk.damage.noteFile(lostFile)
		}
	}
	return b.disk.confine(firstError(err, b.values.seal(), b.tables.remove()))
}

func (b *rebuild) writeSpace(space byte) error {
	switch space {
	case spaceLog, spaceMeta, spaceSizes:
		return b.copyRecords(space)
	case spaceFile:
		return b.writeFiles()
	}
	for _, p := range b.frozen {
		var err error
		switch {
		case p.space != space:
		case space == spaceExpiry || space == spaceAnswerTime:
			err = b.writeIndex(p)
		default:
			err = b.visit(p.span, b.write)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// write adds a record to the tables.
func (b *rebuild) write(key, record []byte) error {
	const askEvery = 1 << 20
	before := b.written
	b.written += len(key) + len(record)
	if b.written > maxRebuildBytes {
		return repair.ErrTooLarge
	}
	if b.written/askEvery != before/askEvery {
		if err := b.checkRoom(); err != nil {
			return err
		}
	}
	return b.tables.add(key, record)
}

// copyRecords copies the records that prepare has written.
func (b *rebuild) copyRecords(space byte) error {
	d := b.disk
	var keys [][]byte
	if space == spaceLog || space == spaceSizes && d.separating.Load() {
		keys = append(keys, []byte{space})
	}
	d.mu.Lock()
	for id, p := range d.partitions {
		if p != nil && space == spaceMeta {
			keys = append(keys, appendMetaKey(nil, ring.PartitionID(id)))
		}
	}
	d.mu.Unlock()
	for _, key := range slices.DeleteFunc(keys, func(key []byte) bool { return !b.span.Has(key) }) {
		record, err := d.copyOfRecord(key)
		if err == nil && record != nil {
			err = firstError(checkRecord(key, record), b.write(key, record))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeFiles writes a V record for each file that may have pointers. The collector removes needless ones.
func (b *rebuild) writeFiles() error {
	files := &b.disk.files
	var keys [][]byte
	for _, file := range slices.Concat(files.inState(fileGrowing), files.inState(fileSealed)) {
		keys = append(keys, fileKey(file.number))
	}
	return b.writeKeys(b.span, keys)
}

// writeKeys writes empty records for those keys that are in s.
func (b *rebuild) writeKeys(s keyspan.Span, keys [][]byte) error {
	slices.SortFunc(keys, bytes.Compare)
	for _, key := range slices.CompactFunc(keys, bytes.Equal) {
		if !s.Has(key) {
			continue
		}
		if err := b.write(key, nil); err != nil {
			return err
		}
	}
	return nil
}

// writeIndex copies a piece of an index. If that is unreadable, it derives the index from the records that it refers to.
func (b *rebuild) writeIndex(p piece) error {
	var keys [][]byte
	err := b.visit(p.span, func(key, _ []byte) error {
		keys = append(keys, bytes.Clone(key))
		return nil
	})
	if diskio.Unreadable(err) {
		keys, err = b.deriveIndex(p)
	}
	if err != nil {
		return err
	}
	return b.writeKeys(p.span, keys)
}

func (b *rebuild) deriveIndex(p piece) (keys [][]byte, err error) {
	source := byte(spaceData)
	if p.space == spaceAnswerTime {
		source = spaceAnswer
	}
	err = b.visit(spanOf(appendPrefix(nil, source, p.partition, p.generation)), func(key, record []byte) (err error) {
		var index []byte
		if source == spaceAnswer {
			var a Answer
			err = decodeAnswer(key, record, &a)
			index = appendAnswerTime(nil, p.partition, p.generation, a.Millis, key[dataKeyPrefixBytes:])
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

// visit calls f for the records of s in order, and verifies their checksums.
func (b *rebuild) visit(s keyspan.Span, f func(key, record []byte) error) error {
	return b.read(s, func(key, record []byte) error {
		if len(record) > 0 { // index records are empty
			if err := checkRecord(key, record); err != nil {
				return err
			}
		}
		return f(key, record)
	})
}
