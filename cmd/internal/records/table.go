package records

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kringdb/kring/cmd/internal/records/cells"
	"github.com/kringdb/kring/internal/jsontext"
)

// tableReader reads the rows below a header.
type tableReader struct {
	*Options
	rows                   *cells.Reader
	header                 []string
	jsonNames              [][]byte // the names of the columns, as JSON
	keyColumn, valueColumn int      // valueColumn is -1 for whole rows

	// These let checkRow recognize the rows that are no records.
	headerNames         [][]byte // as in the file, in lower case and sorted
	namedColumns, width int      // width ends with the last column that has a name
	quotedHeader        bool
	hasRecords          bool
	afterGap            bool // a blank row is above the current row
	hasAdjacentRows     bool // some record is not below a blank row; in double-spaced files, gaps mean nothing
}

// openTable finds out how the table is written, and reads up to its header.
func (f *File) openTable(from io.Reader, o *Options, crEndsRow bool) error {
	s := &sample{source: from}
	l, err := o.findLayout(s, crEndsRow)
	if err != nil {
		return err
	}
	t := &tableReader{Options: o, rows: cells.NewReader(s.fullReader(), l.separator, l.quotes), valueColumn: -1}
	t.rows.CREndsRow, t.rows.RejectOpenQuotes = crEndsRow, l.quotesGuessed
	if err := t.readHeader(l); err != nil {
		return err
	}
	if o.Separator == "" && l.hasSpacedHeader() {
		t.rows.TrimLeadingSpace = true
		o.Notice(fmt.Sprintf("the header has a space after each %[1]s, so spaces there are not stored; to store them, use --separator %[1]s",
			separatorName(l.separator)))
	}
	if t.keyColumn, err = t.column(o.Key, "--key"); err != nil {
		return err
	}
	if !o.WholeRow {
		if t.valueColumn, err = t.column(o.Value, "--value"); err != nil {
			return err
		}
	} else if err := t.nameColumns(); err != nil {
		return err
	}
	t.rememberHeader(l)
	f.describe(l, t)
	t.warnOfUnstored(l)
	f.next = f.uniqueKeys.check(t.next)
	return nil
}

// hasSpacedHeader reports whether the header was typed with a space after each separator.
func (l *layout) hasSpacedHeader() bool {
	if l.headerIndex < 0 || len(l.rows[l.headerIndex].names) < 2 {
		return false
	}
	return !slices.ContainsFunc(l.rows[l.headerIndex].names[1:], func(name string) bool { return !strings.HasPrefix(name, " ") })
}

// readHeader sets the names of the columns, and reads up to the end of the header.
func (t *tableReader) readHeader(l *layout) error {
	switch {
	case len(t.Columns) > 0:
		t.header = t.Columns
	case l.headerIndex < 0 || t.HeaderLine == 0 && !t.hasWantedColumns(&l.rows[l.headerIndex]):
		if !utf8.ValidString(strings.Join(l.rows[likelyHeader(l.rows)].names, "")) {
			return t.errEncoding(l.rows[likelyHeader(l.rows)].line)
		}
		if l.rowErr != nil {
			return explainCellError(l.rowErr)
		}
		return l.errNoColumn(t.Options)
	default:
		t.header = l.rows[l.headerIndex].names
	}
	last := 0 // line above the first record
	switch {
	case l.headerIndex >= 0:
		last = l.rows[l.headerIndex].line
	case t.Separator == "" && strings.HasPrefix(l.rows[0].names[0], sepLine):
		last = 1
	}
	for t.rows.LazyQuotes = true; t.rows.Line() < last; {
		if err := t.rows.Read(); err != nil {
			return explainCellError(err)
		}
	}
	t.rows.LazyQuotes = false
	return nil
}

// column returns the position of the one column with this name.
func (t *tableReader) column(name, flag string) (int, error) {
	at := columnOf(t.header, name)
	if at < 0 {
		return 0, fmt.Errorf("no column is named %s: the columns are %s; choose one with %s", displayText(name), formatNames(t.header), flag)
	}
	exact := strings.TrimSpace(t.header[at])
	for _, other := range t.header[at+1:] {
		if strings.TrimSpace(other) == exact || exact != name && equalColumnName(other, name) {
			return 0, fmt.Errorf("two columns are named %s: %s", displayText(name), t.renameAdvice())
		}
	}
	return at, nil
}

// renameAdvice says how to change the names of columns.
func (t *tableReader) renameAdvice() string {
	text := "rename one in the file, or name all columns with --columns"
	if line := t.rows.Line(); line > 0 {
		text += fmt.Sprintf(" and --header %d", line)
	}
	return text
}

// nameColumns prepares the names for whole rows. A column without a name is called after its position.
func (t *tableReader) nameColumns() error {
	if !utf8.ValidString(strings.Join(t.header, "")) {
		return t.errEncoding(t.rows.Line())
	}
	seen := make(map[string]bool, len(t.header))
	for i, name := range t.header {
		if name = strings.TrimSpace(name); name == "" {
			name = fmt.Sprintf("column %d", i+1)
		}
		if seen[name] {
			return fmt.Errorf("two columns are named %s: %s", displayText(name), t.renameAdvice())
		}
		seen[name] = true
		t.jsonNames = append(t.jsonNames, append(jsontext.AppendString(nil, []byte(name)), ':'))
	}
	return nil
}

