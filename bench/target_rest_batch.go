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
	versions := make([]uint64, len(keys))
	for {
		answer, err := t.sendBatch(ctx, atomicBatch, keys, nil, nil)
		if err != nil {
			return err
		}
		err = visitBatchLines(answer, len(keys), func(i int, read Read, err error) error {
			if err != nil {
				return err
			}
			versions[i] = read.Version
			return check(keys[i], read.Value)
		})
		if err != nil {
			return err
		}
		if err := t.putAll(ctx, keys, values, versions); kverr.CodeOf(err) != kverr.PreconditionFailed {
			return err
		}
	}
}

const atomicBatch = "atomic=true"

// putAll writes the keys. Unless versions is nil, they must have these versions.
func (t *REST) putAll(ctx context.Context, keys, values [][]byte, versions []uint64) error {
	answer, err := t.sendBatch(ctx, atomicBatch, keys, values, versions)
	if err == nil && (bytes.Count(answer, []byte(`"line"`)) != len(keys) || bytes.Contains(answer, []byte(`"code"`))) {
		return kverr.New(kverr.Corrupt, "a transaction succeeded, but its answer does not confirm every write")
	}
	return err
}

// batch implements batcher.
func (t *REST) batch(ctx context.Context, keys, values [][]byte, visit func(int, Read, error) error) error {
	answer, err := t.sendBatch(ctx, "", keys, values, nil)
	if err != nil {
		return err
	}
	return visitBatchLines(answer, len(keys), visit)
}

// sendBatch writes the keys, or reads them if values is nil. versions may be nil.
func (t *REST) sendBatch(ctx context.Context, query string, keys, values [][]byte, versions []uint64) ([]byte, error) {
	var body []byte
	for i, key := range keys {
		body = base64.RawURLEncoding.AppendEncode(append(body, `{"key_base64":"`...), key)
		if values == nil {
			body = append(body, `","op":"get"`...)
		} else {
			body = append(base64.RawURLEncoding.AppendEncode(append(body, `","value_base64":"`...), values[i]), '"')
		}
		if versions != nil {
			body = fmt.Appendf(body, `,"if_version":%d`, versions[i])
		}
		body = append(body, "}\n"...)
	}
	a, err := t.Send(ctx, Request{Method: http.MethodPost, Path: "/v1/batch", Query: query, Body: body})
	if values == nil && kverr.CodeOf(err) == kverr.OutcomeUnknown { // Send takes every POST for a write
		err = kverr.New(kverr.Unavailable, kverr.As(err).Message)
	}
	return a.Body, err
}

// visitBatchLines calls visit for each of the n lines in the answer to a batch, until it returns an error.
func visitBatchLines(answer []byte, n int, visit func(int, Read, error) error) error {
	decoder := json.NewDecoder(bytes.NewReader(answer))
	for i := range n {
		var line struct {
			Value, Code, Error string
			ValueBase64        string `json:"value_base64"`
			Version            uint64
		}
		if err := decoder.Decode(&line); err != nil {
			return kverr.Newf(kverr.Corrupt, "line %d of the answer to a batch cannot be read: %v", i+1, err)
		}
		value, err := textOrBase64(line.Value, line.ValueBase64)
		if err != nil {
			return kverr.Newf(kverr.Corrupt, "line %d of the answer to a batch: %v", i+1, err)
		}
		if line.Code != "" {
			err = kverr.New(codeByName[line.Code], line.Error)
		}
		if err := visit(i, Read{Value: value, Version: line.Version}, err); err != nil {
			return err
		}
	}
	return nil
}
