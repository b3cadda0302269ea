package store

import (
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// A P record holds a lock or a decision of a transaction over several partitions (package txn). Its value is a format
// byte, the encoding of entry.Entry.Pending, and the CRC-32C of the whole key in Pebble and everything before.
//
// The values of a lock stay in the record, whatever their size. Only the entry that commits them can separate them.
const (
	formatPending = 1
	txnSlotBytes  = 4
)

func appendPendingKey(dst []byte, p ring.PartitionID, generation, slot uint32) []byte {
	return binary.BigEndian.AppendUint32(appendPrefix(dst, keySpacePending, p, generation), slot)
}

// txnSlotChanges yields the slots that e changes, with their new records; nil: the slot is empty.
func txnSlotChanges(p ring.PartitionID, generation uint32, e *entry.Entry) iter.Seq2[uint32, []byte] {
	return func(yield func(uint32, []byte) bool) {
		for _, slot := range e.Emptied() {
			if !yield(slot, nil) {
				return
			}
		}
		if kept := e.Pending(); kept != nil {
			var key [dataKeyPrefixBytes + txnSlotBytes]byte
			record := make([]byte, 1+kept.EncodedBytes()+crcBytes)
			entry.Encode(append(record[:0], formatPending), kept)
			updateChecksum(appendPendingKey(key[:0], p, generation, kept.Run.Slot), record)
			yield(kept.Run.Slot, record)
		}
	}
}

// addTxnSlots adds the staged slots of a partition to b.
func addTxnSlots(b *pebble.Batch, id ring.PartitionID, p *stagedPartition) (err error) {
	var key []byte
	for slot, record := range p.txnSlots {
		key = appendPendingKey(key[:0], id, p.generation, slot)
		if record == nil {
			err = b.Delete(key, nil)
		} else {
			err = b.Set(key, record, nil)
		}
		if err != nil {
			return diskio.WrapPebbleError(err)
		}
	}
	return nil
}

// decodePending decodes b, which was found under key. The entry aliases b. The error wraps ErrCorrupt.
func decodePending(key, b []byte) (*entry.Entry, error) {
	if err := checkRecord(key, b); err != nil {
		return nil, err
	}
	if len(key) <= txnSlotBytes || len(b) <= crcBytes || b[0] != formatPending {
		return nil, fmt.Errorf("%w: record %x of a transaction has an unknown format", ErrCorrupt, key)
	}
	e := new(entry.Entry)
	if err := entry.Decode(b[1:len(b)-crcBytes], e); err != nil {
		return nil, fmt.Errorf("%w: record %x of a transaction: %w", ErrCorrupt, key, err)
	}
	if e.Pending() == nil || e.Run.Slot != binary.BigEndian.Uint32(key[len(key)-txnSlotBytes:]) {
		return nil, fmt.Errorf("%w: record %x holds no lock or decision of its slot", ErrCorrupt, key)
	}
	return e, nil
}

func (d *diskStore) Pending(p ring.PartitionID) ([]*entry.Entry, error) {
	if err := d.rlockIfOpen(); err != nil {
		return nil, err
	}
	defer d.closeMu.RUnlock()
	entries, err := d.readPending(p)
	if err != nil {
		return nil, d.handleReadError(fmt.Errorf("partition %d: %w", p, err))
	}
	return entries, nil
}

// readPending lays the staged slots over those in Pebble. It does not flush them, because a flush can wait for Pebble's memtables.
func (d *diskStore) readPending(p ring.PartitionID) (entries []*entry.Entry, err error) {
	generation := d.generation(p)
	records := d.staged.txnSlots(p, generation) // first, because a record reaches Pebble before it leaves the stage
	prefix := appendPrefix(nil, keySpacePending, p, generation)
	stored, err := d.excisions.NewIter(d.db, &pebble.IterOptions{LowerBound: prefix, UpperBound: prefixEnd(prefix)})
	if err != nil {
		return nil, diskio.WrapPebbleError(err)
	}
	for valid := stored.First(); valid; valid = stored.Next() {
		record, err := stored.ValueAndErr()
		if err != nil {
			return nil, firstError(diskio.WrapPebbleError(err), stored.Close())
		}
		if _, staged := records[string(stored.Key())]; !staged {
			records[string(stored.Key())] = append([]byte{}, record...)
		}
	}
	if err := firstError(diskio.WrapPebbleError(stored.Error()), diskio.WrapPebbleError(stored.Close())); err != nil {
		return nil, err
	}
	for _, key := range slices.Sorted(maps.Keys(records)) {
		if records[key] == nil {
			continue
		}
		e, err := decodePending([]byte(key), records[key])
		if err != nil {
			return nil, fmt.Errorf("%w; %s", err, diskio.CorruptionAdvice)
		}
		entries = append(entries, e)
	}
	return entries, nil
}
