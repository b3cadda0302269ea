package web

import (
	"bytes"
	"encoding/json"
	"slices"
	"unsafe"

	"github.com/kringdb/kring/gateway/api"
)

// A json.Decoder would copy the value of a line four times. json.Unmarshal copies nothing, but cannot refuse unknown
// fields. For a long line, Unmarshal therefore finds the value, and the Decoder gets the rest.

const longLineBytes = 256 << 10

// jsonSpan is a JSON value within the input of json.Unmarshal.
type jsonSpan []byte

func (s *jsonSpan) UnmarshalJSON(text []byte) error { *s = text; return nil }

// cutFrom returns text with null in place of s. It returns false if s is a copy, which package json is free to pass.
func (s jsonSpan) cutFrom(text []byte) (rest []byte, ok bool) {
	for at := range len(text) - len(s) + 1 {
		if &text[at] == &s[0] {
			return slices.Concat(text[:at], []byte("null"), text[at+len(s):]), true
		}
	}
	return nil, false
}

// unquoted is the content of a JSON string. It may share memory with the input of json.Unmarshal.
type unquoted []byte

func (u *unquoted) UnmarshalText(text []byte) error { *u = text; return nil }

// cutValue returns a line without its long value, and a function that puts the value into the decoded line.
func cutValue(text []byte) (rest []byte, restore func(*api.BatchLine)) {
	if len(text) < longLineBytes {
		return text, func(*api.BatchLine) {}
	}
	var found struct {
		Value  jsonSpan `json:"value"`
		Base64 jsonSpan `json:"value_base64"`
	}
	switch err := json.Unmarshal(text, &found); {
	case err != nil: // the Decoder explains it
	case len(found.Value) > len(found.Base64):
		if rest, ok := found.Value.cutFrom(text); ok {
			return rest, func(l *api.BatchLine) { l.Value = json.RawMessage(found.Value) }
		}
	case bytes.HasPrefix(found.Base64, []byte(`"`)) && !bytes.Contains(found.Base64, []byte(`\`)):
		if rest, ok := found.Base64.cutFrom(text); ok {
			encoded := unsafe.String(&found.Base64[1], len(found.Base64)-2) // the line never changes
			return rest, func(l *api.BatchLine) { l.ValueBase64 = &encoded }
		}
	}
	return text, func(*api.BatchLine) {}
}
