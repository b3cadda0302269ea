package tree

import (
	"iter"
	"slices"
	"sort"
	"strings"
)

// childOf returns the child that has the place of a key.
func (n *node) childOf(key string) int {
	return sort.Search(len(n.children)-1, func(i int) bool { return n.children[i+1].key > key })
}

// childAt returns the child that has a position, and the position within it. The last child has the end.
func (n *node) childAt(position int) (child, within int) {
	for child < len(n.children)-1 && position >= n.children[child].count {
		position -= n.children[child].count
		child++
	}
	return child, position
}

func (n *node) search(key string) (int, bool) {
	return slices.BinarySearchFunc(n.items, key, func(item Item, key string) int { return strings.Compare(item.Key, key) })
}

func (t *Tree) child(n *node, i int) *node { return t.loadNode(&n.children[i], n.height-1) }

// Get returns the value of a key.
func (t *Tree) Get(key string) (value string, found bool) {
	n := t.root
	for n.height > 0 {
		n = t.child(n, n.childOf(key))
	}
	if i, found := n.search(key); found {
		return n.items[i].Value, true
	}
	return "", false
}

// Rank returns the number of items whose keys are below key.
func (t *Tree) Rank(key string) (rank int) {
	n := t.root
	for n.height > 0 {
		child := n.childOf(key)
		for i := range child {
			rank += n.children[i].count
		}
		n = t.child(n, child)
	}
	i, _ := n.search(key)
	return rank + i
}

// At returns the item at a position, which must be below Len.
func (t *Tree) At(position int) Item {
	n := t.root
	for n.height > 0 {
		var child int
		child, position = n.childAt(position)
		n = t.child(n, child)
	}
	return n.items[position]
}

// Weight returns the bytes of the keys and values from one position up to another, with ItemBytes for each item.
func (t *Tree) Weight(from, to int) int {
	if from >= to {
		return 0
	}
	return t.weightBefore(to) - t.weightBefore(from)
}

func (t *Tree) weightBefore(position int) (weight int) {
	if position >= t.Len() {
		return t.rootRef.weight
	}
	for n := t.root; position > 0; {
		if n.height == 0 {
			return weight + (&node{items: n.items[:position]}).computeSize()
		}
		var child int
		child, position = n.childAt(position)
		for i := range child {
			weight += n.children[i].weight
		}
		if position > 0 {
			n = t.child(n, child)
		}
	}
	return weight
}

// Between returns the items from one position up to another. With reverse, it begins with the last of them.
// The loop must not change the tree.
func (t *Tree) Between(from, to int, reverse bool) iter.Seq[Item] {
	return func(yield func(Item) bool) {
		w := walk{Tree: t, reverse: reverse, readAhead: 1, yield: yield}
		w.visit(t.root, from, to)
	}
}

// walk is one loop over items. It reads more leaves at once the longer the loop runs.
type walk struct {
	*Tree
	reverse   bool
	readAhead int
	yield     func(Item) bool
}

// visit yields the items of n between two positions, which may lie outside of n. It reports whether the loop continues.
func (w *walk) visit(n *node, from, to int) bool {
	if n.height == 0 {
		from, to = max(from, 0), min(to, len(n.items))
		for i := range max(to-from, 0) {
			if w.reverse {
				i = to - from - 1 - i
			}
			if !w.yield(n.items[from+i]) {
				return false
			}
		}
		return true
	}
	var refs []*childRef
	var starts []int
	for i, start := 0, 0; i < len(n.children) && start < to; i++ {
		if max(start, from) < min(start+n.children[i].count, to) {
			refs, starts = append(refs, &n.children[i]), append(starts, start)
		}
		start += n.children[i].count
	}
	if w.reverse {
		slices.Reverse(refs)
		slices.Reverse(starts)
	}
	for i, r := range refs {
		if n.height == 1 && !w.isLoaded(r) {
			w.loadPages(refs[i:min(i+w.readAhead, len(refs))], 0)
			w.readAhead = min(4*w.readAhead, maxBatchPages)
		}
		if !w.visit(w.loadNode(r, n.height-1), from-starts[i], to-starts[i]) {
			return false
		}
	}
	return true
}

// MaxPrefetch is the number of keys or positions whose pages a tree can usually keep at once.
const MaxPrefetch = 96

// Prefetch reads the pages of keys, with one request for each level. Get, Put and Delete would read them one after the other.
func (t *Tree) Prefetch(keys []string) {
	t.prefetch(len(keys), func(i int, n *node) int { return n.childOf(keys[i]) })
}

// PrefetchAt is Prefetch for positions.
func (t *Tree) PrefetchAt(positions []int) {
	positions = slices.Clone(positions)
	t.prefetch(len(positions), func(i int, n *node) (child int) {
		child, positions[i] = n.childAt(positions[i])
		return child
	})
}

func (t *Tree) prefetch(paths int, childOf func(path int, n *node) int) {
	if paths < 2 {
		return
	}
	nodes := slices.Repeat([]*node{t.root}, paths)
	for height := t.root.height - 1; height >= 0; height-- {
		refs, seen := make([]*childRef, paths), map[*childRef]bool{}
		var missing []*childRef
		for i, n := range nodes {
			refs[i] = &n.children[childOf(i, n)]
			if !seen[refs[i]] && !t.isLoaded(refs[i]) {
				seen[refs[i]], missing = true, append(missing, refs[i])
			}
		}
		t.loadPages(missing, height) // one batch: the tree could not keep more
		for i := 0; i < paths && height > 0; i++ {
			nodes[i] = t.loadNode(refs[i], height)
		}
	}
}
