package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/proto/kverr"
)

// Store is the key-value store under test. Its methods send each request once and are safe for concurrent use. Every
// call ends within the store's own timeout. Errors are *kverr.Error: NotFound, PreconditionFailed with the current
// version, or another code whose outcome kverr.OutcomeOf decides.
type Store interface {
	Get(ctx context.Context, key string) (Answer, error)
	Put(ctx context.Context, key string, value []byte, o PutOptions) (Answer, error)
	Delete(ctx context.Context, key string) (Answer, error)
	// Increment adds delta to the number at key. An absent key counts as 0.
	Increment(ctx context.Context, key string, delta int64) (Answer, error)
}

// PutOptions are the options of a Put. The zero value sets none.
type PutOptions struct {
	IfVersion      *uint64       // write only over this version; 0: only if the key is absent
	TTL            time.Duration // whole milliseconds; 0: never expires
	Expires        time.Time     // replaces TTL; zero: not set
	IdempotencyKey string        // a retry with the same key and body gets the first answer again; empty: none
}

// Answer is the store's answer to a request.
type Answer struct {
	Value       []byte // Get
	Version     uint64 // version of the key, 0 if the store does not report it; unspecified for Delete
	Number      int64  // Increment
	OtherNumber int64  // IncrementBoth
	Served
}

// Served names the node that answered for a key and the epoch in which it did. The fields are empty if the
// store does not report them.
type Served struct{ Epoch, Node string }

// REST is a Store that sends its requests to gateways.
type REST struct{ target *bench.REST }

// NewREST returns a REST that uses target. The caller still owns target.
func NewREST(target *bench.REST) *REST { return &REST{target: target} }

// Get implements Store.
func (r *REST) Get(ctx context.Context, key string) (Answer, error) {
	return r.send(ctx, bench.Request{Method: http.MethodGet, Key: []byte(key)})
}

// Put implements Store.
func (r *REST) Put(ctx context.Context, key string, value []byte, o PutOptions) (Answer, error) {
	q := bench.Request{Method: http.MethodPut, Key: []byte(key), Body: value}
	switch {
	case o.IfVersion == nil:
	case *o.IfVersion == 0:
		q.Header = append(q.Header, [2]string{"If-None-Match", "*"})
	default:
		q.Header = append(q.Header, [2]string{"If-Match", `"` + strconv.FormatUint(*o.IfVersion, 10) + `"`})
	}
	if o.TTL > 0 {
		q.Query = url.Values{"ttl": {o.TTL.String()}}.Encode()
	}
	if !o.Expires.IsZero() {
		q.Query = expiresQuery(o.Expires)
	}
	q.Header = append(q.Header, onceHeader(o.IdempotencyKey)...)
	return r.send(ctx, q)
}

// Delete implements Store.
func (r *REST) Delete(ctx context.Context, key string) (Answer, error) {
	return r.send(ctx, bench.Request{Method: http.MethodDelete, Key: []byte(key)})
}

// Increment implements Store.
func (r *REST) Increment(ctx context.Context, key string, delta int64) (Answer, error) {
	a, err := r.send(ctx, bench.Request{Method: http.MethodPost, Key: []byte(key), Query: "incr=" + strconv.FormatInt(delta, 10)})
	if err != nil {
		return a, err
	}
	a.Number, err = strconv.ParseInt(strings.TrimSpace(string(a.Value)), 10, 64)
	if err != nil {
		// The increment was applied, but its result is unreadable. OutcomeUnknown is correct, although weaker than
		// necessary.
		return a, kverr.Newf(kverr.OutcomeUnknown, "the answer to an increment is no number: %.40q", a.Value)
	}
	return a, nil
}

// listPageLimit is how many keys List requests. It is small, so that a listing has many pages.
const listPageLimit = "20"

// List implements Lister.
func (r *REST) List(ctx context.Context, prefix, cursor string) (keys []string, next string, err error) {
	return r.listWithFolders(ctx, prefix, "", cursor)
}

