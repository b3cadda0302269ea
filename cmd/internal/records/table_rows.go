package records

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file finds the rows below a header that are no records. It refuses them instead of skipping them: such a row
// may be data after all, and a table with rulers may also have padded or shortened cells.

var (
	// rulerCell matches the lines that psql, sqlcmd, mysql and Markdown draw.
	rulerCell = regexp.MustCompile(`^[-=─━═+|:┼ \t]*[-=─━═][-=─━═+|:┼ \t]*$`)
	// footerCell matches the counts that database clients print, such as "(2 rows)" or "2 rows selected.".
	footerCell = regexp.MustCompile(
		`(?i)^(\(\d+ \pL.*\)|\d+ (row|record)(s|\(s\))?( (in set|selected|affected)\b.*)?)$`)
	totalCell = regexp.MustCompile(`(?i)^((grand )?totals?|sum):?$`)
)

const quotingAdvice = "if it is a record, put its key in quotation marks"

// checkRow returns an error if the current row, which is not blank, is no whole record. filled is the number of its
// cells that are not blank.
func (t *tableReader) checkRow(filled int) error {
	why := t.describeLayoutRow(filled)
	if why == "" {
		why = t.describeShortRow()
	}
	if why == "" {
		return nil
	}
	return fmt.Errorf("line %d %s", t.rows.Line(), why)
}

// describeLayoutRow says why the current row only belongs to the layout of the table, or returns "".
func (t *tableReader) describeLayoutRow(filled int) string {
	if t.repeatsHeader(filled) {
		return "repeats the header, as in files that were joined: remove it, or import each file alone"
	}
	first := 0
	for isBlank(t.rows.Cell(first)) {
		first++
	}
	text := bytes.TrimSpace(t.rows.Cell(first))
	// Quotation marks mean nothing in a file that has them around all cells.
	if t.keyColumn < t.rows.Len() && t.rows.IsQuoted(t.keyColumn) && !t.quotedHeader {
		return ""
	}
	switch {
	case t.rows.Len() == 1 && bytes.HasPrefix(text, []byte("```")):
		return "is the end of a block of text in a web page or document: remove it"
	case t.isRuler(text, filled):
		return "is a ruler, so the table was printed for reading, and its cells may be padded or cut: save it as CSV " +
			"(psql has --csv), or remove the line; " + quotingAdvice
	case filled == 1 && footerCell.Match(text):
		return "is a footer, " + displayText(string(text)) + ": remove it (psql omits it with --csv); " + quotingAdvice
	case len(text) <= len("grand totals:") && text[0] > '9' && totalCell.Match(text) && t.rows.AtEnd():
		return "looks like the total of the table: remove it; if it is a record, move it above another one"
	case filled == 1 && t.afterGap && t.hasAdjacentRows && t.namedColumns > 1 && t.rows.OnlyNotesFollow():
		return "looks like a note below the table: remove it; if it is a record, remove the empty line above it"
	}
	return ""
}

// repeatsHeader reports whether the current row has the names of the header, in any order and case.
func (t *tableReader) repeatsHeader(filled int) bool {
	if filled != len(t.headerNames) {
		return false
	}
	var names [][]byte
	for i := range t.rows.Len() {
		cell := bytes.TrimSpace(bytes.TrimPrefix(t.rows.Cell(i), []byte("\ufeff")))
		if len(cell) == 0 {
			continue
		}
		// Most records fail here, at their first cell.
		if !slices.ContainsFunc(t.headerNames, func(name []byte) bool { return bytes.EqualFold(name, cell) }) {
			return false
		}
		names = append(names, bytes.ToLower(cell))
	}
	slices.SortFunc(names, bytes.Compare)
	return slices.EqualFunc(names, t.headerNames, bytes.Equal)
}

// isRuler reports whether the current row has only lines. Below the first record, short ones are data, such as "-".
func (t *tableReader) isRuler(firstCell []byte, filled int) bool {
	if c := firstCell[0]; strings.IndexByte("-=+|:", c) < 0 && c != "─"[0] {
		return false
	}
	const minRulerBytes = 3
	longest := 0
	for i := range t.rows.Len() {
		cell := bytes.TrimSpace(t.rows.Cell(i))
		if len(cell) > 0 && !rulerCell.Match(cell) {
			return false
		}
		longest = max(longest, len(cell))
	}
	return longest >= minRulerBytes || !t.hasRecords && filled == t.namedColumns
}

// describeShortRow says why the current row may have been cut, or returns "". Some spreadsheets omit the empty cells
// at the end of a row, so a row within the table needs only those of its key and value.
func (t *tableReader) describeShortRow() string {
	have, needed := t.rows.Len(), max(t.keyColumn, t.valueColumn, 1)+1
	if have >= t.width || have >= needed && !t.rows.AtEnd() {
		return ""
	}
	return fmt.Sprintf("has only %d of %d cells, so it is cut or is no record: copy the file again, or remove "+
		"the line; if its other cells are empty, add their separators", have, t.width)
}

// rememberHeader prepares the checks of the rows. The reader must be at the header, if the file has one.
func (t *tableReader) rememberHeader(l *layout) {
	for i, name := range t.header {
		if strings.TrimSpace(name) != "" {
			t.namedColumns++
			t.width = i + 1
		}
	}
	names := t.header
	if l.headerIndex >= 0 { // --columns may have renamed them
		names = l.rows[l.headerIndex].names
		t.quotedHeader = t.rows.IsQuoted(0)
	}
	for _, name := range names {
		if name = strings.TrimSpace(name); name != "" {
			t.headerNames = append(t.headerNames, []byte(strings.ToLower(name)))
		}
	}
	slices.SortFunc(t.headerNames, bytes.Compare)
}
