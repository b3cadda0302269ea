// Package jsontext adds to encoding/json/jsontext what the gateway and the commands share: JSON that is one line for
// every reader, and the attributes of a key.
package jsontext

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

// AppendString appends text, which must be UTF-8, as a JSON string. It escapes only what JSON requires.
func AppendString[T string | []byte](to []byte, text T) []byte {
	if isPlain(text) {
		return append(append(append(to, '"'), text...), '"')
	}
	to, _ = jsontext.AppendQuote(to, text) // only text that is not UTF-8 fails
	return to
}

// AppendWebString is AppendString with the further escapes of json.Marshal: < > & U+2028 and U+2029.
func AppendWebString[T string | []byte](to []byte, text T) []byte {
	if isPlain(text) {
		return append(append(append(to, '"'), text...), '"')
	}
	begin := len(to)
	to, _ = jsontext.AppendQuote(to, text)
	has := func(c byte) bool { return bytes.IndexByte(to[begin:], c) >= 0 }
	if has('<') || has('>') || has('&') || has("\u2028"[0]) {
		to, _ = jsontext.AppendFormat(to[:begin], to[begin:], webEscapes...) // the string is valid
	}
	return to
}

// isPlain reports whether text is ASCII that no form escapes, as most keys are. It is several times as fast as quoting.
func isPlain[T string | []byte](text T) bool {
	for ; len(text) >= 8; text = text[8:] {
		if special[text[0]]|special[text[1]]|special[text[2]]|special[text[3]]|
			special[text[4]]|special[text[5]]|special[text[6]]|special[text[7]] != 0 {
			return false
		}
	}
	for i := range len(text) {
		if special[text[i]] != 0 {
			return false
		}
	}
	return true
}

// special is 0 for the bytes of a plain text.
var special = func() (table [256]byte) {
	for c := range table {
		if c < ' ' || c >= utf8.RuneSelf || strings.ContainsRune(`"\<>&`, rune(c)) {
			table[c] = 1
		}
	}
	return table
}()

var webEscapes = []jsontext.Options{jsontext.EscapeForHTML(true), jsontext.EscapeForJS(true)}

// Unquote returns the text of a JSON string that a decoder has accepted. It may share memory with quoted.
func Unquote(quoted []byte) ([]byte, error) {
	if end := len(quoted) - 1; bytes.IndexByte(quoted, '\\') < 0 {
		return quoted[1:end:end], nil
	}
	return jsontext.AppendUnquote(nil, quoted)
}

// AppendAttributes appends the members of a line for those attributes that are not empty, each after a comma.
func AppendAttributes(to []byte, contentType, contentEncoding string, meta map[string]string) []byte {
	begin := len(to)
	if contentType != "" {
		to = AppendString(append(to, `,"content_type":`...), HeaderText(contentType))
	}
	if contentEncoding != "" {
		to = AppendString(append(to, `,"content_encoding":`...), HeaderText(contentEncoding))
	}
	plain, encoded := SplitMeta(meta)
	return EscapeLineEnds(appendObject(appendObject(to, `,"meta":{`, plain), `,"meta_base64":{`, encoded), begin)
}

// appendObject appends the members after start, unless there are none.
func appendObject(to []byte, start string, members map[string]string) []byte {
	if len(members) == 0 {
		return to
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		to = AppendString(append(to, start...), name)
		to = AppendString(append(to, ':'), members[name])
		start = ","
	}
	return append(to, '}')
}

// SplitMeta returns the metadata that is UTF-8, and the rest in base64url. HTTP headers carry any bytes above 0x7f,
// such as text in ISO 8859-1, and JSON does not.
func SplitMeta(meta map[string]string) (plain, encoded map[string]string) {
	plain = meta
	for name, value := range meta {
		if utf8.ValidString(value) {
			continue
		}
		if encoded == nil {
			plain, encoded = maps.Clone(meta), map[string]string{}
		}
		delete(plain, name)
		encoded[name] = base64.RawURLEncoding.EncodeToString([]byte(value))
	}
	return plain, encoded
}

// HeaderText returns a content type or encoding as UTF-8. Other bytes are taken for ISO 8859-1, as HTTP did.
func HeaderText(field string) string {
	if !utf8.ValidString(field) {
		field, _ = charmap.ISO8859_1.NewDecoder().String(field) // every byte is a character
	}
	return field
}
