package cells

import (
	"encoding/csv"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
)

// rows returns the cells of all rows, and the lines in which the rows begin.
func rows(r *Reader) (all [][]string, lines []int, err error) {
	for {
		if err := r.Read(); errors.Is(err, io.EOF) {
			return all, lines, nil
		} else if err != nil {
			return all, lines, err
		}
		row := make([]string, r.Len())
		for i := range row {
			row[i] = string(r.Cell(i))
		}
		all, lines = append(all, row), append(lines, r.Line())
	}
}

func TestCellsArriveByteForByte(t *testing.T) {
	for text, want := range map[string][][]string{
		"":                         nil,
		"a":                        {{"a"}},
		"a,b\r\nc,\r\n":            {{"a", "b"}, {"c", ""}},
		"a,\"1\r\n2\r3\n4\"\r\nb,": {{"a", "1\r\n2\r3\n4"}, {"b", ""}},
		"a\rb,c\r\r\n":             {{"a\rb", "c\r"}},
		"\"\"\"\",\"a\"\"b\"":      {{"\"", "a\"b"}},
		"\"\",\n\n\"\"":            {{"", ""}, {""}, {""}},
		"\x00,\xff\n":              {{"\x00", "\xff"}},
		"x, a , \tb":               {{"x", " a ", " \tb"}},
	} {
		for _, source := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			got, _, err := rows(NewReader(source, ',', QuotesEnclose))
			require.NoError(t, err, "%q", text)
			require.Equal(t, want, got, "%q", text)
		}
	}
}

func TestCarriageReturnsEndRows(t *testing.T) {
	r := NewReader(strings.NewReader("a,\"1\r2\"\rb,3\r\nc,4"), ',', QuotesEnclose)
	r.CREndsRow = true
	got, lines, err := rows(r)
	require.NoError(t, err)
	require.Equal(t, [][]string{{"a", "1\r2"}, {"b", "3"}, {"c", "4"}}, got)
	require.Equal(t, []int{1, 3, 4}, lines)
}

// TestQuotesInTabSeparatedText: programs of spreadsheets enclose cells in quotation marks, others write them as text.
func TestQuotesInTabSeparatedText(t *testing.T) {
	for text, want := range map[string][][]string{
		"a\t5\" pipe\n\"B\"\tx\n":       {{"a", "5\" pipe"}, {"\"B\"", "x"}},
		"a\t\"W\" Y\nb\t\"H\"\n":        {{"a", "\"W\" Y"}, {"b", "\"H\""}},
		"a\t\"two\nlines\"\n\"b\"\tc\n": {{"a", "two\nlines"}, {"b", "c"}},
		"\"a\tb\"\t\"c\"":               {{"a\tb", "c"}},
		"\"a \"\"b\"\"\"\t\"c\"":        {{"a \"b\"", "c"}},
	} {
		got, _, err := rows(NewReader(strings.NewReader(text), '\t', QuotesGuess))
		require.NoError(t, err, "%q", text)
		require.Equal(t, want, got, "%q", text)
	}
	for text, line := range map[string]int{
		"x\n\"a\"\tb":              2, // the marks may be text
		"a\t\"b\nc\td\"":           1, // one row or two
		"5\"\n\"two\nlines\"\tc\n": 2, // marks were text before
	} {
		_, _, err := rows(NewReader(strings.NewReader(text), '\t', QuotesGuess))
		require.ErrorIs(t, err, ErrAmbiguousQuotes, "%q", text)
		var wrong *Error
		require.ErrorAs(t, err, &wrong)
		require.Equal(t, line, wrong.Line, "%q", text)
	}
	got, _, err := rows(NewReader(strings.NewReader("\"a\"\t\"b\n"), '\t', QuotesLiteral))
	require.NoError(t, err)
	require.Equal(t, [][]string{{"\"a\"", "\"b"}}, got)
}

// endless is a file without an end. It counts what was read.
type endless struct {
	begin string
	read  int
}

func (e *endless) Read(p []byte) (int, error) {
	n := copy(p, e.begin)
	e.begin = e.begin[n:]
	for i := n; i < len(p); i++ {
		p[i] = 'x'
	}
	e.read += len(p)
	return len(p), nil
}

