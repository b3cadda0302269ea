package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/internal/clusterlevel"
	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// Compactions write everything in Pebble several times. So a large value stays where the
// log has written it, and Pebble gets a pointer (value_pointer.go). The idea is from WiscKey (Lu et al., 2016).
//
//  1. Apply stages a pointer into the log. The record still has the version, the length and the attributes, so only a
//     read of the value itself follows the pointer.
//  2. The batch that takes a pointer to Pebble also sets the V record of its file.
//  3. When the log drops a segment that pointers refer to, the segment becomes a value file (value_files.go). By then,
//     all these pointers are durable in Pebble, and no new one can be made.
//  4. The collector deletes value files that no pointer refers to, and rewrites those with much garbage (gc_values.go).
//
// A pointer refers only to synced bytes. If an entry is applied before its sync, its value goes to Pebble like a small
// one. Snapshots contain the values themselves, and an install writes value files of its own (value_writer.go).
//
// Pebble can separate values itself, but version 2.1 panics if it rewrites a damaged blob file. A listing would also
// have to read each value for its version and attributes.

// separatedWeightDivisor is how many bytes of separated values count as one towards Options.FlushBytes. They take no memory,
// and each flush causes compactions of all pointers.
const separatedWeightDivisor = 4

// entryOrigin is where an applied entry is in the log. If file is 0, all its values stay in their records.
type entryOrigin struct {
	file              uint64
	offset            int64
	minSeparatedBytes int // length from which a value is separated
}

func (o entryOrigin) shouldSeparate(e *entry.Entry) bool {
	return o.file != 0 && len(e.Value) >= o.minSeparatedBytes
}

// entryOrigins are the origins of a batch; nil: all are zero.
type entryOrigins []entryOrigin

func (o entryOrigins) at(i int) entryOrigin {
	if o == nil {
		return entryOrigin{}
	}
	return o[i]
}

// hasLargeValue reports whether e writes a value of at least this length.
func hasLargeValue(e *entry.Entry, length int) bool {
	for i := range e.Parts {
		if len(e.Parts[i].Value) >= length {
			return true
		}
	}
	return len(e.Value) >= length
}

// locateValues returns the origins of the entries with large values. applyMu must be held until the batch is staged.
func (d *diskStore) locateValues(batch []Applied) entryOrigins {
	least := d.options.SeparateBytes
	if !d.valueSeparation.Load() || !slices.ContainsFunc(batch, func(a Applied) bool { return hasLargeValue(a.Entry, least) }) {
		return nil
	}
	found := make(entryOrigins, len(batch))
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, a := range batch {
		p := d.partitions.get(a.Partition)
		if p == nil || !p.log.contains(a.Entry.Seq) || !hasLargeValue(a.Entry, least) {
			continue
		}
		file, offset, first := d.log.HoldValues(*p.log.location(a.Entry.Seq))
		if first {
			d.valueFiles.add(file)
		}
		found[i] = entryOrigin{file: file, offset: offset, minSeparatedBytes: least}
	}
	return found
}

// flushWeight returns what an applied entry counts towards Options.FlushBytes.
func flushWeight(e *entry.Entry, o entryOrigin) int64 {
	value := len(e.Value)
	if o.shouldSeparate(e) {
		value /= separatedWeightDivisor
	}
	weight := int64(len(e.Key) + value + entryOverhead)
	for i := range e.Parts {
		weight += flushWeight(&e.Parts[i], o)
	}
	if e.Op == entry.OpPrepare {
		weight += int64(e.EncodedBytes())
	}
	return weight
}

// recordPointers adds the V records for staged records to b, and counts their values.
func (d *diskStore) recordPointers(b *pebble.Batch, id ring.PartitionID, p *stagedPartition) error {
	if !p.hasPointers {
		return nil
	}
	var files []uint64
	bytes := int64(0)
	for _, record := range p.values {
		if !isSeparated(record) {
			continue
		}
		at := pointerOf(record)
		bytes += int64(at.storedLength)
		if !slices.Contains(files, at.file) {
			files = append(files, at.file)
		}
	}
	d.valueSizes.add(makeGenerationID(id, p.generation), bytes)
	return addFileRecords(b, files)
}

func fileKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{keySpaceFile}, number)
}

// addFileRecords adds the V records of files to b.
func addFileRecords(b *pebble.Batch, files []uint64) error {
	for _, number := range files {
		if err := b.Set(fileKey(number), nil, nil); err != nil {
			return diskio.WrapPebbleError(err)
		}
	}
	return nil
}

// readFileRecords returns the numbers of all files with a V record.
func readFileRecords(db *pebble.DB) (numbers []uint64, err error) {
	iter, err := db.NewIter(&pebble.IterOptions{LowerBound: []byte{keySpaceFile}, UpperBound: []byte{keySpaceFile + 1}})
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	for valid := iter.First(); valid && err == nil; valid = iter.Next() {
		if key := iter.Key(); len(key) == len(fileKey(0)) {
			numbers = append(numbers, binary.BigEndian.Uint64(key[1:]))
		} else {
			err = fmt.Errorf("%w: record %x of a value file is malformed; %s", ErrCorrupt, key, diskio.CorruptionAdvice)
		}
	}
	return numbers, firstError(err, diskio.WrapPebbleError(iter.Error()), diskio.WrapPebbleError(iter.Close()))
}

// appendInline appends a separated record as if it contained its value. The checksum at its end is zero.
func appendInline(values valueSource, dst, record []byte, at valuePointer) ([]byte, error) {
	head := recordHeaderOf(record)
	start := len(dst)
	dst = append(slices.Grow(dst, len(head)+int(at.length)+crcBytes), head...)
	dst[start] = formatValue
	dst, err := values.appendValue(dst, at)
	return append(dst, make([]byte, crcBytes)...), err
}

// maybeEnableValueSeparation begins to separate values if the cluster level allows it.
func (d *diskStore) maybeEnableValueSeparation(s ring.Settings) error {
	if s.Level < clusterlevel.ValueFiles || d.valueSeparation.Load() {
		return nil
	}
	if err := d.valueFiles.prepareDirectory(); err != nil {
		return fmt.Errorf("store: %w", err)
	}
	d.valueSeparation.Store(true)
	return nil
}
