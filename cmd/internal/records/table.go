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

// table reads the rows below a header.
type table struct {
	*Options
	rows       *cells.Reader
	header     []string
	names      [][]byte // of the columns, as JSON
	key, value int      // columns; value is -1 for whole rows
	repeated   bool     // the header, and that was said
}

// openTable finds out how the table is written, and reads up to its header.
func (f *File) openTable(from io.Reader, o *Options, returns bool) error {
	s := &sample{from: from}
	l, err := o.findLayout(s, returns)
	if err != nil {
		return err
	}
	t := &table{Options: o, rows: cells.NewReader(s.all(), l.separator, l.quotes), value: -1}
	t.rows.Returns, t.rows.Careful = returns, l.careful
	if err := t.readHeader(l); err != nil {
		return err
	}
	if o.Separator == "" && l.spaced() {
		t.rows.Spaced = true
		o.Notice(fmt.Sprintf("the header has a space after each %[1]s, so spaces there are not stored; to store them, use --separator %[1]s",
			separatorName(l.separator)))
	}
	if t.key, err = t.column(o.Key, "--key"); err != nil {
		return err
	}
	if !o.WholeRow {
		if t.value, err = t.column(o.Value, "--value"); err != nil {
			return err
		}
	} else if err := t.nameColumns(); err != nil {
		return err
	}
	f.describe(l, t)
	t.noticeUnstored(l)
	f.next = t.next
	return nil
}

// spaced reports whether the header was typed with a space after each separator.
func (l *layout) spaced() bool {
	if l.header < 0 || len(l.rows[l.header].names) < 2 {
		return false
	}
	return !slices.ContainsFunc(l.rows[l.header].names[1:], func(name string) bool { return !strings.HasPrefix(name, " ") })
}

// readHeader sets the names of the columns, and reads up to the end of the header.
func (t *table) readHeader(l *layout) error {
	switch {
	case len(t.Columns) > 0:
		t.header = t.Columns
	case l.header < 0 || t.Header == 0 && !t.wants(&l.rows[l.header]):
		if !utf8.ValidString(strings.Join(l.rows[likelyHeader(l.rows)].names, "")) {
			return t.errEncoding(l.rows[likelyHeader(l.rows)].line)
		}
		if l.failed != nil {
			return explain(l.failed)
		}
		return l.errNoColumn(t.Options)
	default:
		t.header = l.rows[l.header].names
	}
	last := 0 // line above the first record
	switch {
	case l.header >= 0:
		last = l.rows[l.header].line
	case t.Separator == "" && strings.HasPrefix(l.rows[0].names[0], sepLine):
		last = 1
	}
	for t.rows.Lazy = true; t.rows.Line() < last; {
		if err := t.rows.Read(); err != nil {
			return explain(err)
		}
	}
	t.rows.Lazy = false
	return nil
}

// column returns the position of the one column with this name.
func (t *table) column(name, flag string) (int, error) {
	at := columnOf(t.header, name)
	if at < 0 {
		return 0, fmt.Errorf("no column is named %s: the columns are %s; choose one with %s", quoted(name), list(t.header), flag)
	}
	exact := strings.TrimSpace(t.header[at])
	for _, other := range t.header[at+1:] {
		if strings.TrimSpace(other) == exact || exact != name && same(other, name) {
			return 0, fmt.Errorf("two columns are named %s: %s", quoted(name), t.rename())
		}
	}
	return at, nil
}

// rename says how to change the names of columns.
func (t *table) rename() string {
	text := "rename one in the file, or name all columns with --columns"
	if line := t.rows.Line(); line > 0 {
		text += fmt.Sprintf(" and --header %d", line)
	}
	return text
}

// nameColumns prepares the names for whole rows. A column without a name is called after its position.
func (t *table) nameColumns() error {
	if !utf8.ValidString(strings.Join(t.header, "")) {
		return t.errEncoding(t.rows.Line())
	}
	seen := make(map[string]bool, len(t.header))
	for i, name := range t.header {
		if name = strings.TrimSpace(name); name == "" {
			name = fmt.Sprintf("column %d", i+1)
		}
		if seen[name] {
			return fmt.Errorf("two columns are named %s: %s", quoted(name), t.rename())
		}
		seen[name] = true
		t.names = append(t.names, append(jsontext.AppendString(nil, []byte(name)), ':'))
	}
	return nil
}

