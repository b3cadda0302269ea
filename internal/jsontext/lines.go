package jsontext

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
)

// lineEnds escapes the characters beyond ASCII at which Unicode, and with it Python's splitlines, ends a line. JSON allows them in strings.
var lineEnds = strings.NewReplacer("\u0085", `\u0085`, "\u2028", `\u2028`, "\u2029", `\u2029`)

// EscapeLineEnds makes the compact JSON in text[begin:] one line for every reader. Each stream of JSON lines or events uses it.
func EscapeLineEnds(text []byte, begin int) []byte {
	line := text[begin:]
	if !bytes.Contains(line, []byte("\u0085")) && !bytes.Contains(line, []byte("\u2028")) && !bytes.Contains(line, []byte("\u2029")) {
		return text
	}
	return append(text[:begin], lineEnds.Replace(string(line))...)
}

// Marshal is json.Marshal with EscapeLineEnds.
func Marshal(v any) ([]byte, error) {
	text, err := json.Marshal(v)
	return EscapeLineEnds(text, 0), err
}

// WriteLine writes v as one line of JSON.
func WriteLine(w io.Writer, v any) error {
	text, err := Marshal(v)
	if err == nil {
		_, err = w.Write(append(text, '\n'))
	}
	return err
}
