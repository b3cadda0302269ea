package tree

import (
	"encoding/binary"
	"math/rand/v2"
	"strings"
)

// Builder makes the pages of a new tree from items that arrive in their order. It holds a few pages of each height, however
// large the tree becomes.
type Builder struct {
	shape Tree // divides nodes into pages
	emit  func(Entry) error
	open  []ref // by height: the entries that no page has yet
	stamp uint64
}

// openPages is the size at which a Builder divides an open node. Halving then gives 16 pages that are three quarters full, so the
// first change of a page rarely splits it.
const openPages = 12

// NewBuilder returns a Builder whose pages split at pageBytes. It passes each page to emit before the page's parent.
func NewBuilder(pageBytes int, emit func(Entry) error) *Builder {
	return &Builder{shape: Tree{pageBytes: pageBytes}, emit: emit, open: []ref{{changed: &node{}}}, stamp: rand.Uint64() | 1}
}

// Add appends an item. Its key must be above all earlier ones, unless all keys are empty.
func (b *Builder) Add(item Item) error {
	leaf := b.open[0].changed
	leaf.items, leaf.size = append(leaf.items, item), leaf.size+item.weight()
	for height := 0; height < len(b.open) && b.open[height].changed.size > openPages*b.shape.pageBytes; height++ {
		// The last page stays open, because the separator before the next page depends on its items.
		parts := b.divide(height)
		b.open[height] = parts[len(parts)-1]
		if err := b.store(parts[:len(parts)-1]); err != nil {
			return err
		}
	}
	return nil
}

// Finish emits the remaining pages, and returns the head for key. The tree has no anchor: it is meant to travel as parts.
func (b *Builder) Finish(key, meta string) (head []byte, err error) {
	for height := 0; ; height++ {
		if n := b.open[height].changed; height == len(b.open)-1 && !b.shape.tooLargeForHead(n) {
			h := Head{Meta: meta, last: b.shape.last, root: n}
			if h.HasPages() {
				h.Name, h.AnchorStamp = NewName(key), b.stamp
			}
			return h.Encode(), nil
		}
		if err := b.store(b.divide(height)); err != nil {
			return nil, err
		}
	}
}

func (b *Builder) divide(height int) []ref {
	return b.shape.divide(nil, b.open[height].key, *b.open[height].changed)
}

// store emits pages, and adds them to the open node above them.
func (b *Builder) store(pages []ref) error {
	for _, r := range pages {
		above := r.changed.height + 1
		if above == len(b.open) {
			b.open = append(b.open, ref{changed: &node{height: above}})
		}
		b.shape.last++
		page := r.changed.append(binary.BigEndian.AppendUint64(make([]byte, 0, 16+r.changed.size), b.stamp))
		if err := b.emit(Entry{Number: b.shape.last, Page: string(page)}); err != nil {
			return err
		}
		// A separator shares its memory with a key, which may be large.
		r.key, r.number, r.stamp, r.changed = strings.Clone(r.key), b.shape.last, b.stamp, nil
		parent := b.open[above].changed
		parent.kids, parent.size = append(parent.kids, r), parent.size+len(r.key)+refBytes
	}
	return nil
}
