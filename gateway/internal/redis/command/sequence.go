package command

import (
	"iter"
	"slices"

	"github.com/kringdb/kring/internal/tree"
)

// sequence is a list.
type sequence interface {
	len() int
	// between returns the elements from one position up to another. The loop must not change them.
	between(from, to int, reverse bool) iter.Seq[string]
	// estimateBytes estimates the bytes of the elements between two positions.
	estimateBytes(from, to int) int
	// splice replaces the elements between two positions.
	splice(from, to int, with ...string)
}

type flatList struct {
	elements []string
	bytes    int // size of the stored form
}

func (l *flatList) len() int                       { return len(l.elements) }
func (l *flatList) estimateBytes(from, to int) int { return encodedSize(l.elements[from:to]) }

func (l *flatList) between(from, to int, reverse bool) iter.Seq[string] {
	return inOrder(l.elements[from:to], reverse)
}

func (l *flatList) splice(from, to int, with ...string) {
	l.bytes += encodedSize(with) - encodedSize(l.elements[from:to])
	l.elements = slices.Replace(l.elements, from, to, with...)
}

type treeList struct{ *tree.Tree }

func (l treeList) len() int                       { return l.Len() }
func (l treeList) estimateBytes(from, to int) int { return l.Weight(from, to) }

func (l treeList) between(from, to int, reverse bool) iter.Seq[string] {
	return mapSeq(l.Between(from, to, reverse), func(item tree.Item) string { return item.Value })
}

func (l treeList) splice(from, to int, with ...string) {
	l.Remove(from, to)
	for part := range slices.Chunk(with, 4096) {
		items := make([]tree.Item, len(part))
		for i, element := range part {
			items[i].Value = element
		}
		l.Insert(from, items...)
		from += len(items)
	}
}
