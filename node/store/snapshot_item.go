package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/kringdb/kring/node/store/internal/diskio"
	"github.com/kringdb/kring/ring"
)

// MaxItemKeyBytes is the maximum length of an item's key.
const MaxItemKeyBytes = 1 + ring.MaxKeyBytes

// snapshotKeySpaces are the key spaces that snapshots contain, in their order. X records are derived from D, and T from R.
var snapshotKeySpaces = [...]byte{keySpaceData, keySpacePending, keySpaceAnswer}

// appendItemKey appends the item key of the record under dataKey.
func appendItemKey(dst, dataKey []byte) []byte {
	return append(append(dst, dataKey[0]), dataKey[dataKeyPrefixBytes:]...)
}

// appendRecordKey appends the key under which Pebble stores an item in p's generation.
func appendRecordKey(dst []byte, p ring.PartitionID, generation uint32, itemKey []byte) []byte {
	return append(appendPrefix(dst, itemKey[0], p, generation), itemKey[1:]...)
}

// itemArena is unused memory for items.
type itemArena []byte

// alloc returns an empty slice with a capacity of n. If the arena is too small, it allocates one.
func (a *itemArena) alloc(n int) (taken []byte) {
	if n > len(*a) {
		return make([]byte, 0, n)
	}
	taken, *a = (*a)[:0:n], (*a)[n:]
	return taken
}

// toItem checks the checksum of a record from Pebble and converts the record to an item. The item shares no memory with
// dataKey and value. at is the pointer in the record, if it has one.
//
// A damaged value must not keep its partition from getting more replicas. So once its repair has failed, its item has a
// pointer to lostFileNumber, and the receiver tries the repair, too.
func (d *diskStore) toItem(values valueSource, dataKey, value []byte, at valuePointer, room *itemArena) (item Item, err error) {
	if err := checkRecord(dataKey, value); err != nil {
		return Item{}, fmt.Errorf("%w; %s", err, diskio.CorruptionAdvice)
	}
	item.Key = appendItemKey(room.alloc(len(dataKey)), dataKey)
	if !at.separated() {
		item.Value = append(room.alloc(len(value)), value...)
	} else if item.Value, err = appendInline(values, room.alloc(len(value)+int(at.length)), value, at); err != nil {
		if !d.damage.lookupValue(at).repairFailed {
			return Item{}, err
		}
		item.Value = lostRecord(item.Key, value, at)
	}
	updateChecksum(item.Key, item.Value)
	return item, nil
}

// isLostItem reports whether a checked item lacks the bytes of its value.
func isLostItem(item *Item) bool { return item.Key[0] == keySpaceData && isSeparated(item.Value) }

// checkRecord checks the checksum of a value that was found under key.
func checkRecord(key, value []byte) error {
	if len(value) < crcBytes {
		return fmt.Errorf("%w: value of key %x has %d bytes", ErrCorrupt, key, len(value))
	}
	body := value[:len(value)-crcBytes]
	if got, want := valueChecksum(key, body), binary.LittleEndian.Uint32(value[len(body):]); got != want {
		return fmt.Errorf("%w: value of key %x has checksum %08x, should be %08x", ErrCorrupt, key, got, want)
	}
	return nil
}

// updateChecksum replaces the checksum at the end of value by the one for key.
func updateChecksum(key, value []byte) {
	body := value[:len(value)-crcBytes]
	binary.LittleEndian.PutUint32(value[len(body):], valueChecksum(key, body))
}

// itemOrderChecker checks that the items of a snapshot come in the order of their keys, each once.
type itemOrderChecker struct{ lastKey []byte }

func (o *itemOrderChecker) checkNext(item *Item) error {
	if bytes.Compare(item.Key, o.lastKey) <= 0 {
		return fmt.Errorf("%w: item %x follows %x", ErrMalformed, item.Key, o.lastKey)
	}
	o.lastKey = append(o.lastKey[:0], item.Key...)
	return nil
}

// checkItem returns an error if an item from another node is invalid. indexMillis is the time in its index record, in
// Unix milliseconds; 0: it has no index record. value is empty unless the item is a key of a client.
func checkItem(item *Item) (indexMillis uint64, value Value, err error) {
	if len(item.Key) < 2 || len(item.Key) > MaxItemKeyBytes {
		return 0, Value{}, fmt.Errorf("%w: its key has %d bytes", ErrMalformed, len(item.Key))
	}
	switch item.Key[0] {
	case keySpaceData:
		var v Value
		at, err := decodeRecord(item.Key, item.Value, &v)
		if err == nil && at.separated() && at.file != lostFileNumber {
			err = errors.New("it points into a file of the sender")
		}
		if err != nil {
			// Not wrapped: ErrCorrupt would mean that this disk is damaged.
			return 0, Value{}, fmt.Errorf("%w: %s", ErrMalformed, err.Error())
		}
		return v.Attributes.ExpiresMillis, v, nil
	case keySpacePending:
		if len(item.Key) != 1+txnSlotBytes {
			return 0, Value{}, fmt.Errorf("%w: its key has %d bytes", ErrMalformed, len(item.Key))
		}
		if _, err := decodePending(item.Key, item.Value); err != nil {
			return 0, Value{}, fmt.Errorf("%w: %s", ErrMalformed, err.Error())
		}
		return 0, Value{}, nil
	case keySpaceAnswer:
		var a Answer
		if err := decodeAnswer(item.Key, item.Value, &a); err != nil {
			return 0, Value{}, fmt.Errorf("%w: %s", ErrMalformed, err.Error())
		}
		return a.Millis, Value{}, nil
	}
	return 0, Value{}, fmt.Errorf("%w: it is of unknown space %#x", ErrMalformed, item.Key[0])
}
