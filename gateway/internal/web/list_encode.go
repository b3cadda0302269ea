package web

import (
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/ring/client"
)

// viewKey returns the JSON of a key. values adds its value and attributes.
func viewKey(item *client.Item, values bool) api.Key {
	k := api.Key{Version: item.Version, Bytes: item.Size}
	k.Key, k.KeyBase64 = exchange.TextOrBase64(item.Key)
	a := &item.Attributes
	if !a.Expires.IsZero() {
		expires := a.Expires.UTC()
		k.Expires = &expires
	}
	if !values {
		return k
	}
	k.ContentType, k.ContentEncoding = jsontext.HeaderText(a.ContentType), jsontext.HeaderText(a.ContentEncoding)
	k.Meta, k.MetaBase64 = jsontext.SplitMeta(a.Metadata)
	if utf8.Valid(item.Value) {
		text := string(item.Value)
		k.Value = &text
	} else {
		k.ValueBase64 = exchange.EncodeBase64(item.Value)
	}
	return k
}

// viewKeyWithPlaceholder is viewKey with a placeholder for the value, which jsonout.Text.AppendObject replaces.
func viewKeyWithPlaceholder(item client.Item, values bool) api.Key {
	if utf8.Valid(item.Value) {
		item.Value = nil
	} else {
		item.Value = []byte{0xff}
	}
	return viewKey(&item, values)
}

// appendLineString appends a string as encodeLine does.
func appendLineString(to, s []byte) []byte {
	return jsontext.EscapeLineEnds(jsontext.AppendWebString(to, s), len(to))
}

// appendMinimallyEscaped appends a string with only the escapes that a line needs.
func appendMinimallyEscaped(to, s []byte) []byte {
	return jsontext.EscapeLineEnds(jsontext.AppendString(to, s), len(to))
}

// appendKey appends the JSON of a key or folder as a line. It has the fields of viewKey. A text whose JSON takes more than longest bytes
// becomes value_base64, so that POST /v1/batch accepts the line.
func appendKey(to *jsonout.Text, item *client.Item, values bool, longest int) {
	if item.Folder {
		var f api.Folder
		f.Prefix, f.PrefixBase64 = exchange.TextOrBase64(item.Key)
		to.JSON = append(to.JSON, encodeLine(f)...)
		return
	}
	text := to.JSON
	if utf8.Valid(item.Key) {
		text = appendMinimallyEscaped(append(text, `{"key":`...), item.Key)
	} else {
		text = jsonout.Base64(append(text, `{"key_base64":`...), item.Key)
	}
	text = strconv.AppendUint(append(text, `,"version":`...), item.Version, 10)
	text = strconv.AppendUint(append(text, `,"bytes":`...), item.Size, 10)
	a := &item.Attributes
	if values {
		to.JSON = text
		appendValue(to, item.Value, longest)
		text = jsontext.AppendAttributes(to.JSON, a.ContentType, a.ContentEncoding, a.Metadata)
	}
	if !a.Expires.IsZero() {
		text = a.Expires.UTC().AppendFormat(append(text, `,"expires":"`...), time.RFC3339Nano)
		text = append(text, '"')
	}
	to.JSON = append(text, "}\n"...)
}

func appendValue(to *jsonout.Text, value []byte, longest int) {
	asText := utf8.Valid(value)
	if asText && len(`,"value":""`)+len(value)*len(`\u0000`) > longest {
		trial := jsonout.Text{JSON: []byte(`,"value":`)}
		trial.AppendString(value, jsontext.AppendString)
		asText = trial.Len() <= longest
	}
	if asText {
		to.JSON = append(to.JSON, `,"value":`...)
		to.AppendString(value, appendMinimallyEscaped)
	} else {
		to.JSON = append(to.JSON, `,"value_base64":`...)
		to.AppendString(value, nil)
	}
}
