package store

import (
	"bytes"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// maxRebuildBytes limits the records that the repair of a range fetches, and those that it writes. The former are in
// memory, and applies wait for the latter. Separated values do not count. Pebble's largest tables have half of this size.
const maxRebuildBytes = 256 << 20

// rebuild writes all records of a range into new tables (repair_table.go).
type rebuild struct {
	*repairer
	span       span
	patches    []patch     // in the order of their keys
	values     valueWriter // has the large values of the patches
	lostValues bool        // a patch has a pointer to lostFile
	tables     *tableWriter

	fetched, written int // bytes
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
		if p != nil && b.span.has(appendMetaKey(nil, ring.PartitionID(id))) {
			d.markDirty(ring.PartitionID(id))
		}
	}
	d.mu.Unlock()
	return b.flush()
}

// finish writes the tables and replaces the range. Its locks keep out all others that write to Pebble.
func (b *rebuild) finish() error {
	d := b.disk
	d.collector.running.Lock()
	defer d.collector.running.Unlock()
	d.excisions.installs.Lock()
	defer d.excisions.installs.Unlock()
	d.flusher.flushing.Lock()
	defer d.flusher.flushing.Unlock()
	d.staged.flushing.Lock()
	defer d.staged.flushing.Unlock()
	d.applying.Lock()
	defer d.applying.Unlock()
	pieces := b.piecesOf(b.span)
	if err := b.settle(pieces); err != nil {
		return err
	}
	for _, space := range keySpaces {
		if err := b.writeSpace(space, pieces); err != nil {
			return err
		}
	}
	if err := firstError(b.tables.end(), d.flushData()); err != nil {
		return err
	}
	if err := d.excisions.replace(d.db, b.span, b.tables.paths); err != nil {
		return err
	}
	b.tables.paths = nil // Pebble has taken the files
	if b.lostValues {
		d.damage.noteFile(lostFile)
	}
	return nil
}

// settle brings Pebble and the patches to the applied position.
func (b *rebuild) settle(pieces []piece) error {
	d := b.disk
	// The generations before the flips so far get no pieces. So these flips must survive a crash.
	if err := d.log.WaitDurable(d.log.Tail()); err != nil {
		return err
	}
	for _, p := range pieces {
		if err := d.flushPartition(p.partition); err != nil {
			return err
		}
	}
	for i := range b.patches {
		if err := b.patches[i].advance(d); err != nil {
			return err
		}
	}
	return nil
}

func (b *rebuild) writeSpace(space byte, pieces []piece) error {
	switch space {
	case spaceLog, spaceMeta, spaceSizes:
		return b.copyRecords(space)
	case spaceFile:
		return b.writeFiles()
	}
	for _, p := range pieces {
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
	for _, key := range slices.DeleteFunc(keys, func(key []byte) bool { return !b.span.has(key) }) {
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
func (b *rebuild) writeKeys(s span, keys [][]byte) error {
	slices.SortFunc(keys, bytes.Compare)
	for _, key := range slices.CompactFunc(keys, bytes.Equal) {
		if !s.has(key) {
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
		if p.has(index) {
			keys = append(keys, index)
		}
		return err
	})
	return keys, err
}

// visit calls f for the records of s in order. It takes them from the patches, and from Pebble where there is none.
func (b *rebuild) visit(s span, f func(key, record []byte) error) error {
	for i := range b.patches {
		p := &b.patches[i]
		covered := s.within(p.span)
		if covered.empty() {
			continue
		}
		if err := b.visitLocal(span{s.from, covered.from}, f); err != nil {
			return err
		}
		for _, name := range slices.Sorted(maps.Keys(p.records)) {
			if key := []byte(name); covered.has(key) {
				resum(key, p.records[name])
				if err := f(key, p.records[name]); err != nil {
					return err
				}
			}
		}
		s.from = covered.to
	}
	return b.visitLocal(s, f)
}

func (b *rebuild) visitLocal(s span, f func(key, record []byte) error) (err error) {
	if s.empty() {
		return nil
	}
	iter, err := b.disk.db.NewIter(&pebble.IterOptions{LowerBound: s.from, UpperBound: s.to})
	if err != nil {
		return diskio.DataError(err)
	}
	defer func() { err = firstError(err, diskio.DataError(iter.Close())) }()
	for valid := iter.First(); valid; valid = iter.Next() {
		record, err := iter.ValueAndErr()
		if err == nil && len(record) > 0 {
			err = checkRecord(iter.Key(), record)
		}
		if err == nil {
			err = f(iter.Key(), record)
		}
		if err != nil {
			return diskio.DataError(err)
		}
	}
	return diskio.DataError(iter.Error())
}
