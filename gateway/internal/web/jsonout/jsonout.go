// Package jsonout builds JSON answers that take little more memory than their values. JSON can be six times as long as a
// value, so a Text keeps long values as they are, and encodes them piece by piece while it is sent.
package jsonout

import (
	"bytes"
	"encoding/base64"
	"unicode/utf8"
)

const (
	WriteBytes            = 32 << 10 // bytes that are sent at a time
	pieceBytes            = 3 << 10  // bytes of a value that are encoded at a time; base64 needs a multiple of 3
	deferredValueOverhead = 48       // the size of a deferredValue
)

// Encoding appends bytes as a JSON string, with its quotes.
type Encoding func(to, value []byte) []byte

// Base64 appends base64url without padding. In a Text, the Encoding nil stands for it.
func Base64(to, value []byte) []byte {
	return append(base64.RawURLEncoding.AppendEncode(append(to, '"'), value), '"')
}

// Text is JSON with gaps for its long values. The zero Text is empty.
type Text struct {
	JSON           []byte // callers append to it
	MaxInlineBytes int    // values are encoded at once while they fit into so many bytes of JSON

	deferred      []deferredValue
	deferredBytes int
}

type deferredValue struct {
	offset   int // position in JSON
	bytes    []byte
	encoding Encoding
}

// AppendString appends a string. Unless the encoding is nil, b must be UTF-8. The caller must not change b afterwards.
func (t *Text) AppendString(b []byte, encoding Encoding) {
	switch {
	case len(b) > deferredValueOverhead && len(t.JSON)+len(b) > t.MaxInlineBytes:
		t.JSON = append(t.JSON, `""`...)
		t.deferred, t.deferredBytes = append(t.deferred, deferredValue{len(t.JSON) - 1, b, encoding}), t.deferredBytes+len(b)+deferredValueOverhead
	case encoding == nil:
		t.JSON = Base64(t.JSON, b)
	default:
		t.JSON = encoding(t.JSON, b)
	}
}

// AppendObject appends an encoded object. b replaces its first field "value", or "value_base64" if that comes first.
func (t *Text) AppendObject(object, b []byte, encoding Encoding) {
	field, binary := bytes.Index(object, []byte(`"value":`)), bytes.Index(object, []byte(`"value_base64":`))
	if binary >= 0 && (field < 0 || binary < field) {
		field, encoding = binary, nil
	}
	if field >= 0 && len(b) > 0 {
		parts := bytes.SplitN(object[field:], []byte(`"`), 5) // around the name and around the value
		t.JSON = append(t.JSON, object[:len(object)-len(parts[4])-len(parts[3])-len(`""`)]...)
		t.AppendString(b, encoding)
		object = parts[4]
	}
	t.JSON = append(t.JSON, object...)
}

// RetainedBytes returns the bytes that t keeps in memory.
func (t *Text) RetainedBytes() int { return len(t.JSON) + t.deferredBytes }

// Len returns the length of the encoded text. It costs as much as the encoding.
func (t *Text) Len() (length int) {
	for piece := range t.Pieces {
		length += len(piece)
	}
	return length
}

// Reset empties t.
func (t *Text) Reset() {
	t.JSON, t.deferred, t.deferredBytes = t.JSON[:0], nil, 0
	if cap(t.JSON) > 2*max(t.MaxInlineBytes, WriteBytes) {
		t.JSON = nil
	}
}

// Pieces yields the encoded text. Each piece is valid until the next one.
func (t *Text) Pieces(yield func([]byte) bool) {
	var buffer, quoted []byte
	write := func(b []byte) bool {
		if len(buffer)+len(b) > WriteBytes {
			if !yield(buffer) {
				return false
			}
			buffer = buffer[:0]
		}
		if len(b) > WriteBytes {
			return yield(b)
		}
		buffer = append(buffer, b...)
		return true
	}
	from := 0
	for _, v := range t.deferred {
		if !write(t.JSON[from:v.offset]) {
			return
		}
		for from = v.offset; len(v.bytes) > 0; {
			if quoted = v.encodeNextPiece(quoted[:0]); !write(quoted[1 : len(quoted)-1]) {
				return
			}
		}
	}
	if len(buffer) == 0 || yield(buffer) {
		yield(t.JSON[from:])
	}
}

// encodeNextPiece removes the first piece of v, and appends it as a string.
func (v *deferredValue) encodeNextPiece(to []byte) []byte {
	n, encoding := min(len(v.bytes), pieceBytes), v.encoding
	for encoding != nil && n < len(v.bytes) && !utf8.RuneStart(v.bytes[n]) {
		n++
	}
	if encoding == nil {
		encoding = Base64
	}
	to, v.bytes = encoding(to, v.bytes[:n]), v.bytes[n:]
	return to
}
