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
// time has come, and the pruner deletes the others (prune.go). Both let no flush of the partition come between the
// comparison and the deletion. If a key gets the same expiry again, its record is therefore set after the deletion.

const (
	// expiryScan is how many index records Expired reads for each key that is wanted, because some of them are stale.
	expiryScan = 8
	// expiryHorizon is how far Expired looks ahead for the next expiry, in milliseconds. Renewals leave tombstones in the
	// future of the index, and each call would otherwise step over all of them.
	expiryHorizon = 60_000
)

// expiryIndex is what the store knows about the X records of a partition's generation. staged.flushing guards it.
type expiryIndex struct {
	generation uint32
	floor      []byte // no record has a lower key, so a search skips the tombstones of earlier ones
	latest     uint64 // no record has a later time; math.MaxUint64: unknown
	flushes    uint64 // of the partition's staged data

	counted bool // the pruner has visited this generation since the start
	records int  // at most; valid if counted
	changes int  // keys that were flushed since that visit; each may have made one record stale
}

// expiryIndexOf returns the state of a generation's index. staged.flushing must be held.
func (d *disk) expiryIndexOf(id ring.PartitionID, generation uint32) *expiryIndex {
	x := d.expiries[id]
	if x == nil || x.generation != generation {
		x = &expiryIndex{generation: generation, floor: appendPrefix(nil, spaceExpiry, id, generation), latest: math.MaxUint64}
		d.expiries[id] = x
	}
	return x
}

// indexExpiries adds the X records of staged values to b. keys are those of p, in order. staged.flushing must be held.
func (d *disk) indexExpiries(b *pebble.Batch, id ring.PartitionID, p *stagedPartition, keys []string) error {
	x := d.expiryIndexOf(id, p.generation)
	x.changes += len(keys)
	x.flushes++
	if p.expiresFrom == 0 {
		return nil
	}
	var all []byte
	var records [][]byte
	for _, key := range keys {
		millis, err := expiryOf(p.values[key])
		if err != nil {
			return err
		}
		if millis != 0 {
			start := len(all)
			all = append(appendExpiryKey(all, id, p.generation, millis, nil), key...)
			records, x.latest = append(records, all[start:]), max(x.latest, millis)
		}
	}
	slices.SortFunc(records, bytes.Compare) // each search in the memtable continues from the previous key
	for _, record := range records {
		if err := b.Set(record, nil, nil); err != nil {
			return diskio.DataError(err)
		}
	}
	if len(records) > 0 && bytes.Compare(records[0], x.floor) < 0 {
		x.floor = bytes.Clone(records[0])
	}
	x.records += len(records)
	return nil
}

func (d *disk) Expired(id ring.PartitionID, before uint64, limit int) (due []Expiry, next uint64, err error) {
	if err := d.enter(); err != nil {
		return nil, 0, err
	}
	defer d.open.RUnlock()
	d.staged.flushing.Lock()
	defer d.staged.flushing.Unlock()
	if staged := d.staged.expiresFrom(id); staged != 0 && staged <= before {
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
	x.floor, x.latest = found.index.floor, found.index.latest
	if staged := d.staged.expiresFrom(id); found.next == 0 || staged != 0 && staged < found.next {
		found.next = staged
	}
	return found.due, found.next, d.dropStale(id, x, found.stale)
}

// readUnlocked calls read with a copy of x. staged.flushing must be held, and is released during the call, so that
// flushes and listings do not wait for the disk. If the partition is flushed meanwhile, read runs again with the lock,
// and then finds its blocks in memory.
func (d *disk) readUnlocked(x *expiryIndex, read func(expiryIndex) error) error {
	before := *x
	d.staged.flushing.Unlock()
	err := read(before)
	d.staged.flushing.Lock()
	if err != nil || x.flushes == before.flushes {
		return err
	}
	return read(*x)
}

// expirySearch is what one call of Expired finds.
type expirySearch struct {
	index expiryIndex
	due   []Expiry
	stale [][]byte // X records
	next  uint64
}

func (s *expirySearch) run(d *disk, id ring.PartitionID, before uint64, limit int) (err error) {
	var records [][]byte
	if records, s.next, err = d.scanExpiries(id, &s.index, before, limit*expiryScan); err != nil {
		return d.distrust(fmt.Errorf("partition %d: %w", id, err))
	}
	for some := range slices.Chunk(records, max(limit, 1)) {
		current := make([]bool, len(some))
		if len(s.due) < limit {
			err = d.reads.Each(len(some), func(i int) error {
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
			case len(s.due) == limit:
				s.next = decodeExpiry(record).Millis
				return nil
			case current[i]:
				s.due = append(s.due, decodeExpiry(record))
			default:
				s.stale = append(s.stale, record)
			}
		}
	}
	return nil
}

// scanExpiries returns the keys of up to limit index records with times up to before. No record after those has a time
// below next; 0: there is none.
func (d *disk) scanExpiries(id ring.PartitionID, x *expiryIndex, before uint64, limit int) (found [][]byte, next uint64, err error) {
	end := prefixEnd(x.floor[:dataKeyPrefixBytes])
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: x.floor, UpperBound: end})
	if err != nil {
		return nil, 0, diskio.DataError(err)
	}
	defer func() { err = firstError(err, diskio.DataError(iter.Close())) }()
	if x.latest == math.MaxUint64 {
		if err := x.findLatest(iter); err != nil {
			return nil, 0, err
		}
	} else if x.latest > before && x.latest-before > expiryHorizon {
		next = before + expiryHorizon
		end = appendExpiryKey(nil, id, x.generation, next, nil)
	}
	if x.latest == 0 || bytes.Compare(x.floor, end) >= 0 {
		return nil, next, nil
	}
	iter.SetBounds(x.floor, end)
	valid := iter.First()
	switch {
	case valid:
		x.floor = bytes.Clone(iter.Key())
	case iter.Error() == nil && next != 0:
		x.floor = end
	case iter.Error() == nil:
		x.floor, x.latest = appendExpiryKey(nil, id, x.generation, math.MaxUint64, nil), 0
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
	return found, next, diskio.DataError(iter.Error())
}

// findLatest reads the time of the last record.
func (x *expiryIndex) findLatest(iter *pebble.Iterator) error {
	if !iter.Last() {
		if iter.Error() == nil {
			x.latest = 0
		}
		return diskio.DataError(iter.Error())
	}
	if err := checkExpiry(iter.Key()); err != nil {
		return err
	}
	x.latest = decodeExpiry(iter.Key()).Millis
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

// dropStale deletes index records. staged.flushing must be held, with no flush of the partition since the comparison.
func (d *disk) dropStale(id ring.PartitionID, x *expiryIndex, stale [][]byte) error {
	if len(stale) == 0 {
		return nil
	}
	b := d.db.NewBatch()
	for _, record := range stale {
		if err := b.Delete(record, nil); err != nil {
			return firstError(diskio.DataError(err), b.Close())
		}
	}
	x.records = max(x.records-len(stale), 0)
	defer d.noteCleaned(id)
	return d.commitStaged(b)
}
