package records

import (
	"bytes"
	"errors"
	"io"
	"strings"

	"github.com/kringdb/kring/cmd/internal/records/cells"
)

// sampleBytes is how much of a table is searched for its header and separator. If its first row is longer, all of that row.
const sampleBytes = 256 << 10

// sample keeps the beginning of a table, so that it can be read once with each separator.
type sample struct {
	source  io.Reader
	text    []byte
	readErr error
}

// fullReader returns a reader of the whole table.
func (s *sample) fullReader() io.Reader { return io.MultiReader(bytes.NewReader(s.text), s.source) }

// sampleReader reads the sample once. It ends after a row, so that the last one is complete.
type sampleReader struct {
	*sample
	offset    int
	rowsRead  int
	truncated bool
}

// Read implements io.Reader.
func (r *sampleReader) Read(into []byte) (int, error) {
	if r.offset >= sampleBytes && r.rowsRead > 0 {
		r.truncated = true
		return 0, io.EOF
	}
	if r.offset == len(r.text) {
		if r.readErr != nil {
			return 0, r.readErr
		}
		part := make([]byte, bufferBytes)
		n, err := r.source.Read(part)
		r.text, r.readErr = append(r.text, part[:n]...), err
	}
	n := copy(into, r.text[r.offset:])
	r.offset += n
	return n, nil
}

// row is one row of a sample.
type row struct {
	line          int
	names         []string
	nonBlankCells int
	allQuoted     bool // all of them are in quotation marks
}

func (r *row) hasColumn(name string) bool { return columnOf(r.names, name) >= 0 }

// parseRows reads the sample with a separator. It returns the error of a row that cannot be read, unless the end of the sample
// may be the cause.
func (s *sample) parseRows(separator byte, quotes cells.Quotes, crEndsRow bool) (all []row, found cells.Quotes, failed error) {
	p := &sampleReader{sample: s}
	r := cells.NewReader(p, separator, quotes)
	r.CREndsRow, r.CountAmbiguous, r.LazyQuotes = crEndsRow, true, true
	enclosedCommas, plainCommas := 0, 0
	for {
		if failed = r.Read(); failed != nil {
			break
		}
		p.rowsRead++
		now := row{line: r.Line(), names: make([]string, r.Len()), allQuoted: true}
		for i := range now.names {
			name := string(r.Cell(i))
			now.names[i] = name
			if strings.TrimSpace(name) == "" {
				continue
			}
			now.nonBlankCells++
			now.allQuoted = now.allQuoted && r.IsQuoted(i)
			if strings.Contains(name, ",") {
				if r.IsQuoted(i) {
					enclosedCommas++
				} else {
					plainCommas++
				}
			}
		}
		all = append(all, now)
	}
	if p.truncated && len(all) > 1 {
		all = all[:len(all)-1]
	}
	if p.truncated || errors.Is(failed, io.EOF) {
		failed = nil
	}
	found = r.Quotes
	if found == cells.QuotesGuess && r.AmbiguousCells > 0 {
		// Some programs enclose every cell, also those of the header. Others enclose those with a comma.
		for i := range all {
			if all[i].nonBlankCells > 1 {
				if all[i].allQuoted || enclosedCommas > 0 && plainCommas == 0 {
					found = cells.QuotesEnclose
				}
				break
			}
		}
	}
	return all, found, failed
}

var errNoSample = errors.New("the file has no rows")
