package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// The X records are the index of expiries. The batch that takes a staged value to Pebble also sets its X record. So all
// renewals of a key between two flushes leave one record, and each value in Pebble that expires has its record.
//
// No write reads the value that it replaces, so the former record becomes stale. Expired deletes the stale records whose
// time has come, and the pruner deletes the others (gc_expiries.go). Both let no flush of the partition come between the
// comparison and the deletion. If a key gets the same expiry again, its record is therefore set after the deletion.

const (
	// expiryScanFactor is how many index records Expired reads for each key that is wanted, because some of them are stale.
	expiryScanFactor = 8
	// expiryHorizonMillis is how far Expired looks ahead for the next expiry, in milliseconds. Renewals leave tombstones in the
	// future of the index, and each call would otherwise step over all of them.
	expiryHorizonMillis = 60_000
)

// expiryIndex is what the store knows about the X records of a partition's generation. stagingBuffer.flushMu guards it.
type expiryIndex struct {
	generation      uint32
	lowerBound      []byte // no record has a lower key, so a search skips the tombstones of earlier ones
	maxExpiryMillis uint64 // no record has a later time; math.MaxUint64: unknown
	flushCount      uint64 // flushes of the partition's staged data

	recordCountKnown  bool // the pruner has visited this generation since the start
	recordCount       int  // an upper bound; valid if recordCountKnown
	changesSincePrune int  // keys that were flushed since that visit; each may have made one record stale
}

// expiryIndexOf returns the state of a generation's index. stagingBuffer.flushMu must be held.
func (d *diskStore) expiryIndexOf(id ring.PartitionID, generation uint32) *expiryIndex {
	x := d.expiryIndexes[id]
	if x == nil || x.generation != generation {
		x = &expiryIndex{generation: generation, lowerBound: appendPrefix(nil, keySpaceExpiry, id, generation), maxExpiryMillis: math.MaxUint64}
		d.expiryIndexes[id] = x
	}
	return x
}

// indexExpiries adds the X records of staged values to b. keys are those of p, in order. stagingBuffer.flushMu must be held.
func (d *diskStore) indexExpiries(b *pebble.Batch, id ring.PartitionID, p *stagedPartition, keys []string) error {
	x := d.expiryIndexOf(id, p.generation)
	x.changesSincePrune += len(keys)
	x.flushCount++
	if p.minExpiryMillis == 0 {
		return nil
	}
	var all []byte
	var records [][]byte
	for _, key := range keys {
		if millis := expiryOf(p.values[key]); millis != 0 {
			start := len(all)
			all = append(appendExpiryKey(all, id, p.generation, millis, nil), key...)
			records, x.maxExpiryMillis = append(records, all[start:]), max(x.maxExpiryMillis, millis)
		}
	}
	slices.SortFunc(records, bytes.Compare) // each search in the memtable continues from the previous key
	for _, record := range records {
		if err := b.Set(record, nil, nil); err != nil {
			return diskio.WrapPebbleError(err)
		}
	}
	if len(records) > 0 && bytes.Compare(records[0], x.lowerBound) < 0 {
		x.lowerBound = bytes.Clone(records[0])
	}
	x.recordCount += len(records)
	return nil
}

func (d *diskStore) Expired(id ring.PartitionID, before uint64, limit int) (due []Expiry, next uint64, err error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, 0, err
	}
	defer d.closeMu.RUnlock()
	d.staged.flushMu.Lock()
	defer d.staged.flushMu.Unlock()
	if staged := d.staged.minExpiry(id); staged != 0 && staged <= before {
		if err := d.flushPartition(id); err != nil {
			return nil, 0, err
		}
	}
	x := d.expiryIndexOf(id, d.generation(id))
	var found expirySearch
	err = d.readUnlocked(x, func(index expiryIndex) error {
		found = expirySearch{index: index}
		return found.run(d, id, before, limit)
	})
	if err != nil {
		return nil, 0, err
	}
	if d.generation(id) != x.generation { // the lookups were in another generation
		return nil, max(before, 1), nil
	}
	x.lowerBound, x.maxExpiryMillis = found.index.lowerBound, found.index.maxExpiryMillis
	if staged := d.staged.minExpiry(id); found.nextExpiryMillis == 0 || staged != 0 && staged < found.nextExpiryMillis {
		found.nextExpiryMillis = staged
	}
	return found.expired, found.nextExpiryMillis, d.deleteStaleExpiries(id, x, found.staleRecords)
}

// readUnlocked calls read with a copy of x. stagingBuffer.flushMu must be held, and is released during the call, so that
// flushes and listings do not wait for the disk. If the partition is flushed meanwhile, read runs again with the lock,
// and then finds its blocks in memory.
func (d *diskStore) readUnlocked(x *expiryIndex, read func(expiryIndex) error) error {
	before := *x
	d.staged.flushMu.Unlock()
	err := read(before)
	d.staged.flushMu.Lock()
	if err != nil || x.flushCount == before.flushCount {
		return err
	}
	return read(*x)
}

