package exporter

import (
	"io"
	"strconv"
	"time"

	"github.com/kringdb/kring/cmd/internal/records"
	"github.com/kringdb/kring/internal/jsontext"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
)

// writeLine writes a key from a log as a listing would. Logs do not report versions, so the line has none.
func writeLine(w io.Writer, key, value []byte, a *kringv1.Attributes) error {
	text := records.AppendKey(append(make([]byte, 0, len(key)+len(value)+64), '{'), key)
	text = strconv.AppendInt(append(text, `,"bytes":`...), int64(len(value)), 10)
	text = records.AppendValue(append(text, ','), value)
	text = jsontext.AppendAttributes(text, a.GetContentType(), a.GetContentEncoding(), a.GetMetadata())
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