// describe says how the table is read.
func (f *File) describe(l *layout, t *table) {
	quotes := map[cells.Quotes]string{
		cells.Enclose: "enclose cells", cells.Text: "are text", cells.Guess: "enclose cells or are text, as the first cell with one shows",
	}
	header := "header: none"
	if line := t.rows.Line(); line > 0 {
		header = fmt.Sprintf("header: line %d", line)
	}
	f.About = append(f.About, "format: CSV", "separator: "+separatorName(l.separator), "quotation marks: "+quotes[l.quotes],
		header, "columns: "+list(t.header))
}

// noticeUnstored names the rows and columns that are not stored.
func (t *table) noticeUnstored(l *layout) {
	titles := 0
	for i := range max(l.header, 0) {
		if r := &l.rows[i]; r.filled > 0 && !strings.HasPrefix(r.names[0], sepLine) {
			titles++
		}
	}
	if titles > 0 {
		t.Notice(fmt.Sprintf("rows above the header, which are not stored: %d", titles))
	}
	var left []string
	for i, name := range t.header {
		if !t.WholeRow && i != t.key && i != t.value && strings.TrimSpace(name) != "" {
			left = append(left, name)
		}
	}
	if len(left) > 0 {
		t.Notice("not stored: the columns " + list(left) + " (--whole-row stores all)")
	}
}

func (t *table) next() (Record, error) {
	for {
		if err := t.rows.Read(); err != nil {
			return Record{}, explain(err)
		}
		blank := true
		for i := range t.rows.Len() {
			cell := t.rows.Cell(i)
			if !utf8.Valid(cell) {
				return Record{}, t.errEncoding(t.rows.Line())
			}
			if i >= len(t.header) && !isBlank(cell) {
				return Record{}, fmt.Errorf("line %d has %d fields, but there are %d columns: put a value that contains the separator in quotation marks",
					t.rows.Line(), t.rows.Len(), len(t.header))
			}
			blank = blank && isBlank(cell)
		}
		if !blank {
			t.noticeHeader()
			return t.record()
		}
	}
}

// noticeHeader says that a record is the same as the header. Usually, several tables were joined.
func (t *table) noticeHeader() {
	if t.repeated || string(t.rows.Cell(t.key)) != t.header[t.key] || t.rows.Len() < 2 {
		return
	}
	for i, name := range t.header {
		if string(t.rows.Cell(i)) != name {
			return
		}
	}
	t.repeated = true
	t.Notice(fmt.Sprintf("line %d repeats the header, and is stored like any other row", t.rows.Line()))
}

func isBlank(cell []byte) bool { return len(bytes.TrimSpace(cell)) == 0 }

// record returns the current row. Cells that are missing at its end are empty.
func (t *table) record() (Record, error) {
	cell := t.rows.Cell(t.key)
	if len(cell) == 0 {
		return Record{}, fmt.Errorf("line %d has no key: column %s is empty", t.rows.Line(), quoted(t.header[t.key]))
	}
	if t.rows.Len() == 1 && bytes.HasPrefix(cell, []byte("```")) {
		return Record{}, fmt.Errorf("line %d is the end of a block of text in a web page or document: remove it", t.rows.Line())
	}
	key := cell
	if t.Prefix != "" {
		key = append([]byte(t.Prefix), cell...)
	}
	r := Record{Line: t.rows.Line(), Key: hash(key)}
	if t.value >= 0 {
		value := t.rows.Cell(t.value)
		r.Text = append(appendKey(append(make([]byte, 0, len(key)+len(value)+32), '{'), key), ',')
		r.Text = append(appendValue(r.Text, value), "}\n"...)
		return r, nil
	}
	r.Text = append(appendKey(append(make([]byte, 0, 512), '{'), key), `,"value":{`...)
	begin := len(r.Text)
	for i, name := range t.names {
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

// explain adds what to do to an error of the reader of cells.
func explain(err error) error {
	var wrong *cells.Error
	if !errors.As(err, &wrong) {
		return err
	}
	advice := "split the row"
	switch {
	case errors.Is(err, cells.ErrTwoReadings):
		advice = "choose with --quotes enclose or --quotes text"
	case slices.ContainsFunc([]error{cells.ErrBareQuote, cells.ErrAfterQuote, cells.ErrOpenQuote}, func(e error) bool { return errors.Is(err, e) }):
		advice = "put a cell with quotation marks in quotation marks, and double those inside; if they are text like any other, use --quotes text"
	case errors.Is(err, cells.ErrLongCell):
		advice = "no value can be longer"
	}
	return fmt.Errorf("line %d: %w: %s", wrong.Line, wrong.Err, advice)
}
