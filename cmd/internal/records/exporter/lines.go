package exporter

import (
	"io"
	"maps"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/internal/jsontext"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// writeLine writes a key from a log as a listing would. Logs do not report versions, so the line has none.
func writeLine(w io.Writer, key, value []byte, a *kringv1.Attributes) error {
	text := records.AppendKey(append(make([]byte, 0, len(key)+len(value)+64), '{'), key)
	text = strconv.AppendInt(append(text, `,"bytes":`...), int64(len(value)), 10)
	text = records.AppendValue(append(text, ','), value)
	text = appendHeader(text, `,"content_type":`, a.GetContentType())
	text = appendHeader(text, `,"content_encoding":`, a.GetContentEncoding())
	plain, encoded := map[string]string{}, map[string]string{}
	for name, value := range a.GetMetadata() {
		if utf8.ValidString(value) {
			plain[name] = value
		} else {
			encoded[name] = rest.Base64([]byte(value))
		}
	}
	text = appendObject(appendObject(text, `,"meta":{`, plain), `,"meta_base64":{`, encoded)
	if millis := a.GetExpiresUnixMillis(); millis != 0 {
		text = time.UnixMilli(int64(millis)).UTC().AppendFormat(append(text, `,"expires":"`...), time.RFC3339Nano)
		text = append(text, '"')
	}
	return finishLine(w, text)
}

// writeDeletion writes the line that withdraws a listed key. Its size tells an import that it is an export's line.
func writeDeletion(w io.Writer, key []byte) error {
	return finishLine(w, append(records.AppendKey([]byte{'{'}, key), `,"bytes":0,"op":"delete"`...))
}

func finishLine(w io.Writer, text []byte) error {
	_, err := w.Write(append(jsontext.EscapeLineEnds(text, 0), "}\n"...))
	return err
}

// appendHeader appends a field unless it is empty. As in listings, a value that is not UTF-8 counts as ISO 8859-1.
func appendHeader(text []byte, name, value string) []byte {
	if value == "" {
		return text
	}
	if !utf8.ValidString(value) {
		characters := make([]rune, len(value))
		for i := range len(value) {
			characters[i] = rune(value[i])
		}
		value = string(characters)
	}
	return jsontext.AppendString(append(text, name...), value)
}

// appendObject appends the members after start, unless there are none.
func appendObject(text []byte, start string, members map[string]string) []byte {
	if len(members) == 0 {
		return text
	}
	for _, name := range slices.Sorted(maps.Keys(members)) {
		text = jsontext.AppendString(append(text, start...), name)
		text = jsontext.AppendString(append(text, ':'), members[name])
		start = ","
	}
	return append(text, '}')
}
