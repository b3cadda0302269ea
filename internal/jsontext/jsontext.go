// Package jsontext reads and writes JSON strings without changing a character. encoding/json replaces halves of surrogate
// pairs when it reads, and writes six bytes for each of < > & and for most control characters.
package jsontext

import (
	"bytes"
	"strconv"
	"unicode/utf16"
)

const hexDigits = "0123456789abcdef"

// AppendString appends text, which must be UTF-8, as a JSON string. It escapes only what JSON requires.
func AppendString[T string | []byte](to []byte, text T) []byte {
	to = append(to, '"')
	from := 0
	for i := range len(text) {
		c := text[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		to = append(to, text[from:i]...)
		from = i + 1
		switch c {
		case '"', '\\':
			to = append(to, '\\', c)
		case '\n':
			to = append(to, '\\', 'n')
		case '\r':
			to = append(to, '\\', 'r')
		case '\t':
			to = append(to, '\\', 't')
		default:
			to = append(to, '\\', 'u', '0', '0', hexDigits[c>>4], hexDigits[c&15])
		}
	}
	return append(append(to, text[from:]...), '"')
}

// HasLoneSurrogate reports whether a valid JSON text has an escape such as \ud83d without its other half, which is no character.
func HasLoneSurrogate(text []byte) bool {
	for {
		i := bytes.IndexByte(text, '\\')
		if i < 0 || i+1 >= len(text) {
			return false
		}
		if text[i+1] != 'u' {
			text = text[i+2:]
			continue
		}
		r := parseHexRune(text[i+2:])
		text = text[min(i+6, len(text)):]
		if !utf16.IsSurrogate(r) {
			continue
		}
		if len(text) < 6 || text[0] != '\\' || text[1] != 'u' || utf16.DecodeRune(r, parseHexRune(text[2:])) == '\ufffd' {
			return true
		}
		text = text[6:]
	}
}

// parseHexRune returns the value of four hexadecimal digits.
func parseHexRune(digits []byte) rune {
	n, err := strconv.ParseUint(string(digits[:min(4, len(digits))]), 16, 32)
	if err != nil {
		return 0 // not in valid JSON
	}
	return rune(n)
}
