package bench

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/kringdb/kring/proto/kverr"
)

// PutAll implements Transactor.
func (t *REST) PutAll(ctx context.Context, keys, values [][]byte) error {
	return t.putAll(ctx, keys, values, nil)
}

// Transfer implements Transactor. It retries conflicts for the target's timeout.
func (t *REST) Transfer(ctx context.Context, keys, values [][]byte, check func(key, value []byte) error) error {
	ctx, cancel := context.WithTimeout(ctx, t.Config().Timeout)
	defer cancel()
	for {
		versions, err := t.getAll(ctx, keys, check)
		if err != nil {
			return err
		}
		if err := t.putAll(ctx, keys, values, versions); kverr.CodeOf(err) != kverr.PreconditionFailed {
			return err
		}
	}
}

// putAll writes the keys. Unless versions is nil, they must have these versions.
func (t *REST) putAll(ctx context.Context, keys, values [][]byte, versions []uint64) error {
	var body []byte
	for i, key := range keys {
		body = base64.RawURLEncoding.AppendEncode(append(body, `{"key_base64":"`...), key)
		body = append(base64.RawURLEncoding.AppendEncode(append(body, `","value_base64":"`...), values[i]), '"')
		if versions != nil {
			body = fmt.Appendf(body, `,"if_version":%d`, versions[i])
		}
		body = append(body, "}\n"...)
	}
	_, err := t.sendAtomicBatch(ctx, body)
	return err
}

// getAll reads the keys at one moment, checks their values, and returns their versions.
func (t *REST) getAll(ctx context.Context, keys [][]byte, check func(key, value []byte) error) ([]uint64, error) {
	var body []byte
	for _, key := range keys {
		body = append(base64.RawURLEncoding.AppendEncode(append(body, `{"op":"get","key_base64":"`...), key), "\"}\n"...)
	}
	answer, err := t.sendAtomicBatch(ctx, body)
	if kverr.CodeOf(err) == kverr.OutcomeUnknown { // Send takes every POST for a write
		err = kverr.New(kverr.Unavailable, kverr.As(err).Message)
	}
	if err != nil {
		return nil, err
	}
	versions, decoder := make([]uint64, len(keys)), json.NewDecoder(bytes.NewReader(answer))
	for i, key := range keys {
		var line struct {
			Value, Code, Error string
			ValueBase64        string `json:"value_base64"`
			Version            uint64
		}
		if err := decoder.Decode(&line); err != nil {
			return nil, kverr.Newf(kverr.Internal, "the answer to a transaction cannot be read: %v", err)
		}
		if line.Code != "" {
			return nil, kverr.New(codeByName[line.Code], line.Error)
		}
		value, err := textOrBase64(line.Value, line.ValueBase64)
		if err == nil {
			err = check(key, value)
		}
		if err != nil {
			return nil, kverr.As(err)
		}
		versions[i] = line.Version
	}
	return versions, nil
}

func (t *REST) sendAtomicBatch(ctx context.Context, body []byte) ([]byte, error) {
	a, err := t.Send(ctx, Request{Method: http.MethodPost, Path: "/v1/batch", Query: "atomic=true", Body: body})
	return a.Body, err
}