// describe says how the table is read.
func (f *File) describe(l *layout, t *tableReader) {
	quotes := map[cells.Quotes]string{
		cells.QuotesEnclose: "enclose cells", cells.QuotesLiteral: "are text", cells.QuotesGuess: "enclose cells or are text, as the first cell with one shows",
	}
	header := "header: none"
	if line := t.rows.Line(); line > 0 {
		header = fmt.Sprintf("header: line %d", line)
	}
	f.Description = append(f.Description, "format: CSV", "separator: "+separatorName(l.separator), "quotation marks: "+quotes[l.quotes],
		header, "columns: "+formatNames(t.header))
}

// warnOfUnstored names the rows and columns that are not stored.
func (t *tableReader) warnOfUnstored(l *layout) {
	titles := 0
	for i := range max(l.headerIndex, 0) {
		if r := &l.rows[i]; r.nonBlankCells > 0 && !strings.HasPrefix(r.names[0], sepLine) {
			titles++
		}
	}
	if titles > 0 {
		t.Notice(fmt.Sprintf("rows above the header, which are not stored: %d", titles))
	}
	var left []string
	for i, name := range t.header {
		if !t.WholeRow && i != t.keyColumn && i != t.valueColumn && strings.TrimSpace(name) != "" {
			left = append(left, name)
		}
	}
	if len(left) > 0 {
		t.Notice("not stored: the columns " + formatNames(left) + " (--whole-row stores all)")
	}
}

func (t *tableReader) next() (Record, error) {
	for {
		if err := t.rows.Read(); err != nil {
			return Record{}, explainCellError(err)
		}
		filled := 0
		for i := range t.rows.Len() {
			cell := t.rows.Cell(i)
			if !utf8.Valid(cell) {
				return Record{}, t.errEncoding(t.rows.Line())
			}
			if i >= len(t.header) && !isBlank(cell) {
				return Record{}, fmt.Errorf("line %d has %d fields, but there are %d columns: put a value that contains the separator in quotation marks",
					t.rows.Line(), t.rows.Len(), len(t.header))
			}
			if !isBlank(cell) {
				filled++
			}
		}
		if filled == 0 {
			t.afterGap = true
			continue
		}
		if err := t.checkRow(filled); err != nil {
			return Record{}, err
		}
		t.hasRecords, t.hasAdjacentRows, t.afterGap = true, t.hasAdjacentRows || !t.afterGap, false
		return t.record()
	}
}

func isBlank(cell []byte) bool { return len(bytes.TrimSpace(cell)) == 0 }

// record returns the current row. Cells that are missing at its end are empty.
func (t *tableReader) record() (Record, error) {
	cell := t.rows.Cell(t.keyColumn)
	if len(cell) == 0 {
		return Record{}, fmt.Errorf("line %d has no key: column %s is empty", t.rows.Line(), displayText(t.header[t.keyColumn]))
	}
	key := cell
	if t.Prefix != "" {
		key = append([]byte(t.Prefix), cell...)
	}
	r := Record{Line: t.rows.Line(), KeyHash: hashKey(key), key: key}
	if t.valueColumn >= 0 {
		value := t.rows.Cell(t.valueColumn)
		r.Text = append(AppendKey(append(make([]byte, 0, len(key)+len(value)+32), '{'), key), ',')
		r.Text = append(AppendValue(r.Text, value), "}\n"...)
		return r, nil
	}
	r.Text = append(AppendKey(append(make([]byte, 0, 512), '{'), key), `,"value":{`...)
	begin := len(r.Text)
	for i, name := range t.jsonNames {
		cell := t.rows.Cell(i)
		if len(cell) == 0 && strings.TrimSpace(t.header[i]) == "" {
			continue
		}
		if len(r.Text) > begin {
			r.Text = append(r.Text, ',')
		}
		r.Text = jsontext.AppendString(append(r.Text, name...), cell)
	}
	r.Text = append(r.Text, `},"content_type":"application/json"}`+"\n"...)
	return r, nil
}

// explainCellError adds what to do to an error of the reader of cells.
func explainCellError(err error) error {
	var wrong *cells.Error
	if !errors.As(err, &wrong) {
		return err
	}
	advice := "split the row"
	switch {
	case errors.Is(err, cells.ErrAmbiguousQuotes):
		advice = "choose with --quotes enclose or --quotes text"
	case slices.ContainsFunc([]error{cells.ErrBareQuote, cells.ErrAfterQuote, cells.ErrOpenQuote}, func(e error) bool { return errors.Is(err, e) }):
		advice = "put a cell with quotation marks in quotation marks, and double those inside; if they are text like any other, use --quotes text"
	case errors.Is(err, cells.ErrLongCell):
		advice = "no value can be longer"
	}
	return fmt.Errorf("line %d: %w: %s", wrong.Line, wrong.Err, advice)
}
