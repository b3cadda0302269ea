package parse

import (
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/transform"
)

// InvalidByte stands for text that cannot be decoded. It is not UTF-8, so a later check refuses the text. The decoders of x/text
// write a replacement character instead, which looks like text.
const InvalidByte = 0xff

// UTF16 returns a decoder for UTF-16 without a byte-order mark. It writes InvalidByte for half of a surrogate pair,
// and for an odd byte at the end.
func UTF16(bigEndian bool) transform.Transformer {
	d := utf16Decoder{low: 0, high: 1}
	if bigEndian {
		d = utf16Decoder{low: 1, high: 0}
	}
	return d
}

// utf16Decoder has the positions of the two bytes of a unit.
type utf16Decoder struct{ low, high int }

// Reset implements transform.Transformer.
func (utf16Decoder) Reset() {}

func (d utf16Decoder) unit(src []byte) rune { return rune(src[d.low]) | rune(src[d.high])<<8 }

// Transform implements transform.Transformer.
func (d utf16Decoder) Transform(dst, src []byte, atEOF bool) (written, read int, err error) {
	for read < len(src) {
		left := src[read:]
		if len(left) < 2 && !atEOF {
			return written, read, transform.ErrShortSrc
		}
		if len(dst)-written < utf8.UTFMax {
			return written, read, transform.ErrShortDst
		}
		if len(left) < 2 {
			dst[written] = InvalidByte
			return written + 1, read + 1, nil
		}
		r, size := d.unit(left), 2
		if utf16.IsSurrogate(r) {
			if len(left) < 4 && !atEOF {
				return written, read, transform.ErrShortSrc
			}
			pair := rune(utf8.RuneError)
			if len(left) >= 4 {
				pair = utf16.DecodeRune(r, d.unit(left[2:]))
			}
			if pair == utf8.RuneError {
				dst[written] = InvalidByte
				written, read = written+1, read+2
				continue
			}
			r, size = pair, 4
		}
		written += utf8.EncodeRune(dst[written:], r)
		read += size
	}
	return written, read, nil
}
