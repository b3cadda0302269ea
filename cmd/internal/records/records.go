// Package records reads keys and values from the files that people, spreadsheets, etcd and Consul save, and turns each
// record into a line for POST /v1/batch. Keys and values arrive byte for byte; what cannot be decoded is an error.
package records

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/kringdb/kring/cmd/internal/output"
)

// Formats of a file.
const (
	Auto   = "auto" // detected from the file's beginning
	NDJSON = "ndjson"
	CSV    = "csv"
	Etcd   = "etcd"
	Consul = "consul"
)

// Options say how to read a file. The zero value of each finds it out, unless the comment says otherwise.
type Options struct {
	Format   string // required
	Encoding string // such as windows-1252; empty: UTF-8, or what a byte-order mark says
	Prefix   string // added to each key

	// Names of the columns or fields that have the keys and the values; required.
	Key, Value string
	WholeRow   bool // the value is the row or line as a JSON object

	// Options for tables.
	Columns    []string // names of the columns; without HeaderLine, the table has no header
	HeaderLine uint
	Separator  string
	Quotes     string // one of the Quotes constants; required

	// Options that exports of other databases require.
	MaxValue   func() (int, error)  // returns the size of the largest value
	OnOmission func(Omission) error // gets each key that is left out; an error ends the reading

	Notice func(text string) // gets what the user should know about the file
}

// Record is one key with its value.
type Record struct {
	Text    []byte // the line for POST /v1/batch, with the line end
	Line    int    // where it begins in the file; 0: the source has no lines
	KeyHash uint64
	key     []byte // set for rows and lines; valid until the next record is read
}

// File returns the records of a file.
type File struct {
	// Description says how the file is read: its format, encoding, separator and header.
	Description []string
	// IsExport says that the file is an export of another database.
	IsExport bool

	next       func() (Record, error)
	uniqueKeys uniqueKeys
}

// Next returns the next record, or io.EOF after the last. Errors name the line.
func (f *File) Next() (Record, error) { return f.next() }

// Close removes the temporary files that a large table needs. It does not close the reader.
func (f *File) Close() error { return f.uniqueKeys.overflow.Close() }

// bufferBytes is the size of the buffer in which the beginning of a file is looked at.
const bufferBytes = 64 << 10

// Open finds out what r holds.
func Open(r io.Reader, o Options) (*File, error) {
	source := bufio.NewReaderSize(r, bufferBytes)
	if err := rejectBinary(source); err != nil {
		return nil, err
	}
	text, encoding, err := decodeToUTF8(source, o.Encoding)
	if err != nil {
		return nil, err
	}
	from := bufio.NewReaderSize(text, bufferBytes)
	first, crEndsRow, err := peekStart(from)
	if err != nil {
		return nil, err
	}
	f := &File{Description: []string{"encoding: " + encoding}}
	if len(first) == 0 {
		switch o.Format {
		case Etcd, Consul:
			return nil, errors.New("the file is empty, so its export has failed: export the keys again")
		case Auto:
			return nil, errors.New("the file is empty, so its export may have failed: export the keys again. " +
				"If there are none, give --format ndjson")
		}
		o.Notice("the file is empty: if it should have keys, export them again")
		f.next = func() (Record, error) { return Record{}, io.EOF }
		return f, nil
	}
	first = bytes.Clone(first) // further reads move the buffer
	format, err := formatOf(from, first, &o)
	switch {
	case err != nil:
		return nil, err
	case format == CSV:
		return f, f.openTable(from, &o, crEndsRow)
	case format == Etcd, format == Consul:
		return f, f.openExport(from, &o, format)
	case isList(first):
		return nil, errors.New("the file is one JSON list: write one object on each line, for example with: jq -c '.[]' FILE. " +
			"If it is a table, use --format csv")
	}
	f.Description = append(f.Description, "format: JSON, one object on each line")
	f.next = newNDJSONReader(from, &o, crEndsRow).next
	if o.Key != "key" { // the lines are the rows of a table, and no sequence of changes
		f.next = f.uniqueKeys.check(f.next)
	}
	return f, nil
}

// formatOf returns the format of a text that begins with first.
func formatOf(from *bufio.Reader, first []byte, o *Options) (string, error) {
	if o.Format != Auto {
		return o.Format, nil
	}
	if o.Key == "key" && o.Value == "value" { // other names describe lines of the user's own
		if format, err := exportFormat(from, first); format != "" || err != nil {
			return format, err
		}
	}
	switch {
	case first[0] == '{' || isList(first):
		return NDJSON, nil
	case consulNames.Match(first):
		return "", errors.New("the file is a JSON list of names without values: from Consul, ask with ?recurse in place of ?keys. " +
			"If it is a table, use --format csv")
	case first[0] == '[':
		o.Notice("the file begins with a bracket, and is read as a table; if it is JSON, use --format ndjson")
	}
	return CSV, nil
}

// peekStart returns what has arrived of the text from its first visible character on, and whether carriage returns alone end
// its lines, as on old Macs. It waits for that line only, because the rest of a pipe may arrive much later.
func peekStart(from *bufio.Reader) (first []byte, crEndsRow bool, err error) {
	for {
		_, err = from.Peek(from.Buffered() + 1)
		ended := errors.Is(err, io.EOF)
		if err != nil && !ended {
			return nil, false, err
		}
		start, _ := from.Peek(from.Buffered()) // never fails
		first, crEndsRow = bytes.TrimLeftFunc(start, unicode.IsSpace), hasCRLineEnds(start)
		hasLine := len(first) > 0 && (crEndsRow || len(start) == bufferBytes || bytes.IndexByte(first, '\n') >= 0)
		if hasLine || ended {
			return bytes.TrimSpace(first), crEndsRow, nil
		}
		if len(start) == bufferBytes {
			return nil, false, fmt.Errorf("the file begins with %d bytes of white space: remove them", bufferBytes)
		}
	}
}

// hasCRLineEnds reports whether carriage returns alone end the lines of a text. Its cells may have other line ends.
func hasCRLineEnds(text []byte) bool {
	inside, found := false, false
	for i, c := range text {
		switch {
		case c == '"':
			inside = !inside
		case inside:
		case c == '\n':
			return false
		case c == '\r' && i+1 < len(text) && text[i+1] != '\n':
			found = true
		}
	}
	return found
}

// isList reports whether text begins as a JSON list of objects. The title of a table may begin with a bracket, too.
func isList(text []byte) bool {
	rest, found := bytes.CutPrefix(text, []byte("["))
	rest = bytes.TrimSpace(rest)
	return found && (len(rest) == 0 || rest[0] == '{')
}

// maxListedNames limits the names in a message.
const maxListedNames = 12

// formatNames joins names for a message.
func formatNames(names []string) string {
	var parts []string
	for i, name := range names {
		if i == maxListedNames {
			parts = append(parts, fmt.Sprintf("and %d more", len(names)-i))
			break
		}
		parts = append(parts, displayText(name))
	}
	return strings.Join(parts, ", ")
}

const maxNameBytes = 60

func displayText(name string) string {
	if len(name) > maxNameBytes {
		name = strings.ToValidUTF8(name[:maxNameBytes], "") + "…"
	}
	return output.Printable(name)
}
