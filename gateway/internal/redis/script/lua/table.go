package lua

import (
	"hash/maphash"
	"iter"
	"math"
	"math/bits"
	"slices"
)

// Table has the layout that "The Implementation of Lua 5.0" describes (Ierusalimschy et al., 2005, section 4): an array for
// the keys from 1, and a chained scatter table for all others. Programs can observe that layout, through pairs, cjson.encode
// and the length of a table with holes. So the hashes and the rules of growth are those of Lua 5.1.
type Table struct {
	array    []Value
	nodes    []node // none, or a power of two
	lastFree int    // all nodes from here on have a key
	meta     *Table
	frozen   bool
}

// node keeps its key when its value becomes nil, so that a traversal can continue there.
type node struct {
	key, value Value
	hash       uint32
	next       int32 // the next node with the same main position; endOfChain: none
}

const endOfChain = -1

// NewTable returns an empty table.
func (s *State) NewTable() *Table { return s.newTable(0, 0) }

func (s *State) newTable(elements, fields int) *Table {
	s.ChargeMemory(tableBytes)
	t := &Table{}
	if elements+fields > 0 {
		s.resize(t, elements, fields)
	}
	return t
}

// Freeze makes a table read-only, and returns it.
func (t *Table) Freeze() *Table {
	t.frozen = true
	return t
}

// SetMetatable sets the metatable, also of a frozen table.
func (t *Table) SetMetatable(meta *Table) { t.meta = meta }

// Clone returns a copy that is not frozen. The caller counts its memory.
func (t *Table) Clone() *Table {
	return &Table{array: slices.Clone(t.array), nodes: slices.Clone(t.nodes), lastFree: t.lastFree, meta: t.meta}
}

var pointerSeed = maphash.MakeSeed()

func hashString(text string) uint32 {
	h := uint32(len(text))
	for i := len(text) - 1; i >= 0; i-- {
		h ^= h<<5 + h>>2 + uint32(text[i])
	}
	return h
}

func (s *State) hashOf(key Value) uint32 {
	switch key := key.(type) {
	case string:
		s.CountSteps(len(key) / 64)
		return hashString(key)
	case float64:
		if key == 0 { // also -0
			return 0
		}
		b := math.Float64bits(key)
		return uint32(b) + uint32(b>>32)
	case bool:
		if key {
			return 1
		}
		return 0
	}
	return uint32(maphash.Comparable(pointerSeed, key))
}

// mainPosition returns the node at which the chain of a key begins.
func (t *Table) mainPosition(key Value, hash uint32) int32 {
	mask := uint32(len(t.nodes) - 1)
	switch key.(type) {
	case string, bool:
		return int32(hash & mask)
	}
	return int32(hash % (mask | 1))
}

// arrayIndex returns key as an index of the array, from 1. It returns 0 for all other keys.
func arrayIndex(key Value) int {
	const most = 1 << 26
	if n, ok := key.(float64); ok && n >= 1 && n <= most && n == math.Trunc(n) {
		return int(n)
	}
	return 0
}

// findNode returns the position of a key among the nodes, or endOfChain.
func (s *State) findNode(t *Table, key Value, hash uint32) int32 {
	if len(t.nodes) == 0 {
		return endOfChain
	}
	i, visited := t.mainPosition(key, hash), 0
	for i != endOfChain && (t.nodes[i].hash != hash || t.nodes[i].key != key) {
		if t.nodes[i].hash == hash {
			s.countCompareSteps(key)
		}
		i, visited = t.nodes[i].next, visited+1
	}
	if visited >= 8 { // a program can choose keys that collide
		s.CountSteps(visited / 8)
	}
	return i
}

// Get returns a field, without metamethods.
func (s *State) Get(t *Table, key Value) Value {
	if i := arrayIndex(key); i > 0 && i <= len(t.array) {
		return t.array[i-1]
	}
	if key == nil || len(t.nodes) == 0 {
		return nil
	}
	return s.getHashed(t, key, s.hashOf(key))
}

func (s *State) getHashed(t *Table, key Value, hash uint32) Value {
	if i := s.findNode(t, key, hash); i != endOfChain {
		return t.nodes[i].value
	}
	return nil
}

// Element is Get for an integer.
func (s *State) Element(t *Table, i int) Value {
	if i > 0 && i <= len(t.array) {
		return t.array[i-1]
	}
	return s.Get(t, float64(i))
}

// Set stores a field, without metamethods.
func (s *State) Set(t *Table, key, value Value) { *s.valueSlot(t, key) = value }

// SetElement is Set for an integer.
func (s *State) SetElement(t *Table, i int, value Value) {
	if i > 0 && i <= len(t.array) && !t.frozen {
		t.array[i-1] = value
		return
	}
	s.Set(t, float64(i), value)
}

func (s *State) requireWritable(t *Table) {
	if t.frozen {
		s.failf("Attempt to modify a readonly table")
	}
}

// valueSlot returns where the value of a key is stored. It adds an absent key.
func (s *State) valueSlot(t *Table, key Value) *Value {
	s.requireWritable(t)
	if i := arrayIndex(key); i > 0 && i <= len(t.array) {
		return &t.array[i-1]
	}
	if n, ok := key.(float64); ok && math.IsNaN(n) {
		s.failf("table index is NaN")
	} else if key == nil {
		s.failf("table index is nil")
	}
	hash := s.hashOf(key)
	if i := s.findNode(t, key, hash); i != endOfChain {
		return &t.nodes[i].value
	}
	return s.insertKey(t, key, hash)
}

