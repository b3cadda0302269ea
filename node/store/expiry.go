package store

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/ring"
)

// expiryScan is how many index records are read for each key that is wanted, because some of them are stale.
const expiryScan = 4

func (d *disk) Expired(id ring.PartitionID, before uint64, limit int) (due []Expiry, next uint64, err error) {
	if err := d.enter(); err != nil {
		return nil, 0, err
	}
	defer d.open.RUnlock()
	prefix := appendPrefix(nil, spaceExpiry, id, d.generation(id))
	found, next, err := d.scanExpiries(prefix, before, limit*expiryScan)
	if err != nil {
		return nil, 0, d.distrust(fmt.Errorf("partition %d: %w", id, err))
	}
	var stale []Expiry
	for i, x := range found {
		if len(due) == limit {
			next = found[i].Millis
			break
		}
		v, _, ok, err := d.lookup(id, x.Key, false)
		switch {
		case err != nil:
			return nil, 0, err
		case ok && v.Attributes.ExpiresMillis == x.Millis:
			due = append(due, x)
		default:
			stale = append(stale, x)
		}
	}
	return due, next, d.dropStale(id, prefix, stale)
}

// scanExpiries reads up to limit index records with times up to before. next is the time of the first record after
// those; 0: there is none.
func (d *disk) scanExpiries(prefix []byte, before uint64, limit int) (found []Expiry, next uint64, err error) {
	iter, err := d.excisions.newIter(d.db, &pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, 0, dataError(err)
	}
	for valid := iter.First(); valid; valid = iter.Next() {
		key := iter.Key()
		if len(key) < expiryKeyPrefixBytes {
			err = fmt.Errorf("%w: record %x of the index of expiries is malformed", ErrCorrupt, key)
			break
		}
		millis := binary.BigEndian.Uint64(key[dataKeyPrefixBytes:])
		if millis > before || len(found) == limit {
			next = millis
			break
		}
		found = append(found, Expiry{Key: slices.Clone(key[expiryKeyPrefixBytes:]), Millis: millis})
	}
	return found, next, firstError(err, dataError(iter.Error()), dataError(iter.Close()))
}

// dropStale deletes index records whose keys no longer expire at that time. It blocks applies meanwhile. Otherwise a
// key could get the same expiry time again and lose its record.
func (d *disk) dropStale(id ring.PartitionID, prefix []byte, stale []Expiry) error {
	if len(stale) == 0 {
		return nil
	}
	d.applying.Lock()
	defer d.applying.Unlock()
	b := d.db.NewBatch()
	for _, x := range stale {
		v, _, ok, err := d.lookup(id, x.Key, false)
		if err == nil && (!ok || v.Attributes.ExpiresMillis != x.Millis) {
			key := binary.BigEndian.AppendUint64(slices.Clone(prefix), x.Millis)
			err = dataError(b.Delete(append(key, x.Key...), nil))
		}
		if err != nil {
			return firstError(err, b.Close())
		}
	}
	if err := b.Commit(pebble.NoSync); err != nil {
		return dataError(err)
	}
	return dataError(b.Close())
}
