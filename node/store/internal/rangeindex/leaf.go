package rangeindex

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"
	"unsafe"

	"github.com/kringdb/kring/ring"
)

const (
	// leafEntries is the usual size of a leaf. Each search reads a whole leaf. A leaf of twice this size is split.
	leafEntries = 80
	// An entry keeps the shortest prefix of its key that at most maxKeysPerPrefix entries share. So its size hardly depends on the length of
	// the keys, and a listing makes a few needless seeks at most.
	maxKeysPerPrefix = 4
	// leafOverheadBytes is the memory of a leaf and of its place in the tree, without keys and entries.
	leafOverheadBytes = 144
)

// entry says that a partition may have keys with a prefix.
type entry struct {
	prefix    string
	partition ring.PartitionID
}

// overlapsPrefix reports whether keys with a prefix can be in r.
func (r Range) overlapsPrefix(prefix string) bool {
	return r.endsAfter(prefix) && (prefix >= r.From || strings.HasPrefix(r.From, prefix))
}

func compareEntries(a, b entry) int {
	if order := strings.Compare(a.prefix, b.prefix); order != 0 {
		return order
	}
	return cmp.Compare(a.partition, b.partition)
}

// entries is a list whose prefixes share memory.
type entries struct {
	list  []entry
	arena []byte
}

// add copies prefix.
func (e *entries) add(prefix string, id ring.PartitionID) {
	if len(prefix) > cap(e.arena)-len(e.arena) {
		e.arena = make([]byte, 0, max(len(prefix), 4<<10))
	}
	from := len(e.arena)
	e.arena = append(e.arena, prefix...)
	e.list = append(e.list, entry{unsafeString(e.arena[from:]), id})
}

// reset empties the list. Its earlier prefixes become invalid.
func (e *entries) reset() { e.list, e.arena = e.list[:0], e.arena[:0] }

// unsafeString returns a string that is valid while b stays the same.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// leaf has an entry for each key in its range, in any order. An entry says nothing about keys outside the range.
//
// data has the entries. Each is derived from the prefix before it, and the first from the leaf's first key:
//
//	1 byte    number of bytes to drop from the end, times 16, plus the number to append; or longForm and both as varints
//	2 bytes   partition
//	          the bytes to append
type leaf struct {
	Range
	data           []byte
	round          uint64 // the round in which the range was read
	addedSincePack uint8
	idleRepacks    uint8 // times that it was packed since the last listing
	referenced     bool  // a listing has used it since the eviction passed it
}

const longForm = 0xFF

func (l *leaf) bytes() int { return leafOverheadBytes + len(l.From) + cap(l.data) }

func appendEntry(data []byte, previous string, e entry) []byte {
	shared := sharedPrefixLen(previous, e.prefix)
	if drop, add := len(previous)-shared, len(e.prefix)-shared; drop < 15 && add < 16 {
		data = append(data, byte(drop<<4|add))
	} else {
		data = binary.AppendUvarint(binary.AppendUvarint(append(data, longForm), uint64(drop)), uint64(add))
	}
	return append(binary.LittleEndian.AppendUint16(data, uint16(e.partition)), e.prefix[shared:]...)
}

func sharedPrefixLen(a, b string) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}

// leafReader decodes the entries of a leaf.
type leafReader struct {
	data      []byte
	prefix    []byte
	partition ring.PartitionID
}

func (r *leafReader) open(l *leaf) { r.data, r.prefix = l.data, append(r.prefix[:0], l.From...) }

// next moves to the next entry. It returns false at the end.
func (r *leafReader) next() bool {
	data := r.data
	if len(data) == 0 {
		return false
	}
	drop, add, at := uint64(data[0]>>4), uint64(data[0]&15), 1
	if data[0] == longForm {
		var n int
		drop, n = binary.Uvarint(data[at:])
		at += n
		add, n = binary.Uvarint(data[at:])
		at += n
	}
	r.partition = ring.PartitionID(binary.LittleEndian.Uint16(data[at:]))
	data = data[at+2:]
	r.prefix, r.data = append(r.prefix[:len(r.prefix)-int(drop)], data[:add]...), data[add:]
	return true
}

// add appends an entry for a key, unless one covers it.
func (l *leaf) add(r *leafReader, id ring.PartitionID, key string) {
	for r.open(l); r.next(); {
		if r.partition == id && strings.HasPrefix(key, unsafeString(r.prefix)) {
			return
		}
	}
	l.data = appendEntry(l.data, unsafeString(r.prefix), entry{key, id})
	l.addedSincePack++
}

// repack returns the leaves that replace l.
func (l *leaf) repack(r *leafReader) []*leaf {
	all := entries{list: make([]entry, 0, 2*leafEntries+repackThreshold)}
	for r.open(l); r.next(); {
		all.add(unsafeString(r.prefix), r.partition)
	}
	return packLeaves(leaf{Range: l.Range, round: l.round, idleRepacks: l.idleRepacks + 1, referenced: l.referenced}, all.list)
}

// packLeaves returns leaves like whole that divide its range among them, and have the entries. It changes list.
func packLeaves(whole leaf, list []entry) (leaves []*leaf) {
	list = shortenPrefixes(list)
	var carried []entry // entries of earlier leaves, whose keys may be in this one too
	for {
		l, n := whole, splitAt(whole.Range, list)
		if n < len(list) {
			l.To = strings.Clone(list[n].prefix)
		}
		own := slices.Concat(carried, list[:n])
		l.data = encode(l.From, own)
		leaves = append(leaves, &l)
		if n == len(list) {
			return leaves
		}
		whole.From, list = l.To, list[n:]
		carried = slices.DeleteFunc(own, func(e entry) bool { return !whole.overlapsPrefix(e.prefix) })
	}
}

// shortenPrefixes cuts the prefixes (maxKeysPerPrefix). It returns the entries in order, and none twice. A shorter prefix covers more keys, so no
// cut loses one.
func shortenPrefixes(list []entry) []entry {
	slices.SortFunc(list, compareEntries)
	shared := make([]int, len(list)) // bytes shared with the entry maxKeysPerPrefix later
	for i := range len(list) - maxKeysPerPrefix {
		shared[i] = sharedPrefixLen(list[i].prefix, list[i+maxKeysPerPrefix].prefix)
	}
	for i := range list {
		e := &list[i]
		e.prefix = e.prefix[:min(len(e.prefix), slices.Max(shared[max(i-maxKeysPerPrefix, 0):i+1])+1)]
	}
	slices.SortFunc(list, compareEntries)
	return slices.Compact(list)
}

// splitAt returns how many of the sorted entries belong to the first leaf of r. The prefix of the next one begins the second leaf.
func splitAt(r Range, list []entry) int {
	for n := leafEntries; n <= len(list)-leafEntries; n++ {
		if cut := list[n].prefix; cut > list[n-1].prefix && cut > r.From && r.endsAfter(cut) {
			return n
		}
	}
	return len(list)
}

func encode(previous string, list []entry) []byte {
	data := make([]byte, 0, 1024)
	for _, e := range list {
		data, previous = appendEntry(data, previous, e), e.prefix
	}
	return slices.Clone(data)
}
