package parse

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/transform"
)

// Text decodes a text file or the output of a shell: UTF-8 with or without a byte-order mark, or UTF-16.
func Text(b []byte) ([]byte, error) {
	text := b
	if decoder, mark := decoderOf(b); decoder != nil && (mark > 0 || len(b)%2 == 0) {
		var err error
		if text, _, err = transform.Bytes(decoder, b[mark:]); err != nil {
			return nil, err
		}
	} else if decoder == nil {
		text = b[mark:]
	}
	for i, line := range bytes.Split(text, []byte("\n")) {
		if !utf8.Valid(line) {
			return nil, fmt.Errorf("line %d is not UTF-8: save the file as UTF-8", i+1)
		}
		if bytes.IndexByte(line, 0) >= 0 {
			return nil, fmt.Errorf("line %d has a zero byte: save the file as UTF-8 text", i+1)
		}
	}
	return text, nil
}

// decoderOf returns the decoder for a text that begins with start, or nil for UTF-8, and the length of its byte-order
// mark. Without a mark, UTF-16 is recognized by its first character, because these files begin with ASCII.
func decoderOf(start []byte) (decoder transform.Transformer, mark int) {
	switch {
	case bytes.HasPrefix(start, []byte("\xef\xbb\xbf")):
		return nil, 3
	case bytes.HasPrefix(start, []byte("\xff\xfe")):
		return UTF16(false), 2
	case bytes.HasPrefix(start, []byte("\xfe\xff")):
		return UTF16(true), 2
	case len(start) >= 2 && start[0] != 0 && start[1] == 0:
		return UTF16(false), 0
	case len(start) >= 2 && start[0] == 0 && start[1] != 0:
		return UTF16(true), 0
	}
	return nil, 0
}

// Encoding names the encoding that Text and Reader find for a text that begins with start.
func Encoding(start []byte) string {
	if decoder, _ := decoderOf(start); decoder != nil {
		return "UTF-16"
	}
	return "UTF-8"
}

// HasBOM reports whether start begins with a byte-order mark.
func HasBOM(start []byte) bool {
	_, mark := decoderOf(start)
	return mark > 0
}

// Reader decodes a stream as Text decodes a file, but it leaves bytes that are not UTF-8 as they are.
func Reader(r io.Reader) io.Reader {
	return &textReader{from: bufio.NewReader(r)}
}

type textReader struct {
	from *bufio.Reader
	text io.Reader // set by the first Read
}

func (t *textReader) Read(p []byte) (int, error) {
	if t.text == nil {
		start, _ := t.from.Peek(2) // the next read returns the error
		if len(start) == 2 && start[0] == 0xef {
			start, _ = t.from.Peek(3)
		}
		decoder, mark := decoderOf(start)
		if _, err := t.from.Discard(mark); err != nil {
			return 0, err
		}
		t.text = t.from
		if decoder != nil {
			t.text = transform.NewReader(t.from, decoder)
		}
	}
	return t.text.Read(p)
}

// YAML is Text for a YAML file. It replaces tabs in the indentation with spaces, because YAML does not allow tabs
// there.
func YAML(file []byte) ([]byte, error) {
	text, err := Text(file)
	if err != nil {
		return nil, err
	}
	text = bytes.ReplaceAll(text, []byte("\u00a0"), []byte(" ")) // word processors and web pages insert these
	wrong := yaml.Unmarshal(text, &yaml.Node{})
	if wrong == nil || !bytes.Contains(text, []byte("\t")) {
		return text, wrong
	}
	for _, width := range []int{8, 4, 2} { // lines with tabs may be mixed with lines with spaces
		if expanded := expandTabs(text, width); yaml.Unmarshal(expanded, &yaml.Node{}) == nil {
			return expanded, nil
		}
	}
	return text, wrong
}

// expandTabs replaces the tabs in each line's indentation.
func expandTabs(text []byte, width int) []byte {
	var out bytes.Buffer
	for line := range bytes.Lines(text) {
		rest := bytes.TrimLeft(line, " \t")
		column := 0
		for _, c := range line[:len(line)-len(rest)] {
			if c == '\t' {
				column += width - column%width
			} else {
				column++
			}
		}
		out.WriteString(strings.Repeat(" ", column))
		out.Write(rest)
	}
	return out.Bytes()
}
