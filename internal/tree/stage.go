package tree

import (
	"encoding/binary"
	"math/rand/v2"
)

// A removal that is spread over a large tree changes more leaves than one transaction can hold. So the tree stages them: it stores them
// in advance, under new page numbers that no head reaches. The commit then writes only their parents, and deletes the old leaves.
//
// A scaffold is a page that lists staged leaves. Its mark makes them garbage if the commit never happens. Sweepers spare a mark while
// its value has a lease, and empty it first. The commit deletes the mark on the condition that it is unchanged.

// Stager is a Host that can store pages before the commit.
type Stager interface {
	// StageThreshold returns the bytes of changed pages from which a tree stages its leaves; 0: it must not.
	StageThreshold() int
	// Stage stores new pages in one transaction, together with a mark whose value has a lease. It returns the mark's version.
	Stage(pages []Write, mark string) (version uint64, err error)
}

const (
	// The numbers of staged pages are random, because several gateways may stage at once. Head.lastPageNumber never reaches them.
	firstStagedPage = 1 << 48
	// maxStagedBytes bounds one transaction, so that the other writes of the partition do not wait long.
	maxStagedBytes = 1 << 20
)

// stageIfLarge stages the changed leaves if they have become too large for the commit.
func (t *Tree) stageIfLarge() {
	stager, ok := t.host.(Stager)
	if !ok || t.Name == "" {
		return
	}
	if from := stager.StageThreshold(); from == 0 || t.dirtyBytes-t.unstagedBytes < from {
		return
	}
	for leaves := changedLeaves(t.root, nil); len(leaves) > 0; {
		n := 0
		for bytes := 0; n < min(len(leaves), MaxPartEntries) && bytes < maxStagedBytes; n++ {
			bytes += leaves[n].dirty.size
		}
		t.stage(stager, leaves[:n])
		leaves = leaves[n:]
	}
	t.unstagedBytes = t.dirtyBytes
}

func changedLeaves(n *node, leaves []*childRef) []*childRef {
	for i := range n.children {
		switch r := &n.children[i]; {
		case r.dirty == nil:
		case n.height == 1:
			leaves = append(leaves, r)
		default:
			leaves = changedLeaves(r.dirty, leaves)
		}
	}
	return leaves
}

func (t *Tree) stage(stager Stager, leaves []*childRef) {
	first, stamp := firstStagedPage+rand.Uint64N(firstStagedPage), rand.Uint64()|1
	page := func(number uint64, n *node) Write {
		return Write{Key: t.Name.PageKey(number), Value: n.appendEncoded(binary.BigEndian.AppendUint64(nil, stamp))}
	}
	scaffold := &node{height: 1}
	var pages []Write
	for i, r := range leaves {
		t.freePage(r)
		r.pageNumber, r.stamp = first+1+uint64(i), stamp
		pages, r.dirty = append(pages, page(r.pageNumber, r.dirty)), nil
		scaffold.children = append(scaffold.children, childRef{pageNumber: r.pageNumber, stamp: stamp, count: r.count})
	}
	version, err := stager.Stage(append(pages, page(first, scaffold)), t.Name.GarbageMarkKey(first))
	must(err)
	t.freedPages, t.stagingMarks = append(t.freedPages, first), append(t.stagingMarks, Write{Key: t.Name.GarbageMarkKey(first), Delete: true, IfVersion: version})
	t.charge(2, 0)
}
