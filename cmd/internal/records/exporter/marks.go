package exporter

import (
	"bytes"
	"fmt"
	"io"
)

// The marks of an export let an import see whether it is complete. They are fields of the lines with keys, which
// batches and the imports of earlier releases ignore, so that readers need not expect other lines.
const (
	firstLineMark = `,"keys":0`
	lastLineMark  = `,"keys":%d`
	lineEnd       = "}\n"
	summaryLine   = `{"complete":true,"keys":%d}` + "\n"
	failureLine   = `{"error":"the export has failed"}` + "\n"
)

// markingWriter marks the first and the last of the lines that pass it. It holds back the end of the text, because
// that may belong to the last line.
type markingWriter struct {
	to          io.Writer
	held        []byte // at most len(lineEnd) bytes
	written     int64
	firstMarkAt int64 // offset of firstLineMark; 0: there is no second line yet
}

// Write implements io.Writer.
func (m *markingWriter) Write(p []byte) (int, error) {
	text := p
	if m.firstMarkAt == 0 || len(p) < len(lineEnd) {
		text, m.held = append(m.held, p...), nil
	}
	if end := bytes.IndexByte(text, '\n'); m.firstMarkAt == 0 && end > 0 && end < len(text)-1 {
		m.firstMarkAt = m.written + int64(end-1)
		if err := m.emit(text[:end-1], []byte(firstLineMark)); err != nil {
			return 0, err
		}
		text = text[end-1:]
	}
	ready := max(len(text)-len(lineEnd), 0)
	if err := m.emit(m.held, text[:ready]); err != nil {
		return 0, err
	}
	m.held = bytes.Clone(text[ready:])
	return len(p), nil
}

func (m *markingWriter) emit(pieces ...[]byte) error {
	for _, piece := range pieces {
		if len(piece) == 0 {
			continue
		}
		if _, err := m.to.Write(piece); err != nil {
			return err
		}
		m.written += int64(len(piece))
	}
	return nil
}

// finish marks the last line with the number of records. Without any line, it writes the summary, because an empty
// text is also what a command leaves that has not even started.
func (m *markingWriter) finish(records int64, withSummary bool) error {
	var text []byte
	if len(m.held) > 0 {
		text = fmt.Appendf(text, lastLineMark+lineEnd, records)
	}
	if withSummary || len(m.held) == 0 {
		text = fmt.Appendf(text, summaryLine, records)
	}
	return m.emit(text)
}

// fail ends the text with a line that no import accepts.
func (m *markingWriter) fail() error { return m.emit(m.held, []byte(failureLine)) }

// unmarked returns the text that has passed m, given what m has written.
func (m *markingWriter) unmarked(written io.ReaderAt) io.Reader {
	var afterMark int64
	if m.firstMarkAt > 0 {
		afterMark = m.firstMarkAt + int64(len(firstLineMark))
	}
	return io.MultiReader(
		io.NewSectionReader(written, 0, m.firstMarkAt),
		io.NewSectionReader(written, afterMark, m.written-afterMark),
		bytes.NewReader(m.held),
	)
}
