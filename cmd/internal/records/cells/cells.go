// Package cells reads tables of text, such as CSV and TSV. Cells arrive byte for byte: encoding/csv removes carriage
// returns, and has no limit for the size of a cell.
package cells

import (
	"bytes"
	"errors"
	"fmt"
	"io"
)

// Quotes says what a quotation mark at the beginning of a cell means.
type Quotes int

const (
	// Enclose: quotation marks enclose a cell, as in RFC 4180. Inside, two of them stand for one.
	Enclose Quotes = iota
	// Text: quotation marks are text like any other.
	Text
	// Guess: the first cell that allows only one of the two readings decides. A cell that allows both is an error.
	Guess
)

// Limits of a row. MaxCellBytes is the size of the largest value that a cluster stores.
const (
	MaxCellBytes = 16 << 20
	MaxRowBytes  = 2 * MaxCellBytes
	MaxCells     = 1 << 20
)

// Causes of an Error.
var (
	ErrBareQuote   = errors.New("a quotation mark stands inside a cell that does not begin with one")
	ErrAfterQuote  = errors.New("text follows the quotation mark that ends a cell")
	ErrOpenQuote   = errors.New("a quotation mark opens a cell, and none closes it")
	ErrTwoReadings = errors.New("quotation marks may enclose the cell, or be part of its text")
	ErrLongCell    = fmt.Errorf("a cell has over %d bytes", MaxCellBytes)
	ErrLongRow     = fmt.Errorf("the row has over %d bytes", MaxRowBytes)
	ErrManyCells   = fmt.Errorf("the row has over %d cells", MaxCells)
)

