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
	"github.com/kringdb/kring/ring/client"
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
	Value       []byte // mutations: the body of the answer
}

// Mutation holds the options that Put, Delete, Incr and Touch share. The zero value sets none.
type Mutation struct {
	IfVersion *uint64 // apply the mutation only at this version; 0: only if the key is absent
	// IdempotencyKey identifies the mutation. Gateways apply it exactly once, even if it is sent repeatedly. Empty: no
	// key.
	IdempotencyKey string
	Expires        time.Time // Put, Incr and Touch: it replaces the TTL; zero: not set
	ReturnValue    bool      // Delete and Touch: set KeyResult.Value
}

// request returns the request of a mutation. ttl is 0 if it has none.
func (m *Mutation) request(method string, key []byte, ttl time.Duration) Request {
	query := url.Values{}
	if ttl != 0 {
		query.Set("ttl", ttl.String())
	}
	if !m.Expires.IsZero() {
		query.Set("expires", m.Expires.UTC().Format(time.RFC3339Nano))
	}
	if m.ReturnValue {
		query.Set("return_value", "true")
	}
	return Request{Method: method, Path: KeyPath(key), Query: query, Header: m.header()}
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
	r := o.request(http.MethodPut, key, o.TTL)
	r.Body = value
	if value == nil {
		r.Body = []byte{}
	}
	if o.ContentType != "" {
		r.Header.Set("Content-Type", o.ContentType)
	}
	return c.mutateKey(ctx, r)
}

// Delete removes key. m may be nil. An absent key is no error.
func (c *Client) Delete(ctx context.Context, key []byte, m *Mutation) (KeyResult, error) {
	if m == nil {
		m = &Mutation{}
	}
	return c.mutateKey(ctx, m.request(http.MethodDelete, key, 0))
}

// Incr adds delta to the number that key holds, and returns the sum. A new key expires after ttl, unless that is 0.
func (c *Client) Incr(ctx context.Context, key []byte, delta int64, ttl time.Duration, m Mutation) (int64, KeyResult, error) {
	r := m.request(http.MethodPost, key, ttl)
	r.Query.Set("incr", strconv.FormatInt(delta, 10))
	answer, err := c.mutateKey(ctx, r)
	if err != nil {
		return 0, KeyResult{}, err
	}
	number, err := strconv.ParseInt(string(answer.Value), 10, 64)
	if err != nil {
		return 0, answer, fmt.Errorf("the gateway answered %.100q and not a number: is it a Kring gateway?",
			answer.Value)
	}
	return number, answer, nil
}

// Touch makes key expire after ttl; 0: at m.Expires, or never.
func (c *Client) Touch(ctx context.Context, key []byte, ttl time.Duration, m Mutation) (KeyResult, error) {
	r := m.request(http.MethodPatch, key, ttl)
	if ttl == 0 && m.Expires.IsZero() {
		r.Query.Set("ttl", api.NoTTL)
	}
	return c.mutateKey(ctx, r)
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

// mutateKey sends a mutation and reads the whole answer.
func (c *Client) mutateKey(ctx context.Context, r Request) (KeyResult, error) {
	response, err := c.Do(ctx, r)
	if err != nil {
		return KeyResult{}, err
	}
	defer response.Body.Close()
	answer := keyResultOf(response)
	if answer.Value, err = io.ReadAll(io.LimitReader(response.Body, client.MaxValueBytes)); err != nil {
		return KeyResult{}, incompleteError(fmt.Sprintf("the key has changed, but the answer is incomplete: %v", err))
	}
	return answer, nil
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
