package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kringdb/kring/cmd/internal/records/cells"
)

// separators are what programs put between cells, which depends on the country.
var separators = []byte{',', ';', '\t', '|'}

var separatorNames = map[byte]string{',': "comma", ';': "semicolon", '\t': "tab", '|': "pipe", ' ': "space"}

func separatorName(c byte) string {
	if name, ok := separatorNames[c]; ok {
		return name
	}
	return displayText(string(rune(c)))
}

// Meanings of quotation marks.
const (
	QuotesAuto    = "auto" // they enclose cells; in tables with tabs, the cells decide
	QuotesEnclose = "enclose"
	QuotesText    = "text"
)

// layout says how a table is written.
type layout struct {
	separator     byte
	quotes        cells.Quotes
	quotesGuessed bool // the meaning of quotation marks is a guess
	rows          []row
	headerIndex   int   // position in rows; -1: none
	columns       int   // the number of filled cells in the header
	multiCellRows int   // rows with several cells that are filled
	rowErr        error // the error of the first row that cannot be read, if the header may be below it
	err           error
}

// sepLine begins a first line that tells spreadsheets the separator, such as "sep=;".
const sepLine = "sep="

// ColumnNames splits the names in --columns, which are written as a row of CSV. Empty: none.
func ColumnNames(text string) ([]string, error) {
	r := cells.NewReader(strings.NewReader(text), ',', cells.QuotesEnclose)
	if err := r.Read(); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("--columns %s: %w", displayText(text), err)
	}
	names := make([]string, r.Len())
	for i := range names {
		names[i] = string(r.Cell(i))
	}
	return names, nil
}

// givenSeparator returns the separator that the options or the file name. 0: none.
func (o *Options) givenSeparator(start []byte) (byte, error) {
	if o.Separator != "" {
		for c, name := range separatorNames {
			if strings.EqualFold(o.Separator, name) {
				return c, nil
			}
		}
		if o.Separator == `\t` {
			return '\t', nil
		}
		if c := o.Separator[0]; len(o.Separator) == 1 && c < 0x80 && c != '"' && c != '\n' && c != '\r' {
			return c, nil
		}
		return 0, fmt.Errorf("--separator %s: give one character, or one of comma, semicolon, tab, pipe and space", displayText(o.Separator))
	}
	rest, found := bytes.CutPrefix(bytes.TrimPrefix(start, []byte{'"'}), []byte(sepLine))
	if found && len(rest) > 1 && (rest[1] == '\r' || rest[1] == '\n' || rest[1] == '"') {
		return rest[0], nil
	}
	return 0, nil
}

// findLayout finds the separator and the header: those with which a row names the wanted columns and fits the table.
func (o *Options) findLayout(s *sample, crEndsRow bool) (*layout, error) {
	if _, err := (&sampleReader{sample: s}).Read(make([]byte, 1)); err != nil {
		return nil, err
	}
	given, err := o.givenSeparator(s.text)
	if err != nil {
		return nil, err
	}
	try := separators
	if given != 0 {
		try = []byte{given}
	}
	var best *layout
	for _, separator := range try {
		l := o.tryLayout(s, separator, crEndsRow)
		if len(l.rows) == 0 && errors.Is(l.rowErr, cells.ErrOpenQuote) { // no other separator would help
			return nil, l.err
		}
		switch order := l.compare(best); {
		case order > 0:
			best = l
		case order == 0 && l.headerIndex >= 0 && l.columns > 1 && best.err == nil:
			best.err = fmt.Errorf("the cells may be separated by %s or by %s: choose with --separator",
				separatorName(best.separator), separatorName(separator))
		}
	}
	return best, best.err
}

// compare returns a positive number if l is more likely than other: it has a header, splits more rows, has its header
// earlier, or has more columns.
func (l *layout) compare(other *layout) int {
	switch {
	case other == nil:
		return 1
	case (l.headerIndex >= 0) != (other.headerIndex >= 0):
		return l.headerIndex - other.headerIndex
	case l.multiCellRows != other.multiCellRows:
		return l.multiCellRows - other.multiCellRows
	case l.headerIndex >= 0 && l.rows[l.headerIndex].line != other.rows[other.headerIndex].line:
		return other.rows[other.headerIndex].line - l.rows[l.headerIndex].line
	}
	return l.columns - other.columns
}

// tryLayout reads the sample with one separator.
func (o *Options) tryLayout(s *sample, separator byte, crEndsRow bool) *layout {
	l := &layout{separator: separator, headerIndex: -1}
	switch {
	case o.Quotes == QuotesText:
		l.quotes = cells.QuotesLiteral
	case o.Quotes == QuotesAuto && separator == '\t':
		l.quotes = cells.QuotesGuess
	}
	guess := l.quotes == cells.QuotesGuess
	l.rows, l.quotes, l.rowErr = s.parseRows(separator, l.quotes, crEndsRow)
	l.quotesGuessed = guess && l.quotes == cells.QuotesLiteral
	for i := range l.rows {
		if l.rows[i].nonBlankCells > 1 {
			l.multiCellRows++
		}
	}
	switch {
	case len(l.rows) == 0 && l.rowErr != nil:
		l.err = explainCellError(l.rowErr)
	case len(l.rows) == 0:
		l.err = errNoSample
	case o.HeaderLine > 0:
		l.useHeaderLine(o)
	case len(o.Columns) > 0:
		l.countRows(o)
	default:
		l.headerIndex, l.err = o.findHeader(l.rows)
		if l.headerIndex >= 0 {
			l.columns = l.rows[l.headerIndex].nonBlankCells
		} else {
			l.columns = l.rows[likelyHeader(l.rows)].nonBlankCells
		}
	}
	return l
}