func TestLimitsEndTheReading(t *testing.T) {
	for begin, test := range map[string]struct {
		why  error
		line int
	}{
		"a\nb,\"":  {ErrOpenQuote, 2},
		"a\nb\nc,": {ErrLongCell, 3},
	} {
		source := &endless{begin: begin}
		_, _, err := rows(NewReader(source, ',', QuotesEnclose))
		require.ErrorIs(t, err, test.why)
		var wrong *Error
		require.ErrorAs(t, err, &wrong)
		require.Equal(t, test.line, wrong.Line)
		require.Less(t, source.read, 4*MaxCellBytes)
	}
	_, _, err := rows(NewReader(strings.NewReader(strings.Repeat(",", MaxCells)), ',', QuotesEnclose))
	require.ErrorIs(t, err, ErrManyCells)
	half := strings.Repeat("x", MaxCellBytes) + ","
	_, _, err = rows(NewReader(io.MultiReader(strings.NewReader(half), strings.NewReader(half), &endless{}), ',', QuotesEnclose))
	require.ErrorIs(t, err, ErrLongRow)
	_, _, err = rows(NewReader(iotest.ErrReader(io.ErrClosedPipe), ',', QuotesEnclose))
	require.ErrorIs(t, err, io.ErrClosedPipe)
	_, _, err = rows(NewReader(io.MultiReader(strings.NewReader("a,b"), iotest.ErrReader(io.ErrClosedPipe)), ',', QuotesEnclose))
	require.ErrorIs(t, err, io.ErrClosedPipe)
}

// FuzzReader compares with encoding/csv, which changes CRLF in cells to LF and skips empty lines.
func FuzzReader(f *testing.F) {
	f.Add("a,\"b\"\"c\"\r\n\n\"\",\"x\r\ny\"\r", byte(','))
	f.Add("a;b\"c\n\"d\"e;f\n", byte(';'))
	f.Fuzz(func(t *testing.T, text string, separator byte) {
		if separator == 0 || separator >= 0x80 || separator == '"' || separator == '\r' || separator == '\n' {
			return
		}
		theirs := csv.NewReader(strings.NewReader(text))
		theirs.Comma, theirs.FieldsPerRecord = rune(separator), -1
		ours := NewReader(iotest.HalfReader(strings.NewReader(text)), separator, QuotesEnclose)
		for {
			want, failed := theirs.Read()
			err := ours.Read()
			for err == nil && ours.Len() == 1 && len(ours.Cell(0)) == 0 && !ours.IsQuoted(0) {
				err = ours.Read()
			}
			if (failed == nil) != (err == nil) || errors.Is(failed, io.EOF) != errors.Is(err, io.EOF) {
				t.Fatalf("%q: %v, and encoding/csv: %v", text, err, failed)
			}
			if failed != nil {
				return
			}
			got := make([]string, ours.Len())
			for i := range got {
				got[i] = strings.ReplaceAll(string(ours.Cell(i)), "\r\n", "\n")
			}
			if at, _ := theirs.FieldPos(0); at != ours.Line() {
				t.Fatalf("%q: line %d, and encoding/csv: %d", text, ours.Line(), at)
			}
			require.Equal(t, want, got, "%q", text)
		}
	})
}

// FuzzGuess: no input makes the reader panic or loop, and what it reads in one piece, it reads in small ones.
func FuzzGuess(f *testing.F) {
	f.Add("a\t5\"\n\"b\"\t\"c\n", true)
	f.Add("\"a\tb\"\t\"x\"\"\"\r", false)
	f.Fuzz(func(t *testing.T, text string, returns bool) {
		whole, pieces := NewReader(strings.NewReader(text), '\t', QuotesGuess), NewReader(iotest.OneByteReader(strings.NewReader(text)), '\t', QuotesGuess)
		whole.CREndsRow, pieces.CREndsRow = returns, returns
		want, _, failed := rows(whole)
		got, _, err := rows(pieces)
		require.Equal(t, want, got)
		require.Equal(t, failed, err)
	})
}

func benchmarkText() string {
	return strings.Repeat("key-000001,some value,\"quoted, value\",17\n", 50_000)
}

func BenchmarkReader(b *testing.B) {
	text := benchmarkText()
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		r := NewReader(strings.NewReader(text), ',', QuotesEnclose)
		for r.Read() == nil {
		}
	}
}

func BenchmarkEncodingCSV(b *testing.B) {
	text := benchmarkText()
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		r := csv.NewReader(strings.NewReader(text))
		r.ReuseRecord = true
		for {
			if _, err := r.Read(); err != nil {
				break
			}
		}
	}
}
