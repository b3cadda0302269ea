package web

import (
	"encoding/json"
	"fmt"
	"strconv"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/ring/client"
)

// pageEncoder is the JSON of a page of keys, byte for byte as Exchange.SendJSON writes an api.Keys. encoding/json would take more time
// than all other steps of a listing together, so pageEncoder writes the usual keys itself.
type pageEncoder struct {
	jsonout.Text
	keyCount   int
	nextCursor string // the cursor of the next page; empty: this is the last

	folderCount              int
	prefixes, prefixesBase64 []byte // the elements of these arrays, each after a comma
}

// inlinePageBytes of a page are encoded at once. The others are encoded twice, the first time for Content-Length.
const inlinePageBytes = 256 << 10

const pageStart = "{\n  \"keys\": ["

var pageEncoderPool = sync.Pool{New: func() any { return new(pageEncoder) }}

// newPageEncoder returns an empty page. The caller must release it.
func newPageEncoder() *pageEncoder {
	p := pageEncoderPool.Get().(*pageEncoder)
	*p = pageEncoder{Text: jsonout.Text{JSON: append(p.JSON, pageStart...), MaxInlineBytes: inlinePageBytes}}
	return p
}

func (p *pageEncoder) size() int { return p.RetainedBytes() + len(p.prefixes) + len(p.prefixesBase64) }

func (p *pageEncoder) release() {
	p.Reset()
	pageEncoderPool.Put(p)
}

// add adds a key or a folder. values adds its value and attributes.
func (p *pageEncoder) add(item *client.Item, values bool) error {
	if item.Folder {
		p.addFolder(item.Key)
		return nil
	}
	text, a := p.JSON, &item.Attributes
	if need := len(item.Key) + 256; cap(text)-len(text) < need {
		text = append(make([]byte, 0, 2*len(text)+need), text...) // append would grow it by only a quarter
	}
	p.keyCount++
	if p.keyCount > 1 {
		text = append(text, ',')
	}
	text = append(text, "\n    "...)
	usual := len(item.Key) > 0 && utf8.Valid(item.Key) && (!values || a.ContentEncoding == "" && len(a.Metadata) == 0)
	if !usual {
		encoded, err := json.MarshalIndent(viewKeyWithPlaceholder(*item, values), "    ", "  ")
		if err != nil {
			return fmt.Errorf("encoding the answer: %w", err)
		}
		p.JSON = text
		p.AppendObject(encoded, item.Value, jsontext.AppendWebString)
		return nil
	}
	text = jsontext.AppendWebString(append(text, "{\n      \"key\": "...), item.Key)
	text = strconv.AppendUint(append(text, ",\n      \"version\": "...), item.Version, 10)
	text = strconv.AppendUint(append(text, ",\n      \"bytes\": "...), item.Size, 10)
	if values {
		field, encoding := ",\n      \"value\": ", jsonout.Encoding(jsontext.AppendWebString)
		if !utf8.Valid(item.Value) {
			field, encoding = ",\n      \"value_base64\": ", nil
		}
		p.JSON = append(text, field...)
		p.AppendString(item.Value, encoding)
		text = p.JSON
	}
	if values && a.ContentType != "" {
		text = append(text, ",\n      \"content_type\": "...)
		text = jsontext.AppendWebString(text, jsontext.HeaderText(a.ContentType))
	}
	if !a.Expires.IsZero() {
		text = append(a.Expires.UTC().AppendFormat(append(text, ",\n      \"expires\": \""...), time.RFC3339Nano), '"')
	}
	p.JSON = append(text, "\n    }"...)
	return nil
}

func (p *pageEncoder) addFolder(name []byte) {
	p.folderCount++
	if utf8.Valid(name) {
		p.prefixes = jsontext.AppendWebString(append(p.prefixes, ",\n    "...), name)
	} else {
		p.prefixesBase64 = jsonout.Base64(append(p.prefixesBase64, ",\n    "...), name)
	}
}

func (p *pageEncoder) addArray(name string, elements []byte) {
	if len(elements) > 0 {
		p.JSON = fmt.Appendf(p.JSON, ",\n  %q: [%s\n  ]", name, elements[1:])
	}
}

// finish returns the whole text.
func (p *pageEncoder) finish() *jsonout.Text {
	if p.keyCount > 0 {
		p.JSON = append(p.JSON, "\n  "...)
	}
	p.JSON = append(p.JSON, ']')
	p.addArray("prefixes", p.prefixes)
	p.addArray("prefixes_base64", p.prefixesBase64)
	if p.nextCursor != "" {
		p.JSON = jsontext.AppendWebString(append(p.JSON, ",\n  \"next\": "...), p.nextCursor)
	}
	p.JSON = append(p.JSON, "\n}\n"...)
	return &p.Text
}
