package bench

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"

	"github.com/kringdb/kring/proto/kverr"
)

const maxScanPageKeys = 10_000

// List implements Lister. It requests page after page.
func (t *REST) List(ctx context.Context, l Listing, visit func(key, value []byte) error) error {
	query := url.Values{}
	for name, key := range map[string][]byte{"start_base64": l.Start, "end_base64": l.End, "prefix_base64": l.Prefix} {
		if len(key) > 0 {
			query.Set(name, base64.RawURLEncoding.EncodeToString(key))
		}
	}
	if l.Values {
		query.Set("values", "true")
	}
	listed := 0
	for {
		limit := maxScanPageKeys
		if l.Limit > 0 {
			limit = min(limit, l.Limit-listed)
		}
		query.Set("limit", strconv.Itoa(limit))
		a, err := t.Send(ctx, Request{Method: http.MethodGet, Path: "/v1/kv", Query: query.Encode()})
		if err != nil {
			return err
		}
		var visitErr error
		next, err := visitPage(a.Body, func(k storedKey) error {
			listed++
			visitErr = visit(k.key, k.value)
			return visitErr
		})
		switch {
		case visitErr != nil:
			return visitErr
		case err != nil:
			return kverr.Newf(kverr.Corrupt, "the answer is no page of keys: %v", err)
		case next == "" || l.Limit > 0 && listed >= l.Limit:
			return nil
		}
		query.Set("cursor", next)
	}
}

// pageDecoder reads a page of keys token by token, into buffers that it reuses. Unmarshal would cost a generator
// several allocations for each key.
type pageDecoder struct {
	jsontext.Decoder
	key  storedKey
	text []byte
}

var pageDecoders = sync.Pool{New: func() any { return new(pageDecoder) }}

// visitPage calls visit for each key of a page, and returns the cursor of the next one. The bytes of a key are valid
// only during the call.
func visitPage(body []byte, visit func(storedKey) error) (next string, err error) {
	d := pageDecoders.Get().(*pageDecoder)
	defer pageDecoders.Put(d)
	d.Reset(bytes.NewBuffer(body), jsontext.AllowDuplicateNames(true))
	readKey := func() error {
		d.key = storedKey{key: d.key.key[:0], value: d.key.value[:0]}
		if err := d.readEach('{', d.readKeyField); err != nil {
			return err
		}
		return visit(d.key)
	}
	err = d.readEach('{', func() error {
		name, err := d.ReadValue()
		switch {
		case err != nil:
			return err
		case string(name) == `"keys"` && d.PeekKind() == '[':
			return d.readEach('[', readKey)
		case string(name) == `"next"`:
			d.text, err = d.readString(d.text)
			next = string(d.text)
			return err
		}
		return d.SkipValue()
	})
	return next, err
}

// readEach reads an object or an array, with a call of read for each member.
func (d *pageDecoder) readEach(open jsontext.Kind, read func() error) error {
	token, err := d.ReadToken()
	if err == nil && token.Kind() != open {
		return fmt.Errorf("%v in place of %v", token.Kind(), open)
	}
	for err == nil {
		if kind := d.PeekKind(); kind == '}' || kind == ']' {
			_, err = d.ReadToken()
			break
		}
		err = read()
	}
	return err
}

func (d *pageDecoder) readKeyField() error {
	name, err := d.ReadValue()
	if err != nil {
		return err
	}
	switch k := &d.key; string(name) {
	case `"key"`:
		k.key, err = d.readString(k.key)
	case `"value"`:
		k.value, err = d.readString(k.value)
	case `"key_base64"`:
		k.key, err = d.readBase64(k.key)
	case `"value_base64"`:
		k.value, err = d.readBase64(k.value)
	case `"version"`:
		k.version, err = d.readUint()
	case `"bytes"`:
		k.size, err = d.readUint()
	default:
		err = d.SkipValue()
	}
	return err
}

func (d *pageDecoder) readString(buffer []byte) ([]byte, error) {
	quoted, err := d.ReadValue()
	if err != nil {
		return nil, err
	}
	if quoted.Kind() == '"' && bytes.IndexByte(quoted, '\\') < 0 {
		return append(buffer[:0], quoted[1:len(quoted)-1]...), nil
	}
	return jsontext.AppendUnquote(buffer[:0], quoted)
}

func (d *pageDecoder) readBase64(buffer []byte) (_ []byte, err error) {
	if d.text, err = d.readString(d.text); err != nil {
		return nil, err
	}
	return base64.RawURLEncoding.AppendDecode(buffer[:0], d.text)
}

func (d *pageDecoder) readUint() (uint64, error) {
	digits, err := d.ReadValue()
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(string(digits), 10, 64)
}
