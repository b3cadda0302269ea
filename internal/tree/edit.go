package tree

import "slices"

// Put stores the value of a key, and reports whether the key is new.
func (t *Tree) Put(key, value string) (added bool) {
	t.edit(func(n *node) int { return n.childOf(key) }, func(leaf *node) {
		i, found := leaf.search(key)
		added = !found
		if added {
			t.splice(leaf, i, i, Item{key, value})
		} else {
			t.splice(leaf, i, i+1, Item{key, value})
		}
	})
	return added
}

// Delete removes a key, and reports whether it existed.
func (t *Tree) Delete(key string) bool {
	if _, found := t.Get(key); !found {
		return false
	}
	t.edit(func(n *node) int { return n.childOf(key) }, func(leaf *node) {
		if i, found := leaf.search(key); found {
			t.splice(leaf, i, i+1)
		}
	})
	t.stageIfLarge()
	return true
}

// DeleteAll removes keys, and returns how many existed. It reads their pages in batches.
func (t *Tree) DeleteAll(keys []string) (deleted int) {
	for some := range slices.Chunk(keys, MaxPrefetch) {
		t.Prefetch(some)
		for _, key := range some {
			if t.Delete(key) {
				deleted++
			}
		}
	}
	return deleted
}

// Insert adds items before a position, which may be Len. Only a tree without keys can use it.
func (t *Tree) Insert(position int, items ...Item) {
	if len(items) == 0 {
		return
	}
	t.edit(func(n *node) (child int) {
		child, position = n.childAt(position)
		return child
	}, func(leaf *node) { t.splice(leaf, position, position, items...) })
}

// Remove removes the items from one position up to another. It reads only the pages at both ends.
func (t *Tree) Remove(from, to int) {
	if from < to {
		t.remove(&t.rootRef, t.root.height, from, to)
		t.balanceRoot()
	}
}

// edit changes the leaf to which childOf leads.
func (t *Tree) edit(childOf func(*node) int, change func(leaf *node)) {
	t.editBelow(&t.rootRef, t.root.height, childOf, change)
	t.balanceRoot()
}

func (t *Tree) editBelow(r *childRef, height int, childOf func(*node) int, change func(leaf *node)) {
	n := t.mutableNode(r, height)
	if height == 0 {
		change(n)
		r.count, r.weight = n.totals()
		return
	}
	i := childOf(n)
	kid := &n.children[i]
	count, weight := kid.count, kid.weight
	t.editBelow(kid, height-1, childOf, change)
	r.count, r.weight = r.count+kid.count-count, r.weight+kid.weight-weight
	t.balance(n, i, kid.weight < weight)
}

func (t *Tree) remove(r *childRef, height, from, to int) {
	n := t.mutableNode(r, height)
	if height == 0 {
		t.splice(n, max(from, 0), min(to, len(n.items)))
		r.count, r.weight = n.totals()
		return
	}
	var cut []*node // the children that keep some of their items
	kept, start := n.children[:0], 0
	for _, kid := range n.children {
		end := start + kid.count
		switch {
		case from <= start && end <= to:
			t.discardSubtree(&kid, height-1)
		case from < end && start < to:
			t.remove(&kid, height-1, from-start, to-start)
			kept, cut = append(kept, kid), append(cut, kid.dirty)
		default:
			kept = append(kept, kid)
		}
		start = end
	}
	if len(kept) < len(n.children) {
		t.setChildren(n, kept)
	}
	r.count, r.weight = n.totals()
	for _, child := range cut {
		if i := slices.IndexFunc(n.children, func(kid childRef) bool { return kid.dirty == child }); i >= 0 {
			t.balance(n, i, true)
		}
	}
}

// mutableNode returns the child of a ref, for a change.
func (t *Tree) mutableNode(r *childRef, height int) *node {
	if r.dirty == nil {
		r.dirty = t.loadNode(r, height)
		delete(t.pageCache, r.pageNumber)
		t.cachedBytes -= r.dirty.size
		t.charge(1, r.dirty.size)
	}
	return r.dirty
}

func (t *Tree) charge(keys, bytes int) {
	t.dirtyBytes += bytes
	must(t.host.Charge(keys, bytes))
	t.reservePageMemory()
}

// resize sets the size of a changed node. The caller of the package counts the root, as a part of the head.
func (t *Tree) resize(n *node, size int) {
	growth := size - n.size
	n.size = size
	if n != t.root && growth != 0 {
		t.charge(0, growth)
	}
}

func (t *Tree) splice(leaf *node, from, to int, items ...Item) {
	size := leaf.size + (&node{items: items}).computeSize() - (&node{items: leaf.items[from:to]}).computeSize()
	leaf.items = slices.Replace(leaf.items, from, to, items...)
	t.resize(leaf, size)
}

func (t *Tree) setChildren(n *node, kids []childRef) {
	n.children = kids
	t.resize(n, n.computeSize())
}

// discardSubtree gives up a child with all pages below it. It reads none of them: a sweeper follows a mark later.
func (t *Tree) discardSubtree(r *childRef, height int) {
	switch n := r.dirty; {
	case n != nil:
		for i := range n.children {
			t.discardSubtree(&n.children[i], height-1)
		}
		t.freePage(r)
	case height == 0:
		t.freePage(r)
	default:
		t.droppedSubtrees = append(t.droppedSubtrees, r.pageNumber)
		t.charge(1, 0)
	}
}

// freePage gives up the page of a child.
func (t *Tree) freePage(r *childRef) {
	if r.dirty != nil {
		t.charge(-1, -r.dirty.size)
	}
	if r.pageNumber != 0 {
		t.freedPages = append(t.freedPages, r.pageNumber)
		t.charge(1, 0)
	}
}
