package tree

import "slices"

// Copier hands out the pages of a tree that may change meanwhile. Each pass has a newer head, and hands out only what has changed
// since the last one. So the passes become shorter, until one of them sees no change.
type Copier struct {
	// Read is Host.Read. Emit gets each page. A later value of a number replaces an earlier one.
	Read func(pages []Page) ([]string, error)
	Emit func(number uint64, page string) error

	sent map[uint64]sentPage
}

// sentPage was handed out with all pages below it.
type sentPage struct {
	stamp    uint64
	children []uint64
}

// CopyPass reports whether all pages of the head at key are now handed out. The heads of all passes must have one name.
func (c *Copier) CopyPass(key string, h Head) (complete bool, err error) {
	if h.Name == "" {
		return true, nil
	}
	if c.sent == nil {
		values, err := c.Read([]Page{{h.Name.AnchorKey(), h.AnchorStamp}})
		if err != nil {
			return false, err
		}
		switch a, ok := ParseAnchor(values[0]); {
		case !ok || a.Stamp != h.AnchorStamp:
			return false, nil
		case a.Key != key:
			return false, ErrForeign
		}
		c.sent = map[uint64]sentPage{}
	}
	return c.copyChildren(h.Name, h.root)
}

func (c *Copier) copyChildren(name Name, n *node) (complete bool, err error) {
	due := slices.DeleteFunc(slices.Clone(n.children), func(r childRef) bool { return c.sent[r.pageNumber].stamp == r.stamp && r.stamp != 0 })
	complete = true
	for len(due) > 0 {
		var pages []Page
		for bytes := 0; len(pages) < min(len(due), maxBatchPages) && bytes < maxBatchBytes; {
			r := &due[len(pages)]
			pages = append(pages, Page{name.PageKey(r.pageNumber), r.stamp})
			if n.height == 1 {
				bytes += r.weight
			}
		}
		values, err := c.Read(pages)
		if err != nil {
			return false, err
		}
		for i, value := range values {
			whole, err := c.copyPage(name, &due[i], n.height-1, value)
			if err != nil {
				return false, err
			}
			complete = complete && whole
		}
		due = due[len(pages):]
	}
	return complete, nil
}

func (c *Copier) copyPage(name Name, r *childRef, height int, value string) (complete bool, err error) {
	d := decoder{rest: value}
	if d.stamp() != r.stamp || d.failed {
		return false, nil
	}
	sent := sentPage{stamp: r.stamp}
	if height > 0 {
		n := d.node()
		if n == nil || n.height != height {
			return false, ErrInvalid
		}
		if complete, err := c.copyChildren(name, n); !complete {
			return false, err
		}
		for i := range n.children {
			sent.children = append(sent.children, n.children[i].pageNumber)
		}
	}
	c.sent[r.pageNumber] = sent
	return true, c.Emit(r.pageNumber, value)
}

// UnusedPages returns the pages that were handed out, and that the head of the complete pass no longer has.
func (c *Copier) UnusedPages(h Head) (numbers []uint64) {
	var keep func(number uint64)
	keep = func(number uint64) {
		kids := c.sent[number].children
		delete(c.sent, number)
		for _, kid := range kids {
			keep(kid)
		}
	}
	for i := range h.root.children {
		keep(h.root.children[i].pageNumber)
	}
	for number := range c.sent {
		numbers = append(numbers, number)
	}
	return numbers
}
