package tree

import (
	"encoding/binary"
	"math"
)

// This file has the stored form of pages and heads. Numbers are unsigned varints, a text is its length and its bytes, and a
// stamp has 8 bytes.
//
//	head   format (1), name, the anchor's stamp, the last page number, meta, node
//	page   stamp, node
//	node   height, number of entries, entries
//	entry  at height 0: key, value; above: lowest key, page number, stamp, number of items, their weight

const (
	headFormat = 1
	maxHeight  = 64
)

// Item is an element of a tree.
type Item struct{ Key, Value string }

// ItemBytes is the weight of an item besides its key and value. refBytes is that of a ref besides its key. Each is at least
// what the stored form adds.
const (
	ItemBytes = 8
	refBytes  = 28
)

func (i Item) weight() int { return len(i.Key) + len(i.Value) + ItemBytes }

// node is a page in memory, or the root.
type node struct {
	height   int
	items    []Item     // used at height 0
	children []childRef // used above height 0
	size     int        // the weight of items or children
}

// childRef is what a parent knows of a child.
type childRef struct {
	key               string // no key of the child is lower, and all keys of the child before are; unused in the first child
	pageNumber, stamp uint64 // 0: the page was never stored
	count, weight     int    // the totals of all items below
	dirty             *node  // nil: the stored page is current
}

// totals returns the number and the weight of all items below n.
func (n *node) totals() (count, weight int) {
	if n.height == 0 {
		return len(n.items), n.size
	}
	for i := range n.children {
		count, weight = count+n.children[i].count, weight+n.children[i].weight
	}
	return count, weight
}

func (n *node) computeSize() (size int) {
	for _, item := range n.items {
		size += item.weight()
	}
	for i := range n.children {
		size += len(n.children[i].key) + refBytes
	}
	return size
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func (n *node) appendEncoded(b []byte) []byte {
	b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(n.height)), uint64(len(n.items)+len(n.children)))
	for _, item := range n.items {
		b = appendText(appendText(b, item.Key), item.Value)
	}
	for i := range n.children {
		r := &n.children[i]
		b = binary.BigEndian.AppendUint64(binary.AppendUvarint(appendText(b, r.key), r.pageNumber), r.stamp)
		b = binary.AppendUvarint(binary.AppendUvarint(b, uint64(r.count)), uint64(r.weight))
	}
	return b
}

// decoder reads a stored form. After a failure, it returns zeros.
type decoder struct {
	rest   string
	failed bool
}

func (d *decoder) fail() { d.rest, d.failed = "", true }

func (d *decoder) uvarint() (n uint64) {
	for i := 0; i < len(d.rest) && i < 9; i++ {
		n |= uint64(d.rest[i]&0x7f) << (7 * i)
		if d.rest[i] < 0x80 {
			d.rest = d.rest[i+1:]
			return n
		}
	}
	d.fail()
	return 0
}

func (d *decoder) boundedInt(most int) int {
	n := d.uvarint()
	if n > uint64(most) {
		d.fail()
		return 0
	}
	return int(n)
}

func (d *decoder) bytes(n int) (s string) {
	if n > len(d.rest) {
		d.fail()
		return ""
	}
	s, d.rest = d.rest[:n], d.rest[n:]
	return s
}

func (d *decoder) text() string { return d.bytes(d.boundedInt(len(d.rest))) }

func (d *decoder) stamp() (n uint64) {
	for _, b := range []byte(d.bytes(8)) {
		n = n<<8 | uint64(b)
	}
	return n
}

// node reads the rest as a node, and returns nil if it is none. The texts share memory with the stored form.
func (d *decoder) node() *node {
	const spare, most = 8, math.MaxInt64 >> 22 // no sum of a node's entries overflows
	n := &node{height: d.boundedInt(maxHeight)}
	entries := d.boundedInt(min(len(d.rest)/2, 1<<21))
	if n.height == 0 {
		n.items = make([]Item, entries, entries+spare)
		for i := range n.items {
			n.items[i] = Item{d.text(), d.text()}
		}
	} else {
		n.children = make([]childRef, min(entries, len(d.rest)/12))
		for i := range n.children {
			r := childRef{key: d.text(), pageNumber: d.uvarint(), stamp: d.stamp(), count: d.boundedInt(most), weight: d.boundedInt(most)}
			n.children[i], d.failed = r, d.failed || r.pageNumber == 0 || r.count == 0
		}
		d.failed = d.failed || entries == 0 || len(n.children) != entries
	}
	if d.failed || d.rest != "" {
		return nil
	}
	n.size = n.computeSize()
	return n
}

// Head is the value of the user's key.
type Head struct {
	Name        Name   // empty: the tree has never had pages
	AnchorStamp uint64 // valid with a Name
	Meta        string // belongs to the caller

	lastPageNumber uint64
	root           *node
}

// ParseHead is the inverse of Encode.
func ParseHead(value string) (Head, bool) {
	d := decoder{rest: value}
	format := d.uvarint()
	h := Head{Name: Name(d.text()), AnchorStamp: d.stamp(), lastPageNumber: d.uvarint(), Meta: d.text(), root: d.node()}
	if format != headFormat || h.root == nil {
		return Head{}, false
	}
	if h.Name == "" {
		return h, h.root.height == 0
	}
	name, number, ok := ParseKey(h.Name.AnchorKey())
	return h, ok && name == h.Name && number == 0
}

// Encode returns the stored form.
func (h Head) Encode() []byte {
	b := make([]byte, 0, h.maxEncodedSize())
	b = binary.BigEndian.AppendUint64(appendText(append(b, headFormat), string(h.Name)), h.AnchorStamp)
	return h.root.appendEncoded(appendText(binary.AppendUvarint(b, h.lastPageNumber), h.Meta))
}

// maxEncodedSize returns at least the length of the stored form.
func (h Head) maxEncodedSize() int { return 32 + len(h.Name) + len(h.Meta) + h.root.size }

// Totals returns the number of items and their weight.
func (h Head) Totals() (count, weight int) { return h.root.totals() }

// TopPages returns the numbers of the pages directly below the head. Each commit that changes a page changes one of these.
func (h Head) TopPages() (numbers []uint64) {
	for i := range h.root.children {
		numbers = append(numbers, h.root.children[i].pageNumber)
	}
	return numbers
}

// HasPages reports whether some items are not in the head.
func (h Head) HasPages() bool { return h.root.height > 0 }

// Children returns the numbers of the pages directly below a stored page, and whether those are leaves.
func Children(page string) (numbers []uint64, leaves, ok bool) {
	d := decoder{rest: page}
	d.stamp()
	n := d.node()
	if n == nil {
		return nil, false, false
	}
	for i := range n.children {
		numbers = append(numbers, n.children[i].pageNumber)
	}
	return numbers, n.height == 1, true
}