// expirySearch is what one call of Expired finds.
type expirySearch struct {
	index            expiryIndex
	expired          []Expiry
	staleRecords     [][]byte // X records
	nextExpiryMillis uint64
}

func (s *expirySearch) run(d *diskStore, id ring.PartitionID, before uint64, limit int) (err error) {
	var records [][]byte
	if records, s.nextExpiryMillis, err = d.scanExpiries(id, &s.index, before, limit*expiryScanFactor); err != nil {
		return d.handleReadError(fmt.Errorf("partition %d: %w", id, err))
	}
	for some := range slices.Chunk(records, max(limit, 1)) {
		current := make([]bool, len(some))
		if len(s.expired) < limit {
			err = d.device.Each(len(some), func(i int) error {
				e := decodeExpiry(some[i])
				v, _, ok, err := d.lookup(id, e.Key, false)
				current[i] = ok && v.Attributes.ExpiresMillis == e.Millis
				return err
			})
		}
		if err != nil {
			return err
		}
		for i, record := range some {
			switch {
			case len(s.expired) == limit:
				s.nextExpiryMillis = decodeExpiry(record).Millis
				return nil
			case current[i]:
				s.expired = append(s.expired, decodeExpiry(record))
			default:
				s.staleRecords = append(s.staleRecords, record)
			}
		}
	}
	return nil
}

// scanExpiries returns the keys of up to limit index records with times up to before. No record after those has a time
// below next; 0: there is none.
func (d *diskStore) scanExpiries(id ring.PartitionID, x *expiryIndex, before uint64, limit int) (found [][]byte, next uint64, err error) {
	end := prefixEnd(x.lowerBound[:dataKeyPrefixBytes])
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: x.lowerBound, UpperBound: end})
	if err != nil {
		return nil, 0, diskio.WrapPebbleError(err)
	}
	defer func() { err = firstError(err, diskio.WrapPebbleError(iter.Close())) }()
	if x.maxExpiryMillis == math.MaxUint64 {
		if err := x.loadMaxExpiry(iter); err != nil {
			return nil, 0, err
		}
	} else if x.maxExpiryMillis > before && x.maxExpiryMillis-before > expiryHorizonMillis {
		next = before + expiryHorizonMillis
		end = appendExpiryKey(nil, id, x.generation, next, nil)
	}
	if x.maxExpiryMillis == 0 || bytes.Compare(x.lowerBound, end) >= 0 {
		return nil, next, nil
	}
	iter.SetBounds(x.lowerBound, end)
	valid := iter.First()
	switch {
	case valid:
		x.lowerBound = bytes.Clone(iter.Key())
	case iter.Error() == nil && next != 0:
		x.lowerBound = end
	case iter.Error() == nil:
		x.lowerBound, x.maxExpiryMillis = appendExpiryKey(nil, id, x.generation, math.MaxUint64, nil), 0
	}
	for ; valid; valid = iter.Next() {
		if err := checkExpiry(iter.Key()); err != nil {
			return nil, 0, err
		}
		if millis := decodeExpiry(iter.Key()).Millis; millis > before || len(found) == limit {
			return found, millis, nil
		}
		found = append(found, bytes.Clone(iter.Key()))
	}
	return found, next, diskio.WrapPebbleError(iter.Error())
}

// loadMaxExpiry reads the time of the last record.
func (i *expiryIndex) loadMaxExpiry(iter *pebble.Iterator) error {
	if !iter.Last() {
		if iter.Error() == nil {
			i.maxExpiryMillis = 0
		}
		return diskio.WrapPebbleError(iter.Error())
	}
	if err := checkExpiry(iter.Key()); err != nil {
		return err
	}
	i.maxExpiryMillis = decodeExpiry(iter.Key()).Millis
	return nil
}

func checkExpiry(record []byte) error {
	if len(record) < expiryKeyPrefixBytes {
		return fmt.Errorf("%w: record %x of the index of expiries is malformed", ErrCorrupt, record)
	}
	return nil
}

// decodeExpiry decodes the key of a checked X record. The result aliases it.
func decodeExpiry(record []byte) Expiry {
	return Expiry{Key: record[expiryKeyPrefixBytes:], Millis: binary.BigEndian.Uint64(record[dataKeyPrefixBytes:])}
}

// deleteStaleExpiries deletes index records. stagingBuffer.flushMu must be held, with no flush of the partition since the comparison.
func (d *diskStore) deleteStaleExpiries(id ring.PartitionID, x *expiryIndex, stale [][]byte) error {
	if len(stale) == 0 {
		return nil
	}
	b := d.db.NewBatch()
	for _, record := range stale {
		if err := b.Delete(record, nil); err != nil {
			return firstError(diskio.WrapPebbleError(err), b.Close())
		}
	}
	x.recordCount = max(x.recordCount-len(stale), 0)
	defer d.markDirtyAfterGC(id)
	return d.commitBatch(b)
}