// Error is a row that cannot be read.
type Error struct {
	Line int // where the cell begins
	Err  error
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Reader reads rows. Set its exported fields before the first Read.
type Reader struct {
	Separator byte
	Quotes    Quotes // with Guess, Read sets it once a cell has decided
	Returns   bool   // a carriage return alone ends a row, as on old Macs
	Lazy      bool   // where quotation marks enclose no cell, they are text; for titles above a table
	Spaced    bool   // spaces after a separator belong to the separator
	Sample    bool   // with Guess, count cells that allow both readings instead of returning an error
	Careful   bool   // with Text, refuse a cell that may continue in the next line; Read sets it after a guess

	// Undecided is the number of such cells.
	Undecided int

	from    io.Reader
	failed  error // of from
	buf     []byte
	at, end int // buf[at:end] is the current row, and what was read after it
	size    int // of the current row with its line end
	cells   []cell
	line    int // of the current row
	next    int // of the row after it
	begin   int // position of the cell that is being read
	stops   [256]bool
}

// cell is a part of the current row.
type cell struct{ from, to int }

// firstBuffer is the initial size of the buffer. It grows for longer rows.
const firstBuffer = 64 << 10

// NewReader returns a reader for rows from r.
func NewReader(r io.Reader, separator byte, quotes Quotes) *Reader {
	return &Reader{Separator: separator, Quotes: quotes, from: r, next: 1}
}

// Len returns the number of cells in the current row. A row has at least one.
func (r *Reader) Len() int { return len(r.cells) }

// Cell returns a cell of the current row, or nil if the row ends before it. It is valid until the next Read.
func (r *Reader) Cell(i int) []byte {
	if i >= len(r.cells) {
		return nil
	}
	c := r.cells[i]
	return r.buf[r.at+c.from : r.at+c.to]
}

// Enclosed reports whether quotation marks enclose a cell of the current row.
func (r *Reader) Enclosed(i int) bool {
	from := r.cells[i].from
	return from > 0 && r.buf[r.at+from-1] == '"'
}

// Line returns the line in which the current row begins, counted from 1.
func (r *Reader) Line() int { return r.line }

// Read reads the next row. An empty line is a row with one empty cell. It returns io.EOF after the last row, and *Error
// for a row that cannot be read, after which the reader cannot continue.
func (r *Reader) Read() error {
	if r.line == 0 {
		for _, c := range []byte{r.Separator, '\n', '\r', '"'} {
			r.stops[c] = true
		}
	}
	r.at, r.size, r.line, r.cells = r.at+r.size, 0, r.next, r.cells[:0]
	r.begin = 0
	if r.at == r.end && !r.more() {
		return r.failed
	}
	for ended := false; !ended; {
		var err error
		switch {
		case len(r.cells) == MaxCells:
			err = ErrManyCells
		case r.begin == r.end-r.at && !r.more(): // the file ends after a separator
			ended = true
			r.add(r.begin, r.begin, r.begin)
		case r.Spaced && len(r.cells) > 0 && r.buf[r.at+r.begin] == ' ':
			r.begin++
			err = r.tooManySpaces()
		case r.buf[r.at+r.begin] == '"' && r.Quotes != Text:
			ended, err = r.quoted()
		default:
			ended, err = r.plain(r.begin)
		}
		if r.failed != nil && !errors.Is(r.failed, io.EOF) {
			return r.failed
		}
		if err != nil {
			return &Error{Line: r.next, Err: err}
		}
	}
	r.next++
	return nil
}

// add ends a cell. The next one begins at next.
func (r *Reader) add(from, to, next int) {
	r.cells = append(r.cells, cell{from, to})
	r.begin, r.size = next, next
}

// plain reads a cell without quotation marks around it, whose text up to i is known.
func (r *Reader) plain(i int) (ended bool, err error) {
	for {
		text := r.buf[r.at:r.end]
		for i < len(text) && !r.stops[text[i]] {
			i++
		}
		if i == len(text) {
			if long := r.tooLong(); long != nil {
				return false, long
			}
			if r.more() {
				continue
			}
		}
		width, ended := r.separates(i)
		if width < 0 {
			if r.buf[r.at+i] == '"' && r.Quotes != Text && !r.decide(Text) && !r.Lazy {
				return false, ErrBareQuote
			}
			i++
			continue
		}
		if i-r.begin > MaxCellBytes {
			return false, ErrLongCell
		}
		if cell := r.buf[r.at+r.begin : r.at+i]; r.Careful && len(cell) > 0 && cell[0] == '"' && bytes.Count(cell, []byte{'"'})%2 == 1 {
			return false, ErrTwoReadings // the cell may continue in the next line
		}
		r.add(r.begin, i, i+width)
		return ended, nil
	}
}

// separates returns the length of the separator or line end at i, and whether it ends the row. It returns -1 if the cell
// continues. The end of the file ends the row, also after a carriage return.
func (r *Reader) separates(i int) (width int, ended bool) {
	if i == r.end-r.at && !r.more() {
		return 0, true
	}
	switch r.buf[r.at+i] {
	case r.Separator:
		return 1, false
	case '\n':
		return 1, true
	case '\r':
		if i+1 == r.end-r.at && !r.more() {
			return 1, true
		}
		if r.buf[r.at+i+1] == '\n' {
			return 2, true
		}
		if r.Returns {
			return 1, true
		}
	}
	return -1, false
}

// quoted reads a cell that begins with a quotation mark. It removes the first of two adjacent ones in the buffer.
func (r *Reader) quoted() (ended bool, err error) {
	from := r.begin + 1
	to, rest, scan := from, from, from // the text so far is from:to, and it continues at rest
	doubled := false
	for {
		text := r.buf[r.at:r.end]
		found := bytes.IndexByte(text[scan:], '"')
		if found < 0 {
			scan = len(text)
			if r.tooLong() != nil {
				return false, fmt.Errorf("%w within %d bytes", ErrOpenQuote, MaxCellBytes)
			}
			if !r.more() {
				return false, ErrOpenQuote
			}
			continue
		}
		mark := scan + found
		if mark+1 < len(text) && text[mark+1] == '"' || mark+1 == len(text) && r.more() && r.buf[r.at+mark+1] == '"' {
			text = r.buf[r.at:r.end]
			to += copy(text[to:], text[rest:mark+1])
			rest, scan, doubled = mark+2, mark+2, true
			continue
		}
		width, ended := r.separates(mark + 1)
		text = r.buf[r.at:r.end] // reading may have moved it
		if width < 0 && !doubled && !r.spans(text[from:mark]) && (r.decide(Text) || r.Lazy) {
			return r.plain(mark + 1)
		}
		if width < 0 {
			return false, ErrAfterQuote
		}
		if to == rest {
			to = mark
		} else {
			to += copy(text[to:], text[rest:mark])
		}
		if to-from > MaxCellBytes {
			return false, ErrLongCell
		}
		if r.Quotes == Guess {
			if err := r.judge(text[from:to], doubled); err != nil {
				return false, err
			}
		}
		r.next += bytes.Count(text[from:to], r.lineEnd())
		r.add(from, to, mark+1+width)
		return ended, nil
	}
}

func (r *Reader) lineEnd() []byte {
	if r.Returns {
		return []byte{'\r'}
	}
	return []byte{'\n'}
}

// spans reports whether text would be more than one cell without quotation marks around it.
func (r *Reader) spans(text []byte) bool {
	return bytes.IndexByte(text, r.Separator) >= 0 || bytes.Contains(text, r.lineEnd())
}

// judge decides what quotation marks mean by a cell that they enclose. Programs write them around a cell with a separator,
// a line end or a quotation mark. But a cell with separators and line ends may also be several rows, the first and last of
// which have a quotation mark.
func (r *Reader) judge(text []byte, doubled bool) error {
	separator, lines := bytes.IndexByte(text, r.Separator) >= 0, bytes.Contains(text, r.lineEnd())
	if doubled || separator != lines {
		r.decide(Enclose)
		return nil
	}
	if r.Sample {
		r.Undecided++
		return nil
	}
	return ErrTwoReadings
}

// decide sets the meaning of quotation marks. It returns false if that was known before.
func (r *Reader) decide(q Quotes) bool {
	if r.Quotes != Guess {
		return false
	}
	r.Quotes, r.Careful = q, true
	return true
}

func (r *Reader) tooLong() error {
	switch {
	case r.end-r.at > MaxRowBytes:
		return ErrLongRow
	case r.end-r.at-r.begin > MaxCellBytes:
		return ErrLongCell
	}
	return nil
}

// maxEmptyReads is how often a source may return nothing without an error.
const maxEmptyReads = 100

// more reads more text. It returns false at the end of the file, and after an error, which failed holds.
func (r *Reader) more() bool {
	if r.failed != nil {
		return false
	}
	if r.end == len(r.buf) {
		room := r.buf
		if kept := r.end - r.at; kept > len(r.buf)/2 || len(r.buf) == 0 {
			room = make([]byte, max(2*len(r.buf), firstBuffer))
		}
		r.end = copy(room, r.buf[r.at:r.end])
		r.buf, r.at = room, 0
	}
	for range maxEmptyReads {
		n, err := r.from.Read(r.buf[r.end:])
		r.end += n
		r.failed = err
		if n > 0 {
			return true
		}
		if err != nil {
			return false
		}
	}
	r.failed = io.ErrNoProgress
	return false
}

func (r *Reader) tooManySpaces() error {
	if r.begin > MaxRowBytes {
		return ErrLongRow
	}
	return nil
}
