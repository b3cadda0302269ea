package records

import (
	"encoding/base64"
	"slices"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"

	"github.com/kringdb/kring/internal/jsontext"
)

// AppendKey appends the member for a key.
func AppendKey(to, key []byte) []byte {
	if !utf8.Valid(key) {
		return appendBase64(append(to, `"key_base64":`...), key)
	}
	return jsontext.AppendString(append(to, `"key":`...), key)
}

// AppendValue appends the member for a value. It uses base64 for text that is mostly control characters: gateways limit
// the length of a line, and each of these characters takes six bytes as JSON text.
func AppendValue(to, value []byte) []byte {
	begin, most := len(to), 64+len(value)/3*4
	if utf8.Valid(value) {
		to = slices.Grow(to, len(value)+16)
		if to = jsontext.AppendString(append(to, `"value":`...), value); len(to)-begin <= most {
			return to
		}
	}
	return appendBase64(append(to[:begin], `"value_base64":`...), value)
}

func appendBase64(to, bytes []byte) []byte {
	to = base64.RawURLEncoding.AppendEncode(append(to, '"'), bytes)
	return append(to, '"')
}

func hashKey(key []byte) uint64 { return xxhash.Sum64(key) }