func (r *REST) listWithFolders(ctx context.Context, prefix, separator, cursor string) (keys []string, next string, _ error) {
	query := url.Values{"prefix": {prefix}, "limit": {listPageLimit}, "cursor": {cursor}}
	if separator != "" {
		query.Set("separator", separator)
	}
	a, err := r.target.Send(ctx, bench.Request{Method: http.MethodGet, Path: "/v1/kv", Query: query.Encode()})
	if err != nil {
		return nil, "", err
	}
	var page struct {
		Keys []struct {
			Key string `json:"key"`
		} `json:"keys"`
		Prefixes []string `json:"prefixes"`
		Next     string   `json:"next"`
	}
	if err := json.Unmarshal(a.Body, &page); err != nil {
		return nil, "", kverr.Newf(kverr.Internal, "the answer is no page of keys: %v", err)
	}
	for _, k := range page.Keys {
		keys = append(keys, k.Key)
	}
	if len(page.Prefixes) > 0 {
		keys = append(keys, page.Prefixes...)
		slices.Sort(keys)
	}
	return keys, page.Next, nil
}

// GetAll implements Transactor.
func (r *REST) GetAll(ctx context.Context, keys []string) ([]Answer, error) {
	var body bytes.Buffer
	for _, key := range keys {
		appendLine(&body, map[string]any{"op": "get", "key": key})
	}
	lines, err := r.transact(ctx, body.Bytes())
	if err != nil {
		return nil, err
	}
	if len(lines) != len(keys) {
		return nil, kverr.Newf(kverr.Internal, "the answer to a read of %d keys has %d lines", len(keys), len(lines))
	}
	answers := make([]Answer, len(lines))
	for i, line := range lines {
		answers[i] = Answer{Value: []byte(line.Value), Version: line.Version}
	}
	return answers, nil
}

// PutAll implements Transactor.
func (r *REST) PutAll(ctx context.Context, writes []Write) error {
	return r.PutAllOnce(ctx, writes, "")
}

// PutAllOnce implements OnceTransactor. An empty idempotency key is none.
func (r *REST) PutAllOnce(ctx context.Context, writes []Write, idempotencyKey string) error {
	var body bytes.Buffer
	for _, w := range writes {
		if w.CheckOnly {
			appendLine(&body, map[string]any{"op": "check", "key": w.Key, "if_version": w.IfVersion})
		} else {
			appendLine(&body, map[string]any{"key": w.Key, "value": w.Value, "if_version": w.IfVersion})
		}
	}
	_, err := r.transact(ctx, body.Bytes(), onceHeader(idempotencyKey)...)
	return err
}

func appendLine(b *bytes.Buffer, line map[string]any) {
	if err := json.NewEncoder(b).Encode(line); err != nil { // texts and numbers always encode
		panic(err)
	}
}

// transactionLine is one line of the answer to a transaction.
type transactionLine struct {
	Value   string `json:"value"`
	Version uint64 `json:"version"`
	Number  int64  `json:"number"`
}

func (r *REST) transact(ctx context.Context, body []byte, header ...[2]string) ([]transactionLine, error) {
	a, err := r.target.Send(ctx, bench.Request{Method: http.MethodPost, Path: "/v1/batch", Query: "atomic=true", Header: header, Body: body})
	if err != nil {
		return nil, err
	}
	var lines []transactionLine
	for decoder := json.NewDecoder(bytes.NewReader(a.Body)); decoder.More(); {
		var line transactionLine
		if err := decoder.Decode(&line); err != nil {
			return nil, kverr.Newf(kverr.OutcomeUnknown, "the answer to a transaction cannot be read: %v", err)
		}
		lines = append(lines, line)
	}
	return lines, nil
}

func (r *REST) send(ctx context.Context, q bench.Request) (Answer, error) {
	a, err := r.target.Send(ctx, q)
	return Answer{Value: a.Body, Version: a.Version, Served: Served{Epoch: a.Epoch, Node: a.Node}}, err
}
