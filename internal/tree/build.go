package tree

import (
	"encoding/binary"
	"math/rand/v2"
	"strings"
)

// Builder makes the pages of a new tree from items that arrive in their order. It holds a few pages of each height, however
// large the tree becomes.
type Builder struct {
	splitter  Tree // divides nodes into pages
	emit      func(Entry) error
	openNodes []childRef // the entries of each height that no page has yet
	stamp     uint64
}

// openPages is the size at which a Builder divides an open node. Halving then gives 16 pages that are three quarters full, so the
// first change of a page rarely splits it.
const openPages = 12

// NewBuilder returns a Builder whose pages split at pageBytes. It passes each page to emit before the page's parent.
func NewBuilder(pageBytes int, emit func(Entry) error) *Builder {
	return &Builder{splitter: Tree{pageBytes: pageBytes}, emit: emit, openNodes: []childRef{{dirty: &node{}}}, stamp: rand.Uint64() | 1}
}

// Add appends an item. Its key must be above all earlier ones, unless all keys are empty.
func (b *Builder) Add(item Item) error {
	leaf := b.openNodes[0].dirty
	leaf.items, leaf.size = append(leaf.items, item), leaf.size+item.weight()
	for height := 0; height < len(b.openNodes) && b.openNodes[height].dirty.size > openPages*b.splitter.pageBytes; height++ {
		// The last page stays open, because the separator before the next page depends on its items.
		parts := b.divide(height)
		b.openNodes[height] = parts[len(parts)-1]
		if err := b.emitPages(parts[:len(parts)-1]); err != nil {
			return err
		}
	}
	return nil
}

// Finish emits the remaining pages, and returns the head for key. The tree has no anchor: it is meant to travel as parts.
func (b *Builder) Finish(key, meta string) (head []byte, err error) {
	for height := 0; ; height++ {
		if n := b.openNodes[height].dirty; height == len(b.openNodes)-1 && !b.splitter.tooLargeForHead(n) {
			h := Head{Meta: meta, lastPageNumber: b.splitter.lastPageNumber, root: n}
			if h.HasPages() {
				h.Name, h.AnchorStamp = NewName(key), b.stamp
			}
			return h.Encode(), nil
		}
		if err := b.emitPages(b.divide(height)); err != nil {
			return nil, err
		}
	}
}

func (b *Builder) divide(height int) []childRef {
	return b.splitter.divide(nil, b.openNodes[height].key, *b.openNodes[height].dirty)
}

// emitPages emits pages, and adds them to the open node above them.
func (b *Builder) emitPages(pages []childRef) error {
	for _, r := range pages {
		above := r.dirty.height + 1
		if above == len(b.openNodes) {
			b.openNodes = append(b.openNodes, childRef{dirty: &node{height: above}})
		}
		b.splitter.lastPageNumber++
		page := r.dirty.appendEncoded(binary.BigEndian.AppendUint64(make([]byte, 0, 16+r.dirty.size), b.stamp))
		if err := b.emit(Entry{Number: b.splitter.lastPageNumber, Page: string(page)}); err != nil {
			return err
		}
		// A separator shares its memory with a key, which may be large.
		r.key, r.pageNumber, r.stamp, r.dirty = strings.Clone(r.key), b.splitter.lastPageNumber, b.stamp, nil
		parent := b.openNodes[above].dirty
		parent.children, parent.size = append(parent.children, r), parent.size+len(r.key)+refBytes
	}
	return nil
}
