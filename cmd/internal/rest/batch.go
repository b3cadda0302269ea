package rest

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/internal/tree"
)

// SendBatch sends lines as one batch, and returns the answers to those that failed. Each line must be an operation
// with a line end. On an error, some lines may have been applied.
func (c *Client) SendBatch(ctx context.Context, lines []byte) ([]api.BatchAnswer, error) {
	ctx, done := withResetOnAbort(ctx)
	defer done()
	response, err := c.Do(ctx, Request{
		Method: http.MethodPost, Path: api.BatchPath, Query: url.Values{"quiet": {"true"}}, Body: lines,
		Header: http.Header{"Content-Type": {"application/x-ndjson"}},
	})
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var failures []api.BatchAnswer
	decoder := json.NewDecoder(response.Body)
	for {
		var line struct {
			api.BatchAnswer
			api.BatchTotal
		}
		if err := decoder.Decode(&line); err != nil {
			return failures, fmt.Errorf("the connection to the gateway broke before the batch was answered: %w", err)
		}
		if line.Line > 0 {
			failures = append(failures, line.BatchAnswer)
			continue
		}
		sent := bytes.Count(lines, []byte("\n"))
		if line.Lines != uint64(sent) || line.Failed != uint64(len(failures)) {
			return failures,
				fmt.Errorf("the gateway has counted %d of %d lines, and %d of its %d failures have arrived: "+
					"check any proxy before the gateway", line.Lines, sent, len(failures), line.Failed)
		}
		return failures, nil
	}
}

// Atomic runs all lines as one transaction, and returns the answer to each. With an idempotency key, it is safe to repeat.
func (c *Client) Atomic(ctx context.Context, lines []byte, idempotency string) ([]api.BatchAnswer, error) {
	header := http.Header{"Content-Type": {"application/x-ndjson"}}
	if idempotency != "" {
		header.Set(idempotencyKeyHeader, idempotency)
	}
	response, err := c.Do(ctx, Request{
		Method: http.MethodPost, Path: api.BatchPath, Query: url.Values{"atomic": {"true"}}, Body: lines, Header: header,
	})
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var answers []api.BatchAnswer
	for decoder := json.NewDecoder(response.Body); ; {
		var a api.BatchAnswer
		switch err := decoder.Decode(&a); {
		case errors.Is(err, io.EOF):
			return answers, nil
		case err != nil:
			return answers, fmt.Errorf("the answer of the gateway cannot be read: %w", err)
		}
		answers = append(answers, a)
	}
}

// maxCollectionRestarts bounds how often an export begins one collection again. Each attempt delivers lines, so no
// timeout would end them.
const maxCollectionRestarts = 10

var errExportCut = errors.New("the answer has ended early: check any proxy before the gateway")

// Export calls onLine with each line of a listing with values: all keys that begin with prefix, in order. When the
// stream breaks, it continues after the last key, at another gateway if the first is unreachable. It fails if an
// attempt ends with an error that is not temporary, or if shouldRetry does not allow another one.
func (c *Client) Export(ctx context.Context, prefix []byte, onLine func(line []byte) error, shouldRetry func() bool) error {
	query := url.Values{"values": {"true"}, "summary": {"true"}, "prefix_base64": {Base64(prefix)}}
	if len(prefix) == 0 {
		query.Del("prefix_base64")
	}
	var reason error // It says why the export has not advanced since its last line.
	for restarts := 0; ; {
		last, sure, err := c.exportOnce(ctx, query, onLine)
		if err == nil && sure {
			return nil
		}
		if err == nil && last == nil {
			err = errExportCut
		}
		if last != nil {
			reason = nil
		}
		if ctx.Err() != nil {
			return interruptedAfter(ctx, reason)
		}
		reason = err
		if refused, ok := errors.AsType[*callbackError](err); ok {
			return refused.error
		}
		if last != nil {
			next, kerr := keyAfter(last)
			if kerr != nil {
				return kerr
			}
			restarts++
			if Base64(next) != query.Get("start_base64") {
				restarts = 0
			}
			if restarts == maxCollectionRestarts {
				return fmt.Errorf("cannot get past the collection %.100q: %w", next, cmp.Or(err, errExportCut))
			}
			query.Set("start_base64", Base64(next))
		}
		if err == nil {
			continue
		}
		p, answered := errors.AsType[*Problem](err)
		// A restore may take hours, or wait for an operator.
		if answered && (!p.Retryable || p.Detail == restoring.ErrClosed.Message) || !shouldRetry() {
			return interruptedAfter(ctx, err)
		}
	}
}

// interruptedAfter combines the cause of the end of ctx with the error of the last attempt. One of them may be nil.
func interruptedAfter(ctx context.Context, last error) error {
	cause := context.Cause(ctx)
	if cause == nil || last == nil {
		return cmp.Or(cause, last)
	}
	return fmt.Errorf("%w; the last attempt: %w", cause, last)
}

// callbackError is an error of the caller's function.
type callbackError struct{ error }

// exportOnce returns the last line that it has taken. It is sure that the stream is complete only if the gateway says
// so, because a proxy may end a cut answer like a complete one. Otherwise, Export asks for the rest.
func (c *Client) exportOnce(ctx context.Context, query url.Values, onLine func([]byte) error) (last []byte, sure bool, err error) {
	response, err := c.Do(ctx, Request{
		Method: http.MethodGet, Path: api.KeysPath, Query: query, Header: http.Header{"Accept": {"application/x-ndjson"}},
	})
	if err != nil {
		return nil, false, err
	}
	defer response.Body.Close()
	lines := bufio.NewReaderSize(response.Body, 256<<10)
	for {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return last, false, nil
		}
		if err != nil { // also in the middle of a line
			return last, false, err
		}
		if len(line) == 1 { // The gateway is receiving data.
			continue
		}
		var end struct {
			Complete  bool   `json:"complete"`
			Error     string `json:"error"`
			Code      string `json:"code"`
			Retryable bool   `json:"retryable"`
		}
		if !isKeyLine(line) && json.Unmarshal(line, &end) == nil && end.Error != "" {
			return last, false, &Problem{
				Detail: end.Error, Code: end.Code, Retryable: end.Retryable, Status: http.StatusServiceUnavailable,
			}
		}
		if end.Complete {
			return last, true, nil
		}
		if err := onLine(line); err != nil {
			return last, false, &callbackError{err}
		}
		last = append(last[:0], line...)
	}
}

// isKeyLine reports whether a line of a stream holds a key. All others begin with another field.
func isKeyLine(line []byte) bool { return len(line) > 5 && slices.Equal(line[:5], []byte(`{"key`)) }

// keyAfter returns the key at which a listing continues after a line. A collection whose last part is missing begins again.
func keyAfter(line []byte) (key []byte, err error) {
	var k api.Key
	if err := json.Unmarshal(line, &k); err != nil {
		return nil, fmt.Errorf("the gateway sent a line that is no key: %w", err)
	}
	key = []byte(k.Key)
	if k.KeyBase64 != "" {
		key, err = FromBase64(k.KeyBase64)
	}
	if k.ContentType != tree.PartType {
		key = append(key, 0)
	}
	return key, err
}

// IsNonFinalPart reports whether a line of an export is a part of a collection, and not its last one.
func IsNonFinalPart(line []byte) bool {
	return bytes.Contains(line, []byte(`"content_type":"`+tree.PartType+`"`))
}
