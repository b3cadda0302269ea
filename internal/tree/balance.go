package tree

import "slices"

// A page is a value of any length, so a half-empty page wastes no space. Pages merge only to keep their number low.

// balance splits, merges or removes child i of n, which has changed. Only a child that has shrunk is merged, so that a change
// that adds reads no further page.
func (t *Tree) balance(n *node, i int, shrunk bool) {
	switch r := &n.children[i]; {
	case r.count == 0:
		t.discardSubtree(r, n.height-1)
		t.setChildren(n, slices.Delete(n.children, i, i+1))
	case t.overfull(r.dirty):
		t.split(n, i)
	case !shrunk || r.dirty.size >= t.pageBytes/4 && len(r.dirty.children) != 1:
	case i > 0 && t.mayMerge(n, i-1):
		t.merge(n, i-1)
	case i+1 < len(n.children) && t.mayMerge(n, i):
		t.merge(n, i)
	}
}

// overfull reports whether a node must split. Each part of a parent keeps two children, however long their keys are.
func (t *Tree) overfull(n *node) bool {
	return n.size > t.pageBytes && (len(n.items) >= 2 || len(n.children) >= 4)
}

func (t *Tree) mayMerge(n *node, left int) bool {
	return n.height > 1 || n.children[left].weight+n.children[left+1].weight <= t.pageBytes*3/4
}

// merge moves the entries of a child into the child before it.
func (t *Tree) merge(n *node, i int) {
	left, right := t.mutableNode(&n.children[i], n.height-1), t.loadNode(&n.children[i+1], n.height-1)
	gone := n.children[i+1]
	t.freePage(&gone)
	if left.height == 0 {
		t.splice(left, len(left.items), len(left.items), right.items...)
	} else {
		first := len(left.children)
		kids := append(left.children, right.children...)
		kids[first].key = gone.key
		t.setChildren(left, kids)
	}
	n.children[i].count, n.children[i].weight = left.totals()
	t.setChildren(n, slices.Delete(n.children, i+1, i+2))
	if t.overfull(left) {
		t.split(n, i)
	}
}

// split replaces child i of n with as many children as its size needs. The first keeps the page's number.
func (t *Tree) split(n *node, i int) {
	whole := n.children[i]
	parts := t.divide(nil, whole.key, *whole.dirty)
	parts[0].pageNumber = whole.pageNumber
	growth := -whole.dirty.size
	for j := range parts {
		growth += parts[j].dirty.size
	}
	t.charge(len(parts)-1, growth)
	t.setChildren(n, slices.Replace(n.children, i, i+1, parts...))
}

// divide appends the refs of the parts of n. key is the lowest key of n.
func (t *Tree) divide(parts []childRef, key string, n node) []childRef {
	n.size = n.computeSize()
	if !t.overfull(&n) {
		n.items, n.children = slices.Clone(n.items), slices.Clone(n.children)
		r := childRef{key: key, dirty: &n}
		r.count, r.weight = n.totals()
		return append(parts, r)
	}
	if n.height > 0 {
		half := len(n.children) / 2
		parts = t.divide(parts, key, node{height: n.height, children: n.children[:half]})
		return t.divide(parts, n.children[half].key, node{height: n.height, children: n.children[half:]})
	}
	half := 1
	for size := n.items[0].weight(); half < len(n.items)-1 && size+n.items[half].weight()/2 < n.size/2; half++ {
		size += n.items[half].weight()
	}
	parts = t.divide(parts, key, node{items: n.items[:half]})
	return t.divide(parts, Separator(n.items[half-1].Key, n.items[half].Key), node{items: n.items[half:]})
}

// Separator returns the shortest beginning of high that is above low.
func Separator(low, high string) string {
	common := 0
	for common < len(low) && common < len(high) && low[common] == high[common] {
		common++
	}
	return high[:min(common+1, len(high))]
}

// tooLargeForHead reports whether a node cannot be the root. A large item always gets a page, so that the head stays small.
func (t *Tree) tooLargeForHead(n *node) bool {
	return t.overfull(n) || n.height == 0 && n.size > t.pageBytes
}

// balanceRoot makes the tree higher or lower.
func (t *Tree) balanceRoot() {
	for t.tooLargeForHead(t.root) {
		old := t.rootRef
		t.setRoot(&node{height: t.root.height + 1, children: []childRef{old}})
		t.charge(1, old.dirty.size)
		t.split(t.root, 0)
	}
	for t.root.height > 0 && len(t.root.children) <= 1 {
		if len(t.root.children) == 0 {
			t.setRoot(&node{})
			return
		}
		only := &t.root.children[0]
		if t.root.height == 1 && only.weight > t.pageBytes*3/4 {
			return
		}
		n := t.mutableNode(only, t.root.height-1)
		t.freePage(only)
		t.setRoot(n)
	}
}

func (t *Tree) setRoot(n *node) { t.root, t.rootRef.dirty = n, n }
