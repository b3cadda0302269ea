// Package table writes tables, for terminals and for Markdown pages.
package table

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
)

// Table is a header with rows of cells. Cells contain no tabs or line breaks.
type Table struct {
	Title  string // may be empty
	Header []string
	Rows   [][]string
}

// Text returns the title and the table with aligned columns.
func (t Table) Text() string {
	var aligned, b strings.Builder
	w := Columns(&aligned)
	for _, row := range append([][]string{t.Header}, t.Rows...) {
		// Every row gets all columns, because a shorter row would end the alignment.
		fmt.Fprintln(w, strings.Join(row, "\t")+strings.Repeat("\t", max(0, len(t.Header)-len(row))))
	}
	_ = w.Flush() // writes to memory cannot fail
	if t.Title != "" {
		b.WriteString(t.Title + "\n")
	}
	for line := range strings.Lines(aligned.String()) {
		b.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return b.String()
}

// Markdown returns the title and the table.
func (t Table) Markdown() string {
	var b strings.Builder
	if t.Title != "" {
		b.WriteString(t.Title + "\n\n")
	}
	row := func(cells []string) {
		for _, c := range cells {
			b.WriteString("| " + strings.ReplaceAll(c, "|", `\|`) + " ")
		}
		b.WriteString("|\n")
	}
	row(t.Header)
	b.WriteString(strings.Repeat("|---", len(t.Header)) + "|\n")
	for _, cells := range t.Rows {
		row(cells)
	}
	return b.String()
}

// Columns aligns cells that are separated by tabs, for a report that mixes rows and sentences. The caller flushes it.
func Columns(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 0, 2, ' ', 0) }
