package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
)

// KeyResult is the result of a call for one key.
type KeyResult struct {
	Version     string // version of the key, or of the deletion if Delete logged one
	Created     bool   // Put: the key was absent before
	ContentType string
	Epoch, Node string // epoch and node that served the request
	TTL         string // Get: whole seconds until the key expires; empty: never
	Replayed    bool   // mutations: this is the answer to an earlier request with the same idempotency key
	Size        int64  // Get: bytes of the value
	Body        io.ReadCloser
}

// Mutation holds the options that Put, Delete, Incr and Touch share. The zero value sets none.
type Mutation struct {
	IfVersion *uint64 // apply the mutation only at this version; 0: only if the key is absent
	// IdempotencyKey identifies the mutation. Gateways apply it exactly once, even if it is sent repeatedly. Empty: no
	// key.
	IdempotencyKey string
}

func (m *Mutation) header() http.Header {
	h := make(http.Header)
	switch {
	case m.IfVersion == nil:
	case *m.IfVersion == 0:
		h.Set("If-None-Match", "*")
	default:
		h.Set("If-Match", fmt.Sprintf(`"%d"`, *m.IfVersion))
	}
	if m.IdempotencyKey != "" {
		h.Set(idempotencyKeyHeader, m.IdempotencyKey)
	}
	return h
}

const idempotencyKeyHeader = "Idempotency-Key"

// PutOptions are the options of Put. The zero value sets none.
type PutOptions struct {
	Mutation
	ContentType string        // empty: none
	TTL         time.Duration // 0: the key never expires
}

// Put stores value under key.
func (c *Client) Put(ctx context.Context, key, value []byte, o PutOptions) (KeyResult, error) {
	r := Request{Method: http.MethodPut, Path: KeyPath(key), Header: o.header(), Body: value}
	if value == nil {
		r.Body = []byte{}
	}
	if o.ContentType != "" {
		r.Header.Set("Content-Type", o.ContentType)
	}
	if o.TTL != 0 {
		r.Query = url.Values{"ttl": {o.TTL.String()}}
	}
	answer, _, err := c.doAndReadBody(ctx, r)
	return answer, err
}

// Delete removes key. m may be nil. An absent key is no error.
func (c *Client) Delete(ctx context.Context, key []byte, m *Mutation) (KeyResult, error) {
	if m == nil {
		m = &Mutation{}
	}
	answer, _, err := c.doAndReadBody(ctx, Request{Method: http.MethodDelete, Path: KeyPath(key), Header: m.header()})
	return answer, err
}

// Incr adds delta to the number that key holds, and returns the sum. A new key expires after ttl, unless that is 0.
func (c *Client) Incr(ctx context.Context, key []byte, delta int64, ttl time.Duration, m Mutation) (int64, KeyResult, error) {
	query := url.Values{"incr": {strconv.FormatInt(delta, 10)}}
	if ttl != 0 {
		query.Set("ttl", ttl.String())
	}
	answer, body, err := c.doAndReadBody(ctx, Request{Method: http.MethodPost, Path: KeyPath(key), Query: query, Header: m.header()})
	if err != nil {
		return 0, KeyResult{}, err
	}
	number, err := strconv.ParseInt(string(body), 10, 64)
	if err != nil {
		return 0, answer, fmt.Errorf("the gateway answered %q and not a number: is it a Kring gateway?", body)
	}
	return number, answer, nil
}

// Touch makes key expire after ttl; 0: never.
func (c *Client) Touch(ctx context.Context, key []byte, ttl time.Duration, m Mutation) (KeyResult, error) {
	query := url.Values{"ttl": {api.NoTTL}}
	if ttl != 0 {
		query.Set("ttl", ttl.String())
	}
	answer, _, err := c.doAndReadBody(ctx, Request{Method: http.MethodPatch, Path: KeyPath(key), Query: query, Header: m.header()})
	return answer, err
}

// DeletePrefix deletes the keys that begin with prefix, and returns their number. It calls progress with each number that
// the gateway reports before the end.
func (c *Client) DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64)) (uint64, error) {
	response, err := c.Do(ctx, Request{
		Method: http.MethodDelete, Path: api.KeysPath, Query: url.Values{"prefix_base64": {Base64(prefix)}},
		Header: http.Header{"Accept": {"application/x-ndjson"}},
	})
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	var line api.Deleted
	for lines := json.NewDecoder(response.Body); ; progress(line.Deleted) {
		switch err := lines.Decode(&line); {
		case err != nil:
			return line.Deleted, incompleteError(fmt.Sprintf("the answer ended after %d keys, and a repeat deletes the rest: %v", line.Deleted, err))
		case line.Error != "":
			return line.Deleted, incompleteError(line.Error)
		case line.Complete:
			return line.Deleted, nil
		}
	}
}

// incompleteError is the error of a change that has happened in part.
type incompleteError string

func (e incompleteError) Error() string { return string(e) }
func (e incompleteError) Unwrap() error { return ErrOutcomeUnknown }

// Get returns the value of key as KeyResult.Body, which the caller must close.
func (c *Client) Get(ctx context.Context, key []byte) (KeyResult, error) {
	response, err := c.Do(ctx, Request{Method: http.MethodGet, Path: KeyPath(key)}) //nolint:bodyclose // the caller closes it
	if err != nil {
		return KeyResult{}, err
	}
	a := keyResultOf(response)
	a.Body = response.Body
	return a, nil
}

// doAndReadBody sends a request and reads the whole answer, up to maxProblemBytes.
func (c *Client) doAndReadBody(ctx context.Context, r Request) (KeyResult, []byte, error) {
	response, err := c.Do(ctx, r)
	if err != nil {
		return KeyResult{}, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxProblemBytes))
	if err != nil {
		return KeyResult{}, nil, fmt.Errorf("answer of %s: %w", response.Request.URL, err)
	}
	return keyResultOf(response), body, nil
}

func keyResultOf(response *http.Response) KeyResult {
	return KeyResult{
		Version:     Version(response.Header.Get("ETag")),
		Created:     response.StatusCode == http.StatusCreated,
		ContentType: response.Header.Get("Content-Type"),
		Epoch:       response.Header.Get("Kring-Epoch"),
		Node:        response.Header.Get("Kring-Node"),
		TTL:         response.Header.Get("Kring-TTL"),
		Replayed:    response.Header.Get("Idempotency-Replayed") == "true",
		Size:        response.ContentLength,
	}
}

// Version returns the version from an ETag.
func Version(etag string) string { return strings.Trim(strings.TrimPrefix(etag, "W/"), `"`) }
