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
// time has come, and the pruner deletes the others (prune.go). Both hold staged.flushing from the comparison to the
// deletion. If a key gets the same expiry again, its record is therefore set after the deletion.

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
	staged := d.staged.expiresFrom(id)
	if staged != 0 && staged <= before {
		if err := d.flushPartition(id); err != nil {
			return nil, 0, err
		}
		staged = 0
	}
	x := d.expiryIndexOf(id, d.generation(id))
	found, next, err := d.scanExpiries(id, x, before, limit*expiryScan)
	if err != nil {
		return nil, 0, d.distrust(fmt.Errorf("partition %d: %w", id, err))
	}
	var stale [][]byte
	for _, record := range found {
		e := decodeExpiry(record)
		if len(due) == limit {
			next = e.Millis
			break
		}
		v, _, ok, err := d.lookup(id, e.Key, false)
		switch {
		case err != nil:
			return nil, 0, err
		case ok && v.Attributes.ExpiresMillis == e.Millis:
			due = append(due, e)
		default:
			stale = append(stale, record)
		}
	}
	if next == 0 || staged != 0 && staged < next {
		next = staged
	}
	if d.generation(id) != x.generation { // the lookups were in another generation
		return nil, max(before, 1), nil
	}
	return due, next, d.dropStale(x, stale)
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

// dropStale deletes index records. staged.flushing must be held since they were found to be stale.
func (d *disk) dropStale(x *expiryIndex, stale [][]byte) error {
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
	return d.commitStaged(b)
}
