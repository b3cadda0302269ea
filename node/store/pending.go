package store

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// A P record holds a lock or a decision of a transaction over several partitions (package txn). Its value is a format
// byte, the encoding of entry.Entry.Pending, and the CRC-32C of the whole key in Pebble and everything before.
//
// The values of a lock stay in the record, whatever their size. Only the entry that commits them can separate them.
const (
	formatPending = 1
	slotBytes     = 4
)

// PendingKeeper is a Store that keeps the locks and decisions of transactions over several partitions. New and NewMemory
// return PendingKeepers.
type PendingKeeper interface {
	// Pending returns the applied entries that fill a partition's slots, in the order of the slots. After a crash, the
	// result is exact only once the log has been applied again.
	Pending(p ring.PartitionID) ([]*entry.Entry, error)
}

var _ PendingKeeper = (*disk)(nil)

func appendPendingKey(dst []byte, p ring.PartitionID, generation, slot uint32) []byte {
	return binary.BigEndian.AppendUint32(appendPrefix(dst, spacePending, p, generation), slot)
}

// addPending adds to b what e does to the slots of its partition.
func addPending(b *pebble.Batch, p ring.PartitionID, generation uint32, e *entry.Entry, scratch *[]byte) error {
	for _, slot := range e.Emptied() {
		*scratch = appendPendingKey((*scratch)[:0], p, generation, slot)
		if err := b.Delete(*scratch, nil); err != nil {
			return err
		}
	}
	kept := e.Pending()
	if kept == nil {
		return nil
	}
	*scratch = appendPendingKey((*scratch)[:0], p, generation, kept.Run.Slot)
	op := b.SetDeferred(len(*scratch), 1+kept.EncodedBytes()+crcBytes)
	copy(op.Key, *scratch)
	entry.Encode(append(op.Value[:0], formatPending), kept)
	resum(op.Key, op.Value)
	return op.Finish()
}

// decodePending decodes b, which was found under key. The entry aliases b. The error wraps ErrCorrupt.
func decodePending(key, b []byte) (*entry.Entry, error) {
	if err := checkRecord(key, b); err != nil {
		return nil, err
	}
	if len(key) <= slotBytes || len(b) <= crcBytes || b[0] != formatPending {
		return nil, fmt.Errorf("%w: record %x of a transaction has an unknown format", ErrCorrupt, key)
	}
	e := new(entry.Entry)
	if err := entry.Decode(b[1:len(b)-crcBytes], e); err != nil {
		return nil, fmt.Errorf("%w: record %x of a transaction: %w", ErrCorrupt, key, err)
	}
	if e.Pending() == nil || e.Run.Slot != binary.BigEndian.Uint32(key[len(key)-slotBytes:]) {
		return nil, fmt.Errorf("%w: record %x holds no lock or decision of its slot", ErrCorrupt, key)
	}
	return e, nil
}

func (d *disk) Pending(p ring.PartitionID) ([]*entry.Entry, error) {
	if err := d.enter(); err != nil {
		return nil, err
	}
	defer d.open.RUnlock()
	entries, err := d.readPending(p)
	if err != nil {
		return nil, d.distrust(fmt.Errorf("partition %d: %w", p, err))
	}
	return entries, nil
}

func (d *disk) readPending(p ring.PartitionID) (entries []*entry.Entry, err error) {
	prefix := appendPrefix(nil, spacePending, p, d.generation(p))
	iter, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, diskio.DataError(err)
	}
	for valid := iter.First(); valid; valid = iter.Next() {
		value, err := iter.ValueAndErr()
		if err != nil {
			return nil, firstError(diskio.DataError(err), iter.Close())
		}
		e, err := decodePending(iter.Key(), bytes.Clone(value))
		if err != nil {
			return nil, firstError(fmt.Errorf("%w; %s", err, diskio.Advice), iter.Close())
		}
		entries = append(entries, e)
	}
	return entries, firstError(diskio.DataError(iter.Error()), diskio.DataError(iter.Close()))
}
