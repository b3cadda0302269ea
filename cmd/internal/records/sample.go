package records

import (
	"bytes"
	"errors"
	"io"
	"strings"

	"github.com/kringdb/kring/cmd/internal/records/cells"
)

// sampled is how much of a table is searched for its header and separator. If its first row is longer, all of that row.
const sampled = 256 << 10

// sample keeps the beginning of a table, so that it can be read once with each separator.
type sample struct {
	from   io.Reader
	text   []byte
	failed error // of from
}

// all returns a reader of the whole table.
func (s *sample) all() io.Reader { return io.MultiReader(bytes.NewReader(s.text), s.from) }

// pass reads the sample once. It ends after a row, so that the last one is complete.
type pass struct {
	*sample
	at   int
	rows int // that were read
	cut  bool
}

// Read implements io.Reader.
func (p *pass) Read(into []byte) (int, error) {
	if p.at >= sampled && p.rows > 0 {
		p.cut = true
		return 0, io.EOF
	}
	if p.at == len(p.text) {
		if p.failed != nil {
			return 0, p.failed
		}
		part := make([]byte, buffered)
		n, err := p.from.Read(part)
		p.text, p.failed = append(p.text, part[:n]...), err
	}
	n := copy(into, p.text[p.at:])
	p.at += n
	return n, nil
}

// row is one row of a sample.
type row struct {
	line     int
	names    []string
	filled   int  // cells that are not blank
	enclosed bool // all of them are in quotation marks
}

func (r *row) has(name string) bool { return columnOf(r.names, name) >= 0 }

// rows reads the sample with a separator. It returns the error of a row that cannot be read, unless the end of the sample
// may be the cause.
func (s *sample) rows(separator byte, quotes cells.Quotes, returns bool) (all []row, found cells.Quotes, failed error) {
	p := &pass{sample: s}
	r := cells.NewReader(p, separator, quotes)
	r.Returns, r.Sample, r.Lazy = returns, true, true
	enclosedCommas, plainCommas := 0, 0
	for {
		if failed = r.Read(); failed != nil {
			break
		}
		p.rows++
		now := row{line: r.Line(), names: make([]string, r.Len()), enclosed: true}
		for i := range now.names {
			name := string(r.Cell(i))
			now.names[i] = name
			if strings.TrimSpace(name) == "" {
				continue
			}
			now.filled++
			now.enclosed = now.enclosed && r.Enclosed(i)
			if strings.Contains(name, ",") {
				if r.Enclosed(i) {
					enclosedCommas++
				} else {
					plainCommas++
				}
			}
		}
		all = append(all, now)
	}
	if p.cut && len(all) > 1 {
		all = all[:len(all)-1]
	}
	if p.cut || errors.Is(failed, io.EOF) {
		failed = nil
	}
	found = r.Quotes
	if found == cells.Guess && r.Undecided > 0 {
		// Some programs enclose every cell, also those of the header. Others enclose those with a comma.
		for i := range all {
			if all[i].filled > 1 {
				if all[i].enclosed || enclosedCommas > 0 && plainCommas == 0 {
					found = cells.Enclose
				}
				break
			}
		}
	}
	return all, found, failed
}

var errNoSample = errors.New("the file has no rows")
