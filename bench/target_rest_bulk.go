package bench

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/kringdb/kring/proto/kverr"
)

// listPage implements bulkTarget.
func (t *REST) listPage(ctx context.Context, start, end []byte, values bool) (keys []storedKey, more bool, err error) {
	encode := base64.RawURLEncoding.EncodeToString
	query := url.Values{
		"start_base64": {encode(start)}, "end_base64": {encode(end)}, "limit": {strconv.Itoa(maxPageKeys)}, "values": {strconv.FormatBool(values)},
	}
	a, err := t.Send(ctx, Request{Method: http.MethodGet, Path: "/v1/kv", Query: query.Encode()})
	if err != nil {
		return nil, false, err
	}
	if keys, more, err = decodePage(a.Body, values); err != nil {
		return nil, false, kverr.Newf(kverr.BadRequest, "the answer is no page of keys: %v", err)
	}
	return keys, more, nil
}

func decodePage(body []byte, values bool) (keys []storedKey, more bool, err error) {
	next, err := visitPage(body, func(k storedKey) error {
		k.key, k.value = bytes.Clone(k.key), append([]byte{}, k.value...)
		if !values {
			k.value = nil
		}
		keys = append(keys, k)
		return nil
	})
	return keys, next != "", err
}

// textOrBase64 returns the bytes of a field that a gateway sends as text if it is UTF-8. The result is never nil.
func textOrBase64(text, encoded string) ([]byte, error) {
	if encoded == "" {
		return append([]byte{}, text...), nil
	}
	b, err := base64.RawURLEncoding.DecodeString(encoded)
	if err != nil {
		return nil, fmt.Errorf("decode: %w", err)
	}
	return b, nil
}

// applyBatch implements bulkTarget.
func (t *REST) applyBatch(ctx context.Context, changes []keyMutation) ([]error, error) {
	var body []byte
	for _, c := range changes {
		body = base64.RawURLEncoding.AppendEncode(fmt.Appendf(body, `{"if_version":%d,"key_base64":"`, c.expectedVersion), c.key)
		if c.isDelete {
			body = append(body, `","op":"delete`...)
		} else {
			body = base64.RawURLEncoding.AppendEncode(append(body, `","value_base64":"`...), c.value)
		}
		body = append(body, "\"}\n"...)
	}
	a, err := t.Send(ctx, Request{Method: http.MethodPost, Path: "/v1/batch", Query: "quiet=true", Body: body})
	if err != nil {
		return nil, err
	}
	return decodeBatch(a.Body, len(changes))
}

// decodeBatch reads the answer to a quiet batch of n lines: the failed lines, and then the totals.
func decodeBatch(body []byte, n int) ([]error, error) {
	failures := make([]error, n)
	for text := range bytes.Lines(body) {
		var answer struct {
			Line, Lines int
			Error, Code string
		}
		if err := json.Unmarshal(text, &answer); err != nil {
			return nil, kverr.Newf(kverr.OutcomeUnknown, "the answer to a batch is no JSON: %v", err)
		}
		if answer.Lines == n {
			return failures, nil
		}
		if answer.Line < 1 || answer.Line > n {
			break
		}
		failures[answer.Line-1] = kverr.New(codeByName[answer.Code], answer.Error)
	}
	return nil, kverr.New(kverr.OutcomeUnknown, "the answer to a batch is incomplete")
}

// deleteIfVersion implements versionDeleter.
func (t *REST) deleteIfVersion(ctx context.Context, key []byte, version uint64) error {
	_, err := t.Send(ctx, Request{Method: http.MethodDelete, Key: key, Header: [][2]string{{"If-Match", fmt.Sprintf(`"%d"`, version)}}})
	return err
}
