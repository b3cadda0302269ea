package records

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/transform"

	"github.com/kringdb/kring/internal/parse"
)

// decodeToUTF8 returns the text of a file as UTF-8, and the name of its encoding. Bytes that the encoding does not have become
// parse.InvalidByte, so that the line with them is refused. A byte-order mark overrides name.
func decodeToUTF8(from *bufio.Reader, name string) (io.Reader, string, error) {
	start, err := from.Peek(3)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, "", err
	}
	found := parse.Encoding(start)
	if name == "" {
		return parse.Reader(from), found, nil
	}
	encoding, err := htmlindex.Get(name)
	if err != nil {
		return nil, "", fmt.Errorf("encoding %q is not known: give a name such as windows-1252, iso-8859-2, shift_jis or utf-8", name)
	}
	canonical, err := htmlindex.Name(encoding)
	if err != nil {
		return nil, "", err
	}
	switch marked := parse.HasBOM(start); {
	case marked || canonical == "utf-8":
		return parse.Reader(from), found, nil
	case canonical == "utf-16le" || canonical == "utf-16be":
		return transform.NewReader(from, parse.UTF16(canonical == "utf-16be")), canonical, nil
	}
	if start, err = from.Peek(bufferBytes); err != nil && !errors.Is(err, io.EOF) {
		return nil, "", err
	}
	if isUTF8(start) {
		return nil, "", fmt.Errorf("the file is UTF-8, but --encoding is %s: leave out --encoding. "+
			"If the file is %[1]s after all, convert it with: iconv -f %[1]s -t utf-8", canonical)
	}
	return transform.NewReader(from, transform.Chain(encoding.NewDecoder(), invalidByteMarker{})), canonical, nil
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

// invalidByteMarker replaces what decoders write for bytes that their encoding does not have: replacement characters, and control
// characters from U+0080 to U+009F.
type invalidByteMarker struct{ transform.NopResetter }

// Transform implements transform.Transformer.
func (invalidByteMarker) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for read < len(src) {
		if !atEOF && !utf8.FullRune(src[read:]) {
			return written, read, transform.ErrShortSrc
		}
		r, size := utf8.DecodeRune(src[read:])
		if len(dst)-written < size {
			return written, read, transform.ErrShortDst
		}
		if r == utf8.RuneError || r >= 0x80 && r < 0xa0 {
			dst[written] = parse.InvalidByte
			written++
		} else {
			written += copy(dst[written:], src[read:read+size])
		}
		read += size
	}
	return written, read, nil
}

// errEncoding explains text that could not be decoded.
func (o *Options) errEncoding(line int) error {
	if o.Encoding != "" {
		return fmt.Errorf("line %d has bytes that are not %s: name the encoding in which the file was saved with --encoding", line, o.Encoding)
	}
	return fmt.Errorf("line %d is not UTF-8: save the file as UTF-8, or name its encoding, such as --encoding windows-1252", line)
}
