// Package rangeindex tells a listing which partitions may have keys in its range (docs/internals/listings.md).
//
// Keys are hashed, so any partition may have a key of any range, and a seek in each costs far more than ten keys. The index is an
// ordered cache in memory. It knows some ranges of the key space, each in a leaf (leaf.go), and reads those on which
// listings have wasted seeks (fill.go).
//
// It may name too many partitions, and never too few. Three rules ensure that:
//
//   - The store calls Add for each key that it puts into a partition's data, before the key is visible.
//   - If the store changes a partition's data in any other way, the partition has another DataVersion. What the index
//     knows of the earlier one no longer counts.
//   - No entry is ever removed from a leaf. The index forgets only whole leaves, and names all partitions for an unknown range.
package rangeindex

import (
	"slices"
	"sync"

	"github.com/google/btree"

	"github.com/kringdb/kring/ring"
)

const (
	// A leaf is packed again after repackThreshold new entries. If that happens maxIdleRepacks times without a listing, the index forgets the
	// leaf. So writes pay only for ranges that are listed.
	repackThreshold, maxIdleRepacks = 32, 16
	// wakeBytes is the growth after which Config.Wake is called.
	wakeBytes = 256 << 10
)

// Range is a range of keys. To is not included; empty: no end.
type Range struct{ From, To string }

// Has reports whether key is in r.
func (r Range) Has(key string) bool { return r.From <= key && r.endsAfter(key) }

func (r Range) endsAfter(key string) bool { return r.To == "" || key < r.To }

// DataVersion identifies the data from which a partition's present data follows by puts and deletes alone.
type DataVersion uint64

// Config is what an Index needs of its store. Its functions must not block, and must not call the Index.
type Config struct {
	MaxBytes    int                                // limits the memory; 0 or less: the index stays empty
	DataVersion func(ring.PartitionID) DataVersion // a partition never returns to an earlier one
	Wake        func()                             // Fill has work, or Bytes has grown
}

// Index is safe for concurrent use. It takes no other lock while it holds its own.
type Index struct {
	config Config

	mu              sync.Mutex
	leaves          *btree.BTreeG[treeItem] // they do not overlap
	partitions      []partition             // indexed by id
	bytes           int
	bytesAtLastWake int
	evictionCursor  string // the eviction continues here
	filler
	reader  leafReader
	matches entries // scratch of Find
}

// treeItem is a leaf in the tree. It repeats the leaf's first key, so that a search reads no other leaf.
type treeItem struct {
	from string
	*leaf
}

// partition is what the index knows about a partition. The leaves of firstIndexedRound and of later rounds have all
// its keys, as long as it has this dataVersion.
type partition struct {
	firstIndexedRound uint64 // 0: no leaf has its keys
	dataVersion       DataVersion
	recentlyListed    bool // listed since the last round began
	matched           bool // scratch of Find
}

// New returns an index that knows nothing.
func New(config Config) *Index {
	const degree = 16
	return &Index{config: config, leaves: btree.NewG(degree, func(a, b treeItem) bool { return a.from < b.from })}
}

// Bytes returns about how much memory the index takes.
func (x *Index) Bytes() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.bytesAtLastWake = x.bytes
	return x.bytes
}

// Add records that a partition has a key. It does not keep key.
func (x *Index) Add(id ring.PartitionID, key string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if int(id) >= len(x.partitions) || x.partitions[id].firstIndexedRound == 0 {
		return
	}
	x.recordConcurrentPut(id, key)
	x.add(id, key)
	if x.bytes > x.bytesAtLastWake+wakeBytes {
		x.bytesAtLastWake = x.bytes
		x.config.Wake()
	}
}

func (x *Index) add(id ring.PartitionID, key string) {
	l := x.leafOf(key)
	if l == nil {
		return
	}
	before := l.bytes()
	l.add(&x.reader, id, key)
	x.bytes += l.bytes() - before
	if l.addedSincePack >= repackThreshold {
		x.remove(l)
		if l.idleRepacks < maxIdleRepacks {
			x.insert(l.repack(&x.reader))
		}
	}
	x.evict()
}

// leafOf returns the leaf whose range has key; nil: none.
func (x *Index) leafOf(key string) *leaf {
	if l := x.leafAtOrBefore(key); l != nil && l.endsAfter(key) {
		return l
	}
	return nil
}

// leafAtOrBefore returns the last leaf that begins at or before key; nil: none.
func (x *Index) leafAtOrBefore(key string) (l *leaf) {
	x.leaves.DescendLessOrEqual(treeItem{from: key}, func(p treeItem) bool { l = p.leaf; return false })
	return l
}

// forEachLeaf calls visit for the leaves that overlap r, in order, until it returns false. visit must not change the tree.
func (x *Index) forEachLeaf(r Range, reverse bool, visit func(*leaf) bool) {
	if !reverse {
		if l := x.leafOf(r.From); l != nil {
			r.From = l.From
		}
		x.leaves.AscendGreaterOrEqual(treeItem{from: r.From}, func(p treeItem) bool { return r.endsAfter(p.from) && visit(p.leaf) })
		return
	}
	back := func(p treeItem) bool { return !r.endsAfter(p.from) || p.endsAfter(r.From) && visit(p.leaf) }
	if r.To == "" {
		x.leaves.Descend(back)
	} else {
		x.leaves.DescendLessOrEqual(treeItem{from: r.To}, back)
	}
}

func (x *Index) insert(leaves []*leaf) {
	for _, l := range leaves {
		x.leaves.ReplaceOrInsert(treeItem{l.From, l})
		x.bytes += l.bytes()
	}
}

func (x *Index) remove(l *leaf) {
	x.leaves.Delete(treeItem{from: l.From})
	x.bytes -= l.bytes()
}

// evict forgets leaves until the index fits. It passes them in turn, and spares once those that a listing has used.
func (x *Index) evict() {
	for x.bytes > x.config.MaxBytes && x.leaves.Len() > 0 {
		var victim *leaf
		x.forEachLeaf(Range{From: x.evictionCursor}, false, func(l *leaf) bool {
			if !l.referenced {
				victim = l
			}
			l.referenced = false
			return victim == nil
		})
		x.evictionCursor = ""
		if victim != nil {
			x.evictionCursor = victim.To
			x.remove(victim)
		}
	}
}

// partition returns the state of a partition. The pointer is valid until the next call.
func (x *Index) partition(id ring.PartitionID) *partition {
	if more := int(id) + 1 - len(x.partitions); more > 0 {
		x.partitions = slices.Concat(x.partitions, make([]partition, max(more, len(x.partitions))))
	}
	return &x.partitions[id]
}
