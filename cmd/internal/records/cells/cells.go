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
	// QuotesEnclose: quotation marks enclose a cell, as in RFC 4180. Inside, two of them stand for one.
	QuotesEnclose Quotes = iota
	// QuotesLiteral: quotation marks are text like any other.
	QuotesLiteral
	// QuotesGuess: the first cell that allows only one of the two readings decides. A cell that allows both is an error.
	QuotesGuess
)

// Limits of a row. MaxCellBytes is the size of the largest value that a cluster stores.
const (
	MaxCellBytes = 16 << 20
	MaxRowBytes  = 2 * MaxCellBytes
	MaxCells     = 1 << 20
)

// Causes of an Error.
var (
	ErrBareQuote       = errors.New("a quotation mark stands inside a cell that does not begin with one")
	ErrAfterQuote      = errors.New("text follows the quotation mark that ends a cell")
	ErrOpenQuote       = errors.New("a quotation mark opens a cell, and none closes it")
	ErrAmbiguousQuotes = errors.New("quotation marks may enclose the cell, or be part of its text")
	ErrLongCell        = fmt.Errorf("a cell has over %d bytes", MaxCellBytes)
	ErrLongRow         = fmt.Errorf("the row has over %d bytes", MaxRowBytes)
	ErrManyCells       = fmt.Errorf("the row has over %d cells", MaxCells)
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
	Separator        byte
	Quotes           Quotes // Read replaces QuotesGuess once a cell has decided
	CREndsRow        bool   // a carriage return alone ends a row, as on old Macs
	LazyQuotes       bool   // quotation marks that enclose no cell are text, as in titles above a table
	TrimLeadingSpace bool   // spaces after a separator belong to the separator
	CountAmbiguous   bool   // makes QuotesGuess count cells that allow both readings instead of returning an error
	// RejectOpenQuotes: makes QuotesLiteral refuse a cell that may continue in the next line; Read sets it after a
	// guess.
	RejectOpenQuotes bool

	// AmbiguousCells is the number of such cells.
	AmbiguousCells int

	source           io.Reader
	readErr          error
	buf              []byte
	rowStart, bufEnd int // buf[rowStart:bufEnd] is the current row, and what was read after it
	rowBytes         int // the size of the current row with its line end
	cells            []cell
	line             int // the line of the current row
	nextLine         int // the line of the row after it
	cellStart        int // position of the cell that is being read
	isSpecialByte    [256]bool
}

// cell is a part of the current row.
type cell struct{ from, to int }

// initialBufferBytes is the initial size of the buffer. It grows for longer rows.
const initialBufferBytes = 64 << 10

// NewReader returns a reader for rows from r.
func NewReader(r io.Reader, separator byte, quotes Quotes) *Reader {
	return &Reader{Separator: separator, Quotes: quotes, source: r, nextLine: 1}
}

// Len returns the number of cells in the current row. A row has at least one.
func (r *Reader) Len() int { return len(r.cells) }

// Cell returns a cell of the current row, or nil if the row ends before it. It is valid until the next Read.
func (r *Reader) Cell(i int) []byte {
	if i >= len(r.cells) {
		return nil
	}
	c := r.cells[i]
	return r.buf[r.rowStart+c.from : r.rowStart+c.to]
}

// IsQuoted reports whether quotation marks enclose a cell of the current row.
func (r *Reader) IsQuoted(i int) bool {
	from := r.cells[i].from
	return from > 0 && r.buf[r.rowStart+from-1] == '"'
}

// Line returns the line in which the current row begins, counted from 1.
func (r *Reader) Line() int { return r.line }

// AtEnd reports whether only empty rows follow the current one. It may read ahead, so cells that were returned before
// are no longer valid.
func (r *Reader) AtEnd() bool {
	const maxLookahead = 1 << 20 // more empty rows than that count as a continuation
	for i := r.rowBytes; i < r.rowBytes+maxLookahead; i++ {
		if r.rowStart+i == r.bufEnd && !r.fillBuffer() {
			return errors.Is(r.readErr, io.EOF)
		}
		if c := r.buf[r.rowStart+i]; c != '\n' && c != '\r' && c != ' ' && c != r.Separator {
			break
		}
	}
	return false
}

