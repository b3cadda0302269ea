// Package collections shows the trees of Redis's port to REST as the keys that users know.
//
// A tree that fits into one value appears in the flat form of a small collection. The keys of pages and anchors appear in
// no listing, count or watch. Exports and restores move a tree as parts.
package collections

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// Store has the calls of a client that differ for trees. Its caller has checked the right to the user's key.
type Store struct{ core *core.Core }

// New returns the Store of a gateway.
func New(c *core.Core) Store { return Store{c} }

// Get is client.Get. It fails with kverr.ValueTooLarge for a tree that has no flat form.
func (s Store) Get(ctx context.Context, key []byte, options ...client.Option) (client.Value, error) {
	v, err := s.core.Client.Get(ctx, key, options...)
	if err != nil || !tree.IsHead(v.Attributes.ContentType) {
		return v, err
	}
	return s.flatten(ctx, key, v)
}

// Head is client.Head. A tree without a flat form keeps its own content type.
func (s Store) Head(ctx context.Context, key []byte, options ...client.Option) (client.Value, error) {
	v, err := s.core.Client.Head(ctx, key, options...)
	if err != nil || !tree.IsHead(v.Attributes.ContentType) {
		return v, err
	}
	v, err = s.Get(ctx, key, options...)
	v.Value = nil
	if lacksFlatForm(err) {
		return v, nil
	}
	return v, err
}

// Atomic is client.Atomic.
func (s Store) Atomic(ctx context.Context, ops []client.Op, options ...client.Option) ([]client.OpResult, error) {
	for i := range ops {
		if ops[i].Kind == client.OpPut && isReservedContentType(client.AskedBy(ops[i].Options...).Attributes.ContentType) {
			return nil, errReservedContentType
		}
	}
	for range maxAttempts {
		results, err := s.core.Client.Atomic(ctx, ops, options...)
		if err != nil || ops[0].Kind != client.OpGet {
			return results, err
		}
		if same, err := s.flattenAll(ctx, ops, results); same || err != nil {
			return results, err
		}
	}
	return nil, errKeepsChanging
}

// flattenAll reports whether the trees among the results were still the same.
func (s Store) flattenAll(ctx context.Context, ops []client.Op, results []client.OpResult) (same bool, err error) {
	bytes := 0
	for i := range results {
		r := &results[i]
		if r.Err == nil && tree.IsHead(r.Attributes.ContentType) {
			flat, err := s.flatten(ctx, ops[i].Key, r.Value)
			if err != nil && kverr.CodeOf(err) != kverr.NotFound || flat.Version != r.Version {
				return false, ignoreCode(kverr.NotFound, err)
			}
			r.Value = flat
		}
		bytes += len(r.Value.Value)
		if bytes > client.MaxAtomicBytes {
			return false, kverr.Newf(kverr.ValueTooLarge, "the values together are too large for one transaction: at most %d bytes", client.MaxAtomicBytes)
		}
	}
	return true, nil
}

func ignoreCode(code kverr.Code, err error) error {
	if kverr.CodeOf(err) == code {
		return nil
	}
	return err
}

// maxAttempts bounds the passes over a tree that keeps changing.
const maxAttempts = 200

var (
	errKeepsChanging       = kverr.New(kverr.Unavailable, "a Redis collection has changed during every try to read it: try again")
	errReservedContentType = kverr.New(kverr.BadRequest, "this content type belongs to a large Redis collection: change the key through Redis's port, "+
		"or copy it with kring export and kring import")
)

func isReservedContentType(contentType string) bool {
	return tree.IsHead(contentType) || tree.IsPart(contentType)
}

// lacksFlatForm reports whether err says that a tree exists, and has no flat form.
func lacksFlatForm(err error) bool {
	return kverr.CodeOf(err) == kverr.ValueTooLarge || kverr.CodeOf(err) == kverr.BadRequest
}

func typeOf(v *client.Value) string {
	return strings.TrimPrefix(v.Attributes.ContentType, tree.ContentTypePrefix)
}

// errReplaced says that a key no longer has the tree that was being read.
var errReplaced = errors.New("the key has another value")

// copyTree passes all pages of the tree at key to c. v is the key's value, and becomes the one whose pages c has got.
func (s Store) copyTree(ctx context.Context, key []byte, v *client.Value, c *tree.Copier) (tree.Head, error) {
	c.Read = func(pages []tree.Page) ([]string, error) { return s.ReadPages(ctx, pages) }
	var name tree.Name
	for try, frozen := 0, 0; try < maxAttempts && frozen <= maxFreezes; try++ {
		head, ok := tree.ParseHead(string(v.Value))
		if try > 0 && (head.Name != name || !tree.IsHead(v.Attributes.ContentType)) {
			return head, errReplaced
		}
		name = head.Name
		complete, err := false, tree.ErrInvalid
		if ok {
			complete, err = c.CopyPass(string(key), head)
		}
		if err = s.explainMismatch(key, err); complete || err != nil && !pauseIfStandbyApplying(ctx, err) {
			return head, err
		}
		before := v.Version
		if !s.core.Client.Fence().Standby() && try+1 >= passesBeforeFreeze {
			*v, c.Read, err = s.freezePages(ctx, key, name)
			frozen++
		} else {
			*v, err = s.core.Client.Get(ctx, key)
		}
		if err != nil {
			return head, err
		}
		if unchanged := v.Version == before; unchanged && (frozen == 0 || frozen >= maxFreezes) {
			if err := s.explainMismatch(key, tree.ErrChanged); !pauseIfStandbyApplying(ctx, err) {
				return head, err
			}
		}
	}
	return tree.Head{}, errKeepsChanging
}

// errStandbyApplying says that a standby has applied only a part of a change.
var errStandbyApplying = kverr.Retry(kverr.Unavailable, time.Second, "this standby is applying a change of the Redis collection: try again")

// pauseIfStandbyApplying reports whether err is errStandbyApplying, and then waits a moment for the next try.
func pauseIfStandbyApplying(ctx context.Context, err error) bool {
	return errors.Is(err, errStandbyApplying) && backoff.Sleep(ctx, 10*time.Millisecond)
}

func (s Store) explainMismatch(key []byte, err error) error {
	switch {
	case tree.IsMismatch(err) && s.core.Client.Fence().Standby():
		return errStandbyApplying
	case tree.IsMismatch(err):
		return kverr.New(kverr.BadRequest, fmt.Sprintf("the Redis collection %.100q cannot be read (%v): restore it from a backup, or delete it", key, err))
	}
	return err
}

// ReadPages is tree.Host.Read.
func (s Store) ReadPages(ctx context.Context, pages []tree.Page) ([]string, error) {
	ops := make([]client.Op, len(pages))
	for i, page := range pages {
		ops[i] = client.Op{Kind: client.OpGet, Key: []byte(page.Key)}
	}
	results, err := s.core.Client.ReadPages(ctx, ops)
	values := make([]string, len(results))
	for i := range results {
		values[i], err = string(results[i].Value.Value), errors.Join(err, ignoreCode(kverr.NotFound, results[i].Err))
	}
	return values, err
}
