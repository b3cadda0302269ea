package top

import (
	"strings"

	"github.com/kringdb/kring/cmd/internal/output"
)

// Widths of bars.
const (
	minBarWidth = 8
	maxBarWidth = 24
)

// column is one column of a table: cells of text, or bars.
type column struct {
	title         string
	cells         []span
	fullNameCells []span // replace cells with shortened names, if the table has room
	alignRight    bool   // used for numbers
	maxWidth      int    // measured in cells; 0: no limit
	bars          []gauge
}

// gauge is a bar of 0 to 1. It can have a mark; 0 means none.
type gauge struct {
	fraction, markPosition float64
	style                  style
}

func (g gauge) text(cells int) string {
	text := []rune(output.Bar(g.fraction, cells))
	if g.markPosition > 0 && len(text) > 0 {
		text[min(int(g.markPosition*float64(cells)), cells-1)] = '│'
	}
	return string(text)
}

// requiredWidth returns how many cells the column needs.
func (c *column) requiredWidth() int {
	if c.bars != nil {
		return max(minBarWidth, width(c.title))
	}
	w := width(c.title)
	for _, cell := range c.cells {
		w = max(w, width(cell.text))
	}
	if c.maxWidth > 0 {
		w = min(w, max(c.maxWidth, width(c.title)))
	}
	return w
}

// Gaps between columns, and before a bar, which belongs to the number on its left.
const (
	columnGap = 2
	barGap    = 1
)

func gapBefore(i int, c *column) int {
	switch {
	case i == 0:
		return 0
	case c.bars != nil:
		return barGap
	}
	return columnGap
}

func tableWidth(columns []*column) int {
	total := 0
	for i, c := range columns {
		total += gapBefore(i, c) + c.requiredWidth()
	}
	return total
}

// layoutTable lays out the first set of columns that fits into cells, or the last set if none fits. Names take the remaining
// room, and then the bars.
func layoutTable(cells int, sets ...[]*column) (head line, rows []line) {
	columns := sets[len(sets)-1]
	for _, set := range sets {
		if tableWidth(set) <= cells {
			columns = set
			break
		}
	}
	bars, count := 0, 0
	for _, c := range columns {
		if short := c.cells; c.fullNameCells != nil {
			c.cells = c.fullNameCells
			if tableWidth(columns) > cells {
				c.cells = short
			}
		}
		if c.bars != nil {
			bars++
		}
		count = max(count, len(c.cells), len(c.bars))
	}
	rows = make([]line, count)
	room := cells - tableWidth(columns)
	for i, c := range columns {
		w := c.requiredWidth()
		if c.bars != nil {
			more := max(0, min(room/bars, maxBarWidth-w))
			w, room, bars = w+more, room-more, bars-1
		}
		gap := strings.Repeat(" ", gapBefore(i, c))
		head = append(head, span{gap + pad(c.title, w, c.alignRight), faint})
		for j := range rows {
			s := span{text: strings.Repeat(" ", w)}
			switch {
			case j < len(c.bars):
				s = span{c.bars[j].text(w), c.bars[j].style}
			case j < len(c.cells):
				s = span{pad(c.cells[j].text, w, c.alignRight), c.cells[j].style}
			}
			s.text = gap + s.text
			rows[j] = append(rows[j], s)
		}
	}
	return head, rows
}

func (c *column) add(look style, text string) { c.cells = append(c.cells, span{text, look}) }