// insertKey adds an absent key.
func (s *State) insertKey(t *Table, key Value, hash uint32) *Value {
	for {
		if i := arrayIndex(key); i > 0 && i <= len(t.array) {
			return &t.array[i-1]
		}
		if n := s.claimNode(t, key, hash); n != nil {
			n.key, n.hash = key, hash
			return &n.value
		}
		s.rehash(t, key)
	}
}

// claimNode returns a node in the chain of a new key, or nil if the table is full. If another chain passes through the
// key's main position, that chain has to make way.
func (s *State) claimNode(t *Table, key Value, hash uint32) *node {
	if len(t.nodes) == 0 {
		return nil
	}
	home := t.mainPosition(key, hash)
	occupant := &t.nodes[home]
	if occupant.value == nil {
		return occupant
	}
	for t.lastFree > 0 && t.nodes[t.lastFree-1].key != nil {
		t.lastFree--
	}
	if t.lastFree == 0 {
		return nil
	}
	t.lastFree--
	spare, before := &t.nodes[t.lastFree], t.mainPosition(occupant.key, occupant.hash)
	if before == home {
		spare.next, occupant.next = occupant.next, int32(t.lastFree)
		return spare
	}
	for t.nodes[before].next != home {
		s.CountSteps(1)
		before = t.nodes[before].next
	}
	t.nodes[before].next, *spare = int32(t.lastFree), *occupant
	*occupant = node{next: endOfChain}
	return occupant
}

// rehash makes room for one more key. The array gets the largest power of two that is more than half full.
func (s *State) rehash(t *Table, key Value) {
	var byBits [32]int // integer keys above 2^(i-1), up to 2^i
	total := 0
	count := func(i int) {
		total++
		if i > 0 {
			byBits[bits.Len(uint(i-1))]++
		}
	}
	count(arrayIndex(key))
	for i, v := range t.array {
		if v != nil {
			count(i + 1)
		}
	}
	for i := range t.nodes {
		if t.nodes[i].value != nil {
			count(arrayIndex(t.nodes[i].key))
		}
	}
	size, inArray, upTo := 0, 0, 0
	for i, n := range byBits {
		upTo += n
		if n > 0 && upTo > 1<<i/2 {
			size, inArray = 1<<i, upTo
		}
	}
	s.resize(t, size, total-inArray)
}

// resize gives a table room for exactly so many elements, and for at least so many fields.
func (s *State) resize(t *Table, elements, fields int) {
	if fields > 0 {
		fields = 1 << bits.Len(uint(fields-1))
	}
	s.CountSteps((len(t.array) + len(t.nodes)) / 16)
	s.ChargeMemory(max(elements-len(t.array), 0)*slotBytes + max(fields-len(t.nodes), 0)*nodeBytes)
	array, nodes := t.array, t.nodes
	if elements != len(array) {
		t.array = make([]Value, elements)
		copy(t.array, array)
	}
	t.nodes, t.lastFree = make([]node, fields), fields
	for i := range t.nodes {
		t.nodes[i].next = endOfChain
	}
	for i := elements; i < len(array); i++ {
		if array[i] != nil {
			s.Set(t, float64(i+1), array[i])
		}
	}
	for _, n := range slices.Backward(nodes) {
		if n.value != nil {
			*s.insertKey(t, n.key, n.hash) = n.value
		}
	}
}

// Length is the operator #. It returns a position that has a value and is followed by nil, or 0.
func (s *State) Length(t *Table) int {
	present, absent := 0, len(t.array)
	if absent == 0 || t.array[absent-1] != nil {
		for present, absent = absent, absent+1; s.Element(t, absent) != nil; absent *= 2 {
			present = absent
			if absent > math.MaxInt32/2 { // only a table that was built for it gets here
				return s.countElements(t)
			}
		}
	}
	for absent-present > 1 {
		if middle := (present + absent) / 2; s.Element(t, middle) == nil {
			absent = middle
		} else {
			present = middle
		}
	}
	return present
}

func (s *State) countElements(t *Table) (n int) {
	for s.Element(t, n+1) != nil {
		s.CountSteps(1)
		n++
	}
	return n
}

// nextFieldFrom returns the first field at or after a position. The nodes' positions follow those of the array.
func (s *State) nextFieldFrom(t *Table, i int) (key, value Value, next int) {
	for skipped := 1; i < len(t.array)+len(t.nodes); i, skipped = i+1, skipped+1 {
		if i < len(t.array) && t.array[i] != nil {
			return float64(i + 1), t.array[i], i + 1
		}
		if k := i - len(t.array); k >= 0 && t.nodes[k].value != nil {
			return t.nodes[k].key, t.nodes[k].value, i + 1
		}
		if skipped%64 == 0 {
			s.CountSteps(1)
		}
	}
	return nil, nil, i
}

// next returns the field after a key. For nil, that is the first field. After the last field, it returns nil.
func (s *State) next(t *Table, after Value) (key, value Value) {
	i := arrayIndex(after)
	if after != nil && (i == 0 || i > len(t.array)) {
		k := s.findNode(t, after, s.hashOf(after))
		if k == endOfChain {
			s.failf("invalid key to 'next'")
		}
		i = len(t.array) + int(k) + 1
	}
	key, value, _ = s.nextFieldFrom(t, i)
	return key, value
}

// Fields returns the fields in the order of pairs. The table must not grow meanwhile.
func (s *State) Fields(t *Table) iter.Seq2[Value, Value] {
	return func(yield func(Value, Value) bool) {
		for key, value, i := s.nextFieldFrom(t, 0); key != nil && yield(key, value); key, value, i = s.nextFieldFrom(t, i) {
			s.CountSteps(1)
		}
	}
}
