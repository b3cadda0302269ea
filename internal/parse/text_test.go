package parse

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// TestDecoderReplacesNothing: what cannot be decoded becomes a byte that is not UTF-8, never a replacement character.
func TestDecoderReplacesNothing(t *testing.T) {
	for in, want := range map[string]string{
		"":                                 "",
		"a":                                "a",
		"\xef\xbb\xbfä":                    "ä",
		"\xef\xbc\x81":                     "！",
		"a\xff":                            "a\xff",
		"\xff\xfea\x00\x3d\xd8\x00\xde":    "a😀",
		"\xfe\xff\x00a\xd8\x3d\xde\x00":    "a😀",
		"a\ufffd":                          "a\ufffd", // this character is in the file
		"\ufeffa\ufffd":                    "a\ufffd",
		"\x00a\x00b":                       "\x00a\x00b",
		"\xff\xfea\x00\x3d\xd8b\x00":       "a\xff\xff\xffb",
		"\xff\xfe\x00\xdea\x00":            "\xff\xff\xffa",
		"\xff\xfea\x00\x3d\xd8":            "a\xff\xff\xff",
		"\xff\xfea\x00b":                   "a\xff\xff\xff",
		"\xff\xfe\x3d\xd8\x3d\xd8\x00\xde": "\xff\xff\xff😀",
	} {
		for _, r := range []io.Reader{strings.NewReader(in), iotest.OneByteReader(strings.NewReader(in))} {
			got, err := io.ReadAll(transform.NewReader(r, Decoder(transform.Nop)))
			require.NoError(t, err)
			require.Equal(t, want, string(got), "%q", in)
		}
	}
	_, err := Text([]byte("\xff\xfea\x00\n\x00\x3d\xd8b\x00"))
	require.ErrorContains(t, err, "line 2 is not UTF-8")
}

// FuzzUTF16 checks that a text is either refused, or is all that the file says.
func FuzzUTF16(f *testing.F) {
	f.Add([]byte("a\x00\x3d\xd8\x00\xde"))
	f.Add([]byte("a\x00\x3d\xd8b\x00\xdc"))
	f.Fuzz(func(t *testing.T, units []byte) {
		text, err := Text(append([]byte("\xff\xfe"), units...))
		if err != nil {
			return
		}
		back, err := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().Bytes(text)
		require.NoError(t, err)
		require.Equal(t, string(units), string(back))
	})
}
