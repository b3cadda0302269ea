package store

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/node/store/internal/wal"
	"github.com/kringdb/kring/ring"
)

// Each partition's data is stored under a generation. A snapshot is installed under the next generation. A flip record
// in the log makes that the current one, and all data under other generations obsolete. From then on:
//
//   - Reads, flushes and replay use only the current generation, so it does not matter when obsolete data is deleted.
//   - A flush deletes the generation that a flip or a drop has left. It first makes the flip or drop record durable.
//     One batch contains the deletion and the M record with the current generation.
//   - New deletes the data of all other generations. They belong to snapshots that were not completed or not flipped
//     to, and to interrupted deletions. New finds them in the data, not in the log.
//
// So the log need not keep RecordOpen for long, and a new generation is always empty.

// generationKeySpaces are the key spaces whose keys contain a generation.
var generationKeySpaces = [...]byte{keySpaceData, keySpaceExpiry, keySpacePending, keySpaceAnswer, keySpaceAnswerTime}

// obsoleteGeneration is a generation with obsolete data.
type obsoleteGeneration struct {
	partition  ring.PartitionID
	generation uint32
}

// markGenerationObsolete has the next flush delete a generation; 0: none. mu must be held.
func (d *diskStore) markGenerationObsolete(id ring.PartitionID, generation uint32) {
	if generation == 0 {
		return
	}
	d.obsoleteGenerations = append(d.obsoleteGenerations, obsoleteGeneration{partition: id, generation: generation})
	d.flusher.wake()
}

// dropObsoleteGenerations adds the deletion of obsoleteGenerations to b. mu must be held.
func (d *diskStore) dropObsoleteGenerations(b *pebble.Batch) error {
	for _, l := range d.obsoleteGenerations {
		if p := d.partitions.get(l.partition); p != nil && p.generation == l.generation {
			continue // never delete the current generation
		}
		if err := dropGeneration(b, l.partition, l.generation); err != nil {
			return err
		}
		d.deletedGenerations = append(d.deletedGenerations, deletedRange{partition: l.partition, fromGeneration: l.generation, toGeneration: l.generation + 1})
	}
	d.obsoleteGenerations = d.obsoleteGenerations[:0]
	return nil
}

// dropGeneration deletes a generation's data.
func dropGeneration(w pebble.Writer, p ring.PartitionID, generation uint32) error {
	for _, space := range generationKeySpaces {
		prefix := appendPrefix(nil, space, p, generation)
		if err := w.DeleteRange(prefix, prefixEnd(prefix), pebble.NoSync); err != nil {
			return diskio.WrapPebbleError(err)
		}
	}
	return nil
}

// deleteStaleGenerations deletes all generations that New finds, except the current ones. It takes one seek for each
// generation of each partition. Data that was deleted earlier may still take disk space, so it is scheduled for
// compaction as well (gc_tables_plan.go).
func (d *diskStore) deleteStaleGenerations() error {
	for id, p := range d.partitions {
		if p != nil && p.generation > firstGeneration {
			d.deletedGenerations = append(d.deletedGenerations, deletedRange{partition: ring.PartitionID(id), fromGeneration: 0, toGeneration: p.generation})
		}
	}
	b := d.db.NewBatch()
	for _, space := range generationKeySpaces {
		err := d.recordIfLocalDamage(d.deleteStaleInKeySpace(b, space))
		if isLocalDamage(err) {
			err = d.deleteStaleWithoutReading(b, space)
		}
		if err != nil {
			return firstError(err, b.Close())
		}
	}
	if b.Empty() {
		return b.Close()
	}
	return firstError(diskio.WrapPebbleError(b.Commit(pebble.NoSync)), b.Close())
}

// deleteStaleInKeySpace deletes the stale generations of a key space. On a cold disk, it searches several partitions at once.
func (d *diskStore) deleteStaleInKeySpace(b *pebble.Batch, space byte) error {
	bounds := [][]byte{{space}}
	for id := 1; id < len(d.partitions); id++ {
		if d.partitions[id] != nil {
			bounds = append(bounds, appendPrefix(nil, space, ring.PartitionID(id), 0))
		}
	}
	bounds = append(bounds, []byte{space + 1})
	stale := make([][]deletedRange, len(bounds)-1)
	unread := d.device.Each(len(stale), func(i int) (err error) {
		stale[i], err = d.staleGenerations(bounds[i], bounds[i+1])
		return err
	})
	for _, v := range slices.Concat(stale...) {
		prefix := appendPrefix(nil, space, v.partition, v.fromGeneration)
		if err := b.DeleteRange(prefix, prefixEnd(prefix), nil); err != nil {
			return diskio.WrapPebbleError(err)
		}
		d.deletedGenerations = append(d.deletedGenerations, v)
	}
	return unread
}

// staleGenerations returns the generations between two keys that are not current.
func (d *diskStore) staleGenerations(from, to []byte) (stale []deletedRange, _ error) {
	iter, err := d.db.NewIter(&pebble.IterOptions{LowerBound: from, UpperBound: to})
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	for valid := iter.First(); valid; {
		prefix := bytes.Clone(iter.Key())
		if len(prefix) < dataKeyPrefixBytes {
			return nil, firstError(iter.Close(), fmt.Errorf("%w: key %x in the data is too short; %s", ErrCorrupt, prefix, diskio.CorruptionAdvice))
		}
		prefix = prefix[:dataKeyPrefixBytes]
		id, generation := partitionOf(prefix), generationOf(prefix)
		current := uint32(firstGeneration)
		if p := d.partitions.get(id); p != nil {
			current = p.generation
		}
		if generation != current {
			stale = append(stale, deletedRange{partition: id, fromGeneration: generation, toGeneration: generation + 1})
		}
		valid = iter.SeekGE(prefixEnd(prefix))
	}
	return stale, firstError(diskio.WrapPebbleError(iter.Error()), diskio.WrapPebbleError(iter.Close()))
}

// deleteStaleWithoutReading is deleteStaleInKeySpace for a key space with a damaged table. It deletes everything between the current generations.
func (d *diskStore) deleteStaleWithoutReading(b *pebble.Batch, space byte) error {
	from := []byte{space}
	for id, p := range d.partitions {
		if p == nil {
			continue
		}
		current := appendPrefix(nil, space, ring.PartitionID(id), p.generation)
		if err := b.DeleteRange(from, current, nil); err != nil {
			return diskio.WrapPebbleError(err)
		}
		from = prefixEnd(current)
	}
	return diskio.WrapPebbleError(b.DeleteRange(from, []byte{space + 1}, nil))
}

// applyNewRecord is applyRecord with additional rules for new records. An old log need not follow them.
func applyNewRecord(p *partition, r *entry.Record, item wal.Location) error {
	switch r.Kind {
	case entry.RecordFlip:
		if err := p.checkFlip(r.Generation); err != nil {
			return err
		}
	case entry.RecordJump:
		if err := p.checkJump(); err != nil {
			return err
		}
	default:
	}
	return p.applyRecord(r, item)
}
