package collections

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kringdb/kring/internal/tree"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// stagingLease is how long the pages of an incomplete tree wait for the next part.
const stagingLease = time.Hour

// stagingState is the progress of the parts for one key.
type stagingState struct {
	Transfer uint64 `json:"transfer"`
	Next     uint64 `json:"next"` // index of the next part
	Name     []byte `json:"name"`
	Complete bool   `json:"complete"`
}

var (
	errInvalidPart = kverr.New(kverr.BadRequest, "the value is no part of a Redis collection: copy the lines of kring export unchanged")
	// errPartOutOfOrder is temporary, because a batch continues after a line that has failed.
	errPartOutOfOrder = kverr.New(kverr.Unavailable, "this part of a Redis collection lacks the parts before it, or they are more than an hour old: "+
		"send all of them again in their order, or run kring import again")
)

// Put is client.Put. It also takes the parts of a tree, in their order. A part may be repeated. Only the last one changes the key,
// so only its options count.
func (s Store) Put(ctx context.Context, key, value []byte, options ...client.Option) (client.Result, error) {
	if len(options) == 0 {
		return s.core.Client.Put(ctx, key, value)
	}
	asked := client.AskedBy(options...)
	switch contentType := asked.Attributes.ContentType; {
	case tree.IsHead(contentType):
		return client.Result{}, errReservedContentType
	case !tree.IsPart(contentType):
		return s.core.Client.Put(ctx, key, value, options...)
	}
	part, ok := tree.ParsePart(string(value))
	head, isLast := tree.ParseHead(part.Head)
	if !ok || isLast != (asked.Attributes.ContentType == tree.LastPartType) ||
		isLast && !slices.Contains([]string{"hash", "set", "zset", "list", "stream"}, part.Type) {
		return client.Result{}, errInvalidPart
	}
	final := client.Op{Kind: client.OpPut, Key: key, Options: headOptions(&asked, part.Type)}
	var once []client.Option
	if isLast && asked.IdempotencyKey != "" {
		hash := sha256.Sum256(value) // The head that is stored has a new name each time.
		once = append(once, client.IdempotencyKey(asked.IdempotencyKey, hash[:]))
	}
	if isLast && !head.HasPages() {
		head.Name = ""
		return s.core.Client.Put(ctx, key, head.Encode(), append(final.Options, once...)...)
	}
	for range maxAttempts {
		if result, err := s.stagePart(ctx, &part, head, final, once); !errors.Is(err, errStagingChanged) {
			return result, err
		}
	}
	return client.Result{}, errKeepsChanging
}

func headOptions(asked *client.Asked, kind string) []client.Option {
	attributes := asked.Attributes
	attributes.ContentType = tree.ContentTypePrefix + kind
	options := []client.Option{client.WithAttributes(attributes), client.If(asked.Condition)}
	if asked.TTL > 0 {
		options = append(options, client.TTL(asked.TTL))
	}
	if asked.NoDefaultTTL {
		options = append(options, client.NoDefaultTTL())
	}
	return options
}

// errStagingChanged says that another request or a sweeper has changed the staging.
var errStagingChanged = errors.New("the staging has changed")

// stagePart stores one part in one transaction. final is the write of the key, without its value. options are
// those of the transaction.
func (s Store) stagePart(
	ctx context.Context, part *tree.Part, head tree.Head, final client.Op, options []client.Option,
) (client.Result, error) {
	key := string(final.Key)
	stagingKey := []byte(tree.StagingKey(key))
	stored, err := s.core.Client.Get(ctx, stagingKey)
	if ignoreCode(kverr.NotFound, err) != nil {
		return client.Result{}, err
	}
	var state stagingState
	known := json.Unmarshal(stored.Value, &state) == nil && state.Transfer == part.TransferID
	var anchorVersion uint64
	switch {
	case part.Index == 0:
		state = stagingState{Transfer: part.TransferID, Name: []byte(tree.NewName(key))}
	case !known || part.Index > state.Next:
		return client.Result{}, errPartOutOfOrder
	case part.Index < state.Next:
		return client.Result{}, nil
	default:
		anchor, err := s.core.Client.Get(ctx, []byte(tree.Name(state.Name).AnchorKey()))
		if ignoreCode(kverr.NotFound, err) != nil {
			return client.Result{}, err
		}
		if len(anchor.Value) == 0 || state.Complete {
			return client.Result{}, errPartOutOfOrder
		}
		anchorVersion = anchor.Version
	}
	name, anchor := tree.Name(state.Name), tree.Anchor{Stamp: rand.Uint64() | 1, Key: key}
	state.Next, state.Complete = part.Index+1, part.Head != ""
	var ops []client.Op
	if state.Complete {
		head.Name, head.AnchorStamp = name, anchor.Stamp
		final.Value = head.Encode()
		ops = append(ops, final)
	} else {
		anchor.ProtectedUntil = time.Now().Add(stagingLease).UnixMilli()
	}
	progress, err := json.Marshal(state)
	if err != nil {
		return client.Result{}, err
	}
	ops = append(ops,
		client.Op{Kind: client.OpPut, Key: stagingKey, Value: progress, Options: []client.Option{client.IfVersion(stored.Version), client.TTL(stagingLease)}},
		client.Op{Kind: client.OpPut, Key: []byte(name.AnchorKey()), Value: anchor.Encode(), Options: []client.Option{client.IfVersion(anchorVersion), client.NoDefaultTTL()}},
	)
	results, err := s.core.Client.Atomic(ctx, append(ops, pageOps(name, part.Entries)...), options...)
	switch {
	case errors.Is(err, client.ErrPreconditionFailed) && (!state.Complete || results[0].Err == nil):
		return client.Result{}, errStagingChanged
	case err != nil:
		return client.Result{}, err
	}
	return results[0].Result, nil
}

func pageOps(name tree.Name, entries []tree.Entry) (ops []client.Op) {
	permanent := []client.Option{client.NoDefaultTTL()}
	for _, e := range entries {
		op := client.Op{Kind: client.OpPut, Key: []byte(name.PageKey(e.Number)), Value: []byte(e.Page), Options: permanent}
		switch e.Kind {
		case tree.DeletePage:
			op = client.Op{Kind: client.OpDelete, Key: op.Key}
		case tree.MarkPage:
			op.Key, op.Value = []byte(name.GarbageMarkKey(e.Number)), nil
		}
		ops = append(ops, op)
	}
	return ops
}