// OnlyNotesFollow reports whether the file ends after a few more rows that have at most their first cell. Like AtEnd,
// it may read ahead.
func (r *Reader) OnlyNotesFollow() bool {
	const maxLookahead = 4 << 10
	var quoted, inLaterCell bool
	for i := r.rowBytes; i < r.rowBytes+maxLookahead; i++ {
		if r.rowStart+i == r.bufEnd && !r.fillBuffer() {
			return errors.Is(r.readErr, io.EOF)
		}
		switch c := r.buf[r.rowStart+i]; {
		case c == '"':
			quoted = !quoted
		case !quoted && (c == '\n' || c == '\r'):
			inLaterCell = false
		case !quoted && c == r.Separator:
			inLaterCell = true
		case inLaterCell && c != ' ':
			return false
		}
	}
	return r.AtEnd()
}

// Read reads the next row. An empty line is a row with one empty cell. It returns io.EOF after the last row, and *Error
// for a row that cannot be read, after which the reader cannot continue.
func (r *Reader) Read() error {
	if r.line == 0 {
		for _, c := range []byte{r.Separator, '\n', '\r', '"'} {
			r.isSpecialByte[c] = true
		}
	}
	r.rowStart, r.rowBytes, r.line, r.cells = r.rowStart+r.rowBytes, 0, r.nextLine, r.cells[:0]
	r.cellStart = 0
	if r.rowStart == r.bufEnd && !r.fillBuffer() {
		return r.readErr
	}
	for ended := false; !ended; {
		var err error
		switch {
		case len(r.cells) == MaxCells:
			err = ErrManyCells
		case r.cellStart == r.bufEnd-r.rowStart && !r.fillBuffer(): // the file ends after a separator
			ended = true
			r.addCell(r.cellStart, r.cellStart, r.cellStart)
		case r.TrimLeadingSpace && len(r.cells) > 0 && r.buf[r.rowStart+r.cellStart] == ' ':
			r.cellStart++
			err = r.tooManySpaces()
		case r.buf[r.rowStart+r.cellStart] == '"' && r.Quotes != QuotesLiteral:
			ended, err = r.readQuoted()
		default:
			ended, err = r.readUnquoted(r.cellStart)
		}
		if r.readErr != nil && !errors.Is(r.readErr, io.EOF) {
			return r.readErr
		}
		if err != nil {
			return &Error{Line: r.nextLine, Err: err}
		}
	}
	r.nextLine++
	return nil
}

// addCell ends a cell. The next one begins at next.
func (r *Reader) addCell(from, to, next int) {
	r.cells = append(r.cells, cell{from, to})
	r.cellStart, r.rowBytes = next, next
}

// readUnquoted reads a cell without quotation marks around it, whose text up to i is known.
func (r *Reader) readUnquoted(i int) (ended bool, err error) {
	for {
		text := r.buf[r.rowStart:r.bufEnd]
		for i < len(text) && !r.isSpecialByte[text[i]] {
			i++
		}
		if i == len(text) {
			if long := r.checkLength(); long != nil {
				return false, long
			}
			if r.fillBuffer() {
				continue
			}
		}
		width, ended := r.delimiterAt(i)
		if width < 0 {
			if r.buf[r.rowStart+i] == '"' && r.Quotes != QuotesLiteral && !r.resolveQuotes(QuotesLiteral) && !r.LazyQuotes {
				return false, ErrBareQuote
			}
			i++
			continue
		}
		if i-r.cellStart > MaxCellBytes {
			return false, ErrLongCell
		}
		if cell := r.buf[r.rowStart+r.cellStart : r.rowStart+i]; r.RejectOpenQuotes && len(cell) > 0 && cell[0] == '"' && bytes.Count(cell, []byte{'"'})%2 == 1 {
			return false, ErrAmbiguousQuotes // the cell may continue in the next line
		}
		r.addCell(r.cellStart, i, i+width)
		return ended, nil
	}
}

// delimiterAt returns the length of the separator or line end at i, and whether it ends the row. It returns -1 if the cell
// continues. The end of the file ends the row, also after a carriage return.
func (r *Reader) delimiterAt(i int) (width int, ended bool) {
	if i == r.bufEnd-r.rowStart && !r.fillBuffer() {
		return 0, true
	}
	switch r.buf[r.rowStart+i] {
	case r.Separator:
		return 1, false
	case '\n':
		return 1, true
	case '\r':
		if i+1 == r.bufEnd-r.rowStart && !r.fillBuffer() {
			return 1, true
		}
		if r.buf[r.rowStart+i+1] == '\n' {
			return 2, true
		}
		if r.CREndsRow {
			return 1, true
		}
	}
	return -1, false
}

