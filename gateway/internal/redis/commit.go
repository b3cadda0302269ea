package redis

import (
	"errors"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// commit writes the view's changes and messages, on the condition that the keys that it has used and the watched
// keys are unchanged.
//
// A view without changes also confirms its keys, unless one request has read them all. Its answers could otherwise come
// from different moments. That includes errors, because a script can fail on a state that never existed.
func (v *view) commit(watched map[string]client.Condition) error {
	ops, writes := make([]client.Op, 0, v.operations()), len(v.messages) > 0
	for key, s := range v.slots {
		if key == emptyKey {
			continue
		}
		op := s.operation(key)
		condition, isWatched := watched[key]
		switch {
		case isWatched && s.fetched && s.version != versionOf(&condition):
			return errWatchFailed
		case isWatched:
			op.Options = append(op.Options, client.If(condition))
		case s.used:
			op.Options = append(op.Options, client.IfVersion(s.version))
		case op.Kind == client.OpCheck && (!s.fetched || v.reservation == 0):
			continue
		case op.Kind == client.OpCheck: // only to end the key's reservation
			op.Options = append(op.Options, client.IfVersion(s.version))
		}
		ops, writes = append(ops, op), writes || op.Kind != client.OpCheck
	}
	var err error
	switch {
	case len(v.messages) > 0 && len(ops) == 0:
		v.first, err = v.publisher.publish(v.messages, v.bytes)
	case len(v.messages) > 0:
		v.first = newParcel().add(v.messages)
		// The first key's partition decides the transaction, and locks none of its keys. So publishers do not wait for each other.
		err = v.hub.send(v.first.parcel, func(op client.Op) error { return v.writeIf(slices.Insert(ops, 0, op), watched) })
	case len(ops) == 0 || !writes && v.reads <= 1 && len(watched) == 0 && v.reservation == 0:
	default:
		err = v.writeIf(ops, watched)
	}
	if !writes && !errors.Is(err, errWatchFailed) {
		return ofRead(err)
	}
	return err
}

// writeIf is write, and tells a changed key of WATCH from other conflicts.
func (v *view) writeIf(ops []client.Op, watched map[string]client.Condition) error {
	results, err := v.write(ops)
	if kverr.CodeOf(err) != kverr.PreconditionFailed {
		return err
	}
	for i := range results {
		if _, isWatched := watched[resp.Text(ops[i].Key)]; isWatched && results[i].Err != nil {
			return errWatchFailed
		}
	}
	return errConflict
}

// versionOf returns the version that a condition of WATCH requires; 0: the key must be absent.
func versionOf(c *client.Condition) uint64 {
	if len(c.IfVersions) == 0 {
		return 0
	}
	return c.IfVersions[0]
}

func (v *view) write(ops []client.Op) ([]client.OpResult, error) {
	op := &ops[0]
	if len(ops) > 1 || op.Kind == client.OpCheck {
		return v.Client.Atomic(v.ctx, ops, client.Reserve(v.reservation))
	}
	if v.reservation != 0 {
		op.Options = append(op.Options, client.Reserve(v.reservation))
	}
	var err error
	if op.Kind == client.OpPut {
		_, err = v.Client.Put(v.ctx, op.Key, op.Value, op.Options...)
	} else {
		_, err = v.Client.Delete(v.ctx, op.Key, op.Options...)
	}
	if err != nil {
		return []client.OpResult{{Err: err}}, err
	}
	return nil, nil
}

// operation returns what the commit does with a key, without its condition.
func (s *slot) operation(key string) client.Op {
	op, e := client.Op{Kind: client.OpCheck, Key: resp.Bytes(key)}, s.entry
	if !s.changed {
		return op
	}
	if e == nil {
		op.Kind = client.OpDelete
		return op
	}
	op.Kind, op.Value = client.OpPut, e.Value()
	attributes := client.Attributes{ContentType: e.Type.ContentType()}
	if origin, ok := e.Origin.(*client.Attributes); ok {
		// The key keeps what a REST client has stored with it. A default TTL applies only to a new value.
		attributes, op.Options = *origin, append(op.Options, client.NoDefaultTTL())
		attributes.Expires = time.Time{}
	}
	switch {
	case e.Expiry.Relative:
		op.Options = append(op.Options, client.TTL(time.Duration(e.Expiry.Left)*time.Millisecond))
	case e.Expiry.At != 0:
		attributes.Expires = time.UnixMilli(e.Expiry.At)
	}
	if e.Origin != nil || e.Type != command.String || !attributes.Expires.IsZero() {
		op.Options = append(op.Options, client.WithAttributes(attributes))
	}
	return op
}

// attributeBytes returns the size of the attributes that an entry keeps.
func attributeBytes(e *command.Entry) (bytes int) {
	const perField = 8
	if origin, ok := e.Origin.(*client.Attributes); ok {
		bytes = len(origin.ContentType) + len(origin.ContentEncoding)
		for name, value := range origin.Metadata {
			bytes += len(name) + len(value) + perField
		}
	}
	return bytes
}
