// Package output prints the results of commands: tables for operators, JSON for programs.
package output

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/kringdb/kring/internal/table"
)

// Formats of -o.
const (
	Table = "table"
	JSON  = "json"
	Raw   = "raw" // the default of kring get: the bytes of the value and nothing else
)

// CheckFormat returns an error if format is not one of the allowed formats.
func CheckFormat(format string, allowed ...string) error {
	if slices.Contains(allowed, format) {
		return nil
	}
	return fmt.Errorf("output format %q: use %s", format, strings.Join(allowed, " or "))
}

// WriteJSON prints v as indented JSON, with a newline at the end.
func WriteJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// Print prints v as JSON if format asks for that, and otherwise with table.
func Print[T any](w io.Writer, format string, v T, table func(io.Writer, T) error) error {
	if format == JSON {
		return WriteJSON(w, v)
	}
	return table(w, v)
}

// WriteTable prints aligned columns. It escapes control characters in cells, so that no key can forge a line.
func WriteTable(w io.Writer, header []string, rows [][]string) error {
	var all [][]string
	for _, row := range append([][]string{header}, rows...) {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = Printable(cell)
		}
		all = append(all, cells)
	}
	_, err := io.WriteString(w, table.Table{Header: all[0], Rows: all[1:]}.Text())
	return err
}

// SetBytesField adds b to a JSON object: as text under name if it is UTF-8, otherwise in base64 under name_base64.
func SetBytesField(object map[string]any, name string, b []byte) {
	if utf8.Valid(b) {
		object[name] = string(b)
		return
	}
	object[name+"_base64"] = b // encoding/json writes []byte in base64
}