// readQuoted reads a cell that begins with a quotation mark. It removes the first of two adjacent ones in the buffer.
func (r *Reader) readQuoted() (ended bool, err error) {
	from := r.cellStart + 1
	to, rest, scan := from, from, from // the text so far is from:to, and it continues at rest
	doubled := false
	for {
		text := r.buf[r.rowStart:r.bufEnd]
		found := bytes.IndexByte(text[scan:], '"')
		if found < 0 {
			scan = len(text)
			if r.checkLength() != nil {
				return false, fmt.Errorf("%w within %d bytes", ErrOpenQuote, MaxCellBytes)
			}
			if !r.fillBuffer() {
				return false, ErrOpenQuote
			}
			continue
		}
		mark := scan + found
		if mark+1 < len(text) && text[mark+1] == '"' || mark+1 == len(text) && r.fillBuffer() && r.buf[r.rowStart+mark+1] == '"' {
			text = r.buf[r.rowStart:r.bufEnd]
			to += copy(text[to:], text[rest:mark+1])
			rest, scan, doubled = mark+2, mark+2, true
			continue
		}
		width, ended := r.delimiterAt(mark + 1)
		text = r.buf[r.rowStart:r.bufEnd] // reading may have moved it
		if width < 0 && !doubled && !r.containsDelimiter(text[from:mark]) && (r.resolveQuotes(QuotesLiteral) || r.LazyQuotes) {
			return r.readUnquoted(mark + 1)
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
		if r.Quotes == QuotesGuess {
			if err := r.inferQuotes(text[from:to], doubled); err != nil {
				return false, err
			}
		}
		r.nextLine += bytes.Count(text[from:to], r.lineEnd())
		r.addCell(from, to, mark+1+width)
		return ended, nil
	}
}

func (r *Reader) lineEnd() []byte {
	if r.CREndsRow {
		return []byte{'\r'}
	}
	return []byte{'\n'}
}

// containsDelimiter reports whether text would be more than one cell without quotation marks around it.
func (r *Reader) containsDelimiter(text []byte) bool {
	return bytes.IndexByte(text, r.Separator) >= 0 || bytes.Contains(text, r.lineEnd())
}

// inferQuotes decides what quotation marks mean by a cell that they enclose. Programs write them around a cell with a separator,
// a line end or a quotation mark. But a cell with separators and line ends may also be several rows, the first and last of
// which have a quotation mark.
func (r *Reader) inferQuotes(text []byte, doubled bool) error {
	separator, lines := bytes.IndexByte(text, r.Separator) >= 0, bytes.Contains(text, r.lineEnd())
	if doubled || separator != lines {
		r.resolveQuotes(QuotesEnclose)
		return nil
	}
	if r.CountAmbiguous {
		r.AmbiguousCells++
		return nil
	}
	return ErrAmbiguousQuotes
}

// resolveQuotes sets the meaning of quotation marks. It returns false if that was known before.
func (r *Reader) resolveQuotes(q Quotes) bool {
	if r.Quotes != QuotesGuess {
		return false
	}
	r.Quotes, r.RejectOpenQuotes = q, true
	return true
}

func (r *Reader) checkLength() error {
	switch {
	case r.bufEnd-r.rowStart > MaxRowBytes:
		return ErrLongRow
	case r.bufEnd-r.rowStart-r.cellStart > MaxCellBytes:
		return ErrLongCell
	}
	return nil
}

// maxEmptyReads is how often a source may return nothing without an error.
const maxEmptyReads = 100

// fillBuffer reads more text. It returns false at the end of the file, and after an error, which readErr holds.
func (r *Reader) fillBuffer() bool {
	if r.readErr != nil {
		return false
	}
	if r.bufEnd == len(r.buf) {
		room := r.buf
		if kept := r.bufEnd - r.rowStart; kept > len(r.buf)/2 || len(r.buf) == 0 {
			room = make([]byte, max(2*len(r.buf), initialBufferBytes))
		}
		r.bufEnd = copy(room, r.buf[r.rowStart:r.bufEnd])
		r.buf, r.rowStart = room, 0
	}
	for range maxEmptyReads {
		n, err := r.source.Read(r.buf[r.bufEnd:])
		r.bufEnd += n
		r.readErr = err
		if n > 0 {
			return true
		}
		if err != nil {
			return false
		}
	}
	r.readErr = io.ErrNoProgress
	return false
}

func (r *Reader) tooManySpaces() error {
	if r.cellStart > MaxRowBytes {
		return ErrLongRow
	}
	return nil
}
