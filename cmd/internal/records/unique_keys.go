package records

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"math"

	"github.com/kringdb/kring/cmd/internal/records/spill"
	"github.com/kringdb/kring/internal/tree"
)

const (
	initialRowSlots = 1 << 10
	maxRowSlots     = 1 << 21 // 32 MiB, for 1.5 million keys
)

// uniqueKeys refuses a row whose key an earlier row has with another value, because the cluster can keep only one.
//
// It knows the first keys by their hashes, and so refuses a row before it can replace theirs. Further keys wait in a
// temporary file, and are checked at the end. The hashes have a random seed: in the unlikely case that two keys
// share one, the next run accepts them.
type uniqueKeys struct {
	maxSlots int // 0: maxRowSlots

	seed     maphash.Seed
	slots    []rowSlot // open addressing
	used     int
	overflow spill.Sorter // each value has the hash of a record, and its line
}

// rowSlot describes the first row of a key. It is free if key is 0.
type rowSlot struct {
	key          uint64
	record, line uint32
}

// check returns next with the check.
func (u *uniqueKeys) check(next func() (Record, error)) func() (Record, error) {
	u.seed, u.slots = maphash.MakeSeed(), make([]rowSlot, initialRowSlots)
	checkedOverflow := false
	return func() (Record, error) {
		r, err := next()
		switch {
		case err == nil:
			err = u.add(&r)
		case errors.Is(err, io.EOF) && !checkedOverflow:
			checkedOverflow = true
			if err := u.checkOverflow(); err != nil {
				return Record{}, err
			}
		}
		return r, err
	}
}

func (u *uniqueKeys) add(r *Record) error {
	key := r.key
	row := rowSlot{
		key: maphash.Bytes(u.seed, key) | 1<<63, record: uint32(maphash.Bytes(u.seed, r.Text)), line: uint32(r.Line),
	}
	full := u.used >= len(u.slots)/4*3
	if full && len(u.slots) < cmp.Or(u.maxSlots, maxRowSlots) {
		u.grow()
		full = false
	}
	switch slot := u.find(row.key); {
	case slot.key != 0 && slot.record != row.record:
		return errSharedKey(key, uint64(slot.line), uint64(r.Line))
	case slot.key != 0:
	case !full && uint64(r.Line) <= math.MaxUint32:
		*slot = row
		u.used++
	default:
		value := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(nil, row.record), uint64(r.Line))
		return u.overflow.Add(tree.Item{Key: string(key), Value: string(value)})
	}
	return nil
}

// find returns the slot of a key, or the free one for it.
func (u *uniqueKeys) find(key uint64) *rowSlot {
	mask := uint64(len(u.slots) - 1)
	i := key & mask
	for u.slots[i].key != 0 && u.slots[i].key != key {
		i = (i + 1) & mask
	}
	return &u.slots[i]
}

func (u *uniqueKeys) grow() {
	old := u.slots
	u.slots = make([]rowSlot, 2*len(old))
	for _, row := range old {
		if row.key != 0 {
			*u.find(row.key) = row
		}
	}
}

func (u *uniqueKeys) checkOverflow() error {
	const hashBytes = 4
	lineOf := func(item tree.Item) uint64 { return binary.BigEndian.Uint64([]byte(item.Value[hashBytes:])) }
	var first tree.Item
	return u.overflow.Drain(func(item tree.Item) error {
		if item.Key != first.Key {
			first = item
		}
		if item.Value[:hashBytes] != first.Value[:hashBytes] {
			return errSharedKey([]byte(item.Key), lineOf(first), lineOf(item))
		}
		return nil
	})
}

func errSharedKey(key []byte, firstLine, line uint64) error {
	return fmt.Errorf("line %d and line %d have the same key, %s, and different values: a key holds only one, so "+
		"name a column with unique cells in --key, or remove one of the lines",
		firstLine, line, displayText(string(key)))
}
