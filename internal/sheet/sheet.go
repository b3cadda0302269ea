// Package sheet carries figures from the tests that measure them to the pages in bench/results.
//
// A sheet is a file with one JSON object a line, so several tests can add to it. Its name is that of its place in a page.
package sheet

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kringdb/kring/internal/table"
)

const (
	// DirVariable names the directory of the sheets. Without it, figures are only logged.
	DirVariable = "KRING_FIGURES_DIR"
	// Suffix ends the name of each file.
	Suffix = ".jsonl"
)

// record is a row with its header, or a note.
type record struct {
	Header []string `json:"header,omitempty"`
	Cells  []string `json:"cells,omitempty"`
	Note   string   `json:"note,omitempty"`
}

// Test is the part of testing.TB that a Table needs.
type Test interface {
	Helper()
	Log(args ...any)
	Fatal(args ...any)
}

// Table is one table of a sheet.
type Table struct {
	Sheet  string
	Header []string
}

// New returns the table with this header in a sheet.
func New(sheet string, header ...string) Table { return Table{Sheet: sheet, Header: header} }

// Row logs a row, and adds it to the sheet. Missing cells at the end stay empty.
func (s Table) Row(t Test, cells ...string) {
	t.Helper()
	t.Log(strings.Join(cells, " | "))
	if len(cells) > len(s.Header) {
		t.Fatal("the row has more cells than the header ", s.Header)
	}
	s.add(t, record{Header: s.Header, Cells: slices.Concat(cells, make([]string, len(s.Header)-len(cells)))})
}

// Note logs a sentence, and adds it to the sheet. Notes stand before the tables.
func (s Table) Note(t Test, sentence string) {
	t.Helper()
	t.Log(sentence)
	s.add(t, record{Note: sentence})
}

func (s Table) add(t Test, r record) {
	t.Helper()
	dir := os.Getenv(DirVariable)
	if dir == "" {
		return
	}
	f, err := os.OpenFile(filepath.Join(dir, s.Sheet+Suffix), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err == nil {
		err = errors.Join(json.NewEncoder(f).Encode(r), f.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// Sheet is the content of one file.
type Sheet struct {
	Notes  []string
	Tables []table.Table // ordered by their first rows
}

// Read decodes a file.
func Read(from io.Reader) (Sheet, error) {
	var s Sheet
	for lines := json.NewDecoder(from); lines.More(); {
		var r record
		if err := lines.Decode(&r); err != nil {
			return s, err
		}
		if r.Note != "" {
			s.Notes = append(s.Notes, r.Note)
			continue
		}
		if len(r.Cells) == 0 || len(r.Cells) != len(r.Header) {
			return s, fmt.Errorf("the row %q does not fit the header %q", r.Cells, r.Header)
		}
		i := slices.IndexFunc(s.Tables, func(t table.Table) bool { return slices.Equal(t.Header, r.Header) })
		if i < 0 {
			i, s.Tables = len(s.Tables), append(s.Tables, table.Table{Header: r.Header})
		}
		s.Tables[i].Rows = append(s.Tables[i].Rows, r.Cells)
	}
	return s, nil
}

// Markdown returns a paragraph with the sentence taken and the notes, and then the tables.
func (s Sheet) Markdown(taken string) string {
	text := strings.Join(append([]string{taken}, s.Notes...), "\n") + "\n"
	var goals string // follow the figures from which they come
	for _, t := range s.Tables {
		if slices.Equal(t.Header, goalHeader) {
			goals = "\n" + t.Markdown()
		} else {
			text += "\n" + t.Markdown()
		}
	}
	text += goals
	return text
}