// useHeaderLine takes the header from the line that the user has named.
func (l *layout) useHeaderLine(o *Options) {
	for i := range l.rows {
		if l.rows[i].line == int(o.HeaderLine) {
			l.headerIndex, l.columns = i, l.rows[i].nonBlankCells
			return
		}
	}
	l.err = fmt.Errorf("--header %d: no row begins in this line, or over %d bytes are above it", o.HeaderLine, sampleBytes)
}

// countRows counts the rows that have as many cells as there are columns. The table has no header.
func (l *layout) countRows(o *Options) {
	for i := range l.rows {
		if len(l.rows[i].names) == len(o.Columns) {
			l.columns++
		}
	}
	first := &l.rows[0]
	if len(first.names) != len(o.Columns) {
		return
	}
	for i, name := range first.names {
		if !equalColumnName(name, o.Columns[i]) {
			return
		}
	}
	l.headerIndex, l.err = 0, errors.New("line 1 has the names of --columns, so the table has a header: leave out --columns")
}

func (o *Options) hasWantedColumns(r *row) bool {
	return r.hasColumn(o.Key) && (o.WholeRow || r.hasColumn(o.Value))
}

// maxFullRowsAboveHeader is how many rows above the header may have as many cells as it has. They are notes such as "Date,2026-01-31".
const maxFullRowsAboveHeader = 3

// findHeader returns the position of the row that names the wanted columns, or -1. A title above the table, or a record
// in it, may have the same word as a column.
func (o *Options) findHeader(rows []row) (int, error) {
	widest, best := widestRow(rows), -1
	for i := range rows {
		fits := 2*rows[i].nonBlankCells > widest // a title has fewer cells than the table
		if o.hasWantedColumns(&rows[i]) && (best < 0 || fits) {
			best = i
			if fits {
				break
			}
		}
	}
	if best < 0 {
		return -1, nil
	}
	if i := best + 1; i < len(rows) && o.hasWantedColumns(&rows[i]) && rows[i].nonBlankCells > rows[best].nonBlankCells {
		return best, fmt.Errorf("line %d and line %d may both be the header: choose with --header %[1]d or --header %[2]d", rows[best].line, rows[i].line)
	}
	full, names := 0, false
	var top *row
	for i := best - 1; i >= 0 && rows[i].nonBlankCells > 0; i-- { // an empty row ends the notes, and # begins one
		if rows[i].nonBlankCells >= rows[best].nonBlankCells && !strings.HasPrefix(rows[i].names[0], "#") {
			full++
			top = &rows[i]
			names = names || top.hasColumn(o.Key) || top.hasColumn(o.Value)
		}
	}
	if full > maxFullRowsAboveHeader || full > 0 && (names || o.WholeRow && top.looksLikeHeader()) {
		return best, fmt.Errorf("the header may be line %d, with the columns %s, or line %d: choose with --header, or name a column of line %[1]d with --key",
			top.line, formatNames(top.names), rows[best].line)
	}
	return best, nil
}

// looksLikeHeader reports whether the cells could be names of columns. Notes have numbers, dates and colons.
func (r *row) looksLikeHeader() bool {
	return !slices.ContainsFunc(r.names, func(name string) bool {
		name = strings.TrimSpace(name)
		return strings.Contains(name, ":") || name != "" && strings.IndexByte("0123456789+-.", name[0]) >= 0
	})
}

func widestRow(rows []row) int {
	widest := 0
	for i := range rows {
		widest = max(widest, rows[i].nonBlankCells)
	}
	return widest
}

// likelyHeader returns the position of the first row that is about as wide as the widest.
func likelyHeader(rows []row) int {
	widest := widestRow(rows)
	for i := range rows {
		if 2*rows[i].nonBlankCells > widest {
			return i
		}
	}
	return 0
}

// errNoColumn explains that no row has the wanted column.
func (l *layout) errNoColumn(o *Options) error {
	r := &l.rows[likelyHeader(l.rows)]
	if l.headerIndex >= 0 {
		r = &l.rows[l.headerIndex]
	}
	name, flag := o.Key, "--key"
	if r.hasColumn(o.Key) {
		name, flag = o.Value, "--value"
	}
	text := fmt.Sprintf("no column is named %s: line %d has the columns %s; choose one with %s", displayText(name), r.line, formatNames(r.names), flag)
	if flag == "--value" {
		text += ", or store each row as JSON with --whole-row"
	}
	text += ". If the table has no header, name its columns with --columns"
	if last := l.rows[len(l.rows)-1].line; last > 1 {
		text += fmt.Sprintf("; the first %d lines were searched", last)
	}
	if o.Format == Auto && strings.HasPrefix(strings.TrimSpace(l.rows[len(l.rows)-1].names[0]), "{") {
		text += ". If the file has JSON objects, use --format ndjson"
	}
	return errors.New(text)
}

// columnOf returns the position of the column with this name, or -1. Of several, it prefers the one with the same case.
func columnOf(header []string, name string) int {
	found := -1
	for i, have := range header {
		if strings.TrimSpace(have) == name {
			return i
		}
		if found < 0 && equalColumnName(have, name) {
			found = i
		}
	}
	return found
}

func equalColumnName(name, wanted string) bool {
	return strings.EqualFold(strings.TrimSpace(name), wanted)
}
