package records

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"github.com/kringdb/kring/internal/parse"
)

// decodeToUTF8 returns the text of a file as UTF-8, and the name of its encoding. Bytes that the encoding does not have
// stay invalid, so that the line with them is refused. A byte-order mark overrides name.
func decodeToUTF8(from *bufio.Reader, name string) (io.Reader, string, error) {
	encoding, err := htmlindex.Get(cmp.Or(name, "utf-8"))
	if err != nil {
		return nil, "", fmt.Errorf("encoding %q is not known: give a name such as windows-1252, iso-8859-2, shift_jis or utf-8", name)
	}
	if name, err = htmlindex.Name(encoding); err != nil {
		return nil, "", err
	}
	start, _ := from.Peek(3) // the next read returns the error
	var fallback transform.Transformer = transform.Nop
	switch {
	case bytes.HasPrefix(start, []byte("\xff\xfe")) || bytes.HasPrefix(start, []byte("\xfe\xff")):
		name = "UTF-16"
	case strings.HasPrefix(name, "utf-16"):
		fallback = encoding.NewDecoder()
	case bytes.IndexByte(start[:min(len(start), 2)], 0) >= 0:
		return nil, "", errors.New("the file begins with a zero byte, as UTF-16 without a byte-order mark does: " +
			"save it as UTF-8, or give --encoding utf-16le or utf-16be")
	case name == "utf-8" || string(start) == "\ufeff":
		name = "UTF-8"
	default:
		if start, err = from.Peek(bufferBytes); err != nil && !errors.Is(err, io.EOF) {
			return nil, "", err
		}
		if isUTF8(start) {
			return nil, "", fmt.Errorf("the file is UTF-8, but --encoding is %s: leave out --encoding. "+
				"If the file is %[1]s after all, convert it with: iconv -f %[1]s -t utf-8", name)
		}
		fallback = transform.Chain(encoding.NewDecoder(), runes.Map(replaceControl))
	}
	return transform.NewReader(from, parse.Decoder(fallback)), name, nil
}

// replaceControl replaces the control characters that some decoders write for bytes that their encoding does not have.
func replaceControl(r rune) rune {
	if 0x80 <= r && r < 0xa0 {
		return utf8.RuneError
	}
	return r
}

// isUTF8 reports whether text has characters beyond ASCII, all of which are UTF-8. Text in another encoding practically
// never is.
func isUTF8(text []byte) bool {
	for range utf8.UTFMax - 1 { // the last character may be incomplete
		if r, size := utf8.DecodeLastRune(text); r != utf8.RuneError || size != 1 {
			break
		}
		text = text[:len(text)-1]
	}
	return utf8.Valid(text) && bytes.ContainsFunc(text, func(r rune) bool { return r >= utf8.RuneSelf })
}

// errEncoding explains text that could not be decoded.
func (o *Options) errEncoding(line int) error {
	if o.Encoding != "" {
		return fmt.Errorf("line %d has bytes that are not %s: name the encoding in which the file was saved with --encoding", line, o.Encoding)
	}
	return fmt.Errorf("line %d is not UTF-8: save the file as UTF-8, or name its encoding, such as --encoding windows-1252", line)
}
