package parse

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Text decodes a text file or the output of a shell: UTF-8, or after a byte-order mark UTF-16.
func Text(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(Decoder(transform.Nop), b)
	if err != nil {
		return nil, err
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

// Decoder decodes the encoding that a byte-order mark names, and otherwise uses fallback. What it cannot decode
// becomes bytes that are not UTF-8, so that a later check refuses the line.
func Decoder(fallback transform.Transformer) transform.Transformer {
	return strictDecoder{unicode.BOMOverride(fallback)}
}

// strictDecoder spoils the replacement characters of a decoder, which would pass for text.
type strictDecoder struct{ transform.Transformer }

// Transform implements transform.Transformer.
func (d strictDecoder) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	written, read, err = d.Transformer.Transform(dst, src, atEOF)
	if text := dst[:written]; !bytes.HasSuffix(src[:read], text) { // UTF-8 passes unchanged, and may have them
		copy(text, bytes.ReplaceAll(text, []byte("\ufffd"), []byte("\xff\xff\xff")))
	}
	return written, read, err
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
