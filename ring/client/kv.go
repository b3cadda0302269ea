package client

import (
	"bytes"
	"context"
	"strings"
	"time"

	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/clusterlevel"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// Get returns key's value, or kverr.NotFound if there is none. The caller owns the returned memory.
func (c *Client) Get(ctx context.Context, key []byte, opts ...Option) (Value, error) {
	return c.read(ctx, kringv1.Op_OP_GET, key, opts)
}

// Head is Get without the value itself.
func (c *Client) Head(ctx context.Context, key []byte, opts ...Option) (Value, error) {
	return c.read(ctx, kringv1.Op_OP_HEAD, key, opts)
}

// Put stores value under key. It neither keeps nor changes the two slices. If a condition from an option does not hold,
// Put fails with kverr.PreconditionFailed and the current version. If kverr.OutcomeOf the error's code is Unknown, the
// write may have been applied, or may still be.
//
// Put retries against the current primary until it gets an answer or ctx ends. Retries never apply the write twice.
func (c *Client) Put(ctx context.Context, key, value []byte, opts ...Option) (Result, error) {
	return c.mutate(ctx, kringv1.Op_OP_PUT, key, value, opts)
}

// Delete removes key. It also succeeds if key is absent. Its errors are those of Put.
func (c *Client) Delete(ctx context.Context, key []byte, opts ...Option) (Result, error) {
	return c.mutate(ctx, kringv1.Op_OP_DELETE, key, nil, opts)
}

// Incr adds delta to the decimal number that key's value holds, and returns the sum. An absent key counts as 0. An
// existing key keeps its expiry. TTLIfNew or ExpiresAt gives a new key one. Incr fails with
// kverr.NotANumber if the value or the sum is not a 64-bit number. Its other errors are those of Put.
func (c *Client) Incr(ctx context.Context, key []byte, delta int64, opts ...Option) (int64, Result, error) {
	q := call{op: kringv1.Op_OP_INCREMENT, key: key, increment: delta, isMutation: true}
	resp, err := c.doWith(ctx, &q, opts)
	return resp.GetNumber(), q.result(resp), err
}

// Touch makes key expire after ttl, counted from now. With a ttl of 0, the key expires as ExpiresAt says, or
// never. The value and the other attributes stay. The key gets a new version, as after a Put. If key is absent, Touch
// fails with kverr.NotFound, whatever the condition is. Its other errors are those of Put.
func (c *Client) Touch(ctx context.Context, key []byte, ttl time.Duration, opts ...Option) (Result, error) {
	q := call{op: kringv1.Op_OP_TOUCH, key: key, ttl: ttl, isMutation: true}
	resp, err := c.doWith(ctx, &q, opts)
	return q.result(resp), err
}

func (c *Client) read(ctx context.Context, op kringv1.Op, key []byte, opts []Option) (Value, error) {
	q := call{op: op, key: key}
	resp, err := c.doWith(ctx, &q, opts)
	if err == nil && !admission.ChargeBytes(ctx, len(resp.GetValue())) {
		err = errNoMemory
	}
	if err != nil {
		return Value{Result: q.result(nil)}, err
	}
	v := Value{Result: q.result(resp), Value: resp.GetValue(), Size: uint64(len(resp.GetValue()))}
	if op == kringv1.Op_OP_HEAD {
		v.Value, v.Size = nil, resp.GetValueBytes()
	}
	v.TTL = time.Duration(resp.GetTtlMillis()) * time.Millisecond
	if a := resp.GetAttributes(); a != nil {
		v.Attributes = decodeAttributes(a, q.sharesFrame)
	}
	if q.sharesFrame {
		// Without the copy, the value would keep the whole frame in memory.
		v.Value = bytes.Clone(v.Value)
	}
	return v, nil
}

func (c *Client) mutate(ctx context.Context, op kringv1.Op, key, value []byte, opts []Option) (Result, error) {
	q := call{op: op, key: key, value: value, isMutation: true}
	resp, err := c.doWith(ctx, &q, opts)
	return q.result(resp), err
}

// doWith is do with options.
func (c *Client) doWith(ctx context.Context, q *call, opts []Option) (*kringv1.Response, error) {
	if err := c.applyOptions(q, opts); err != nil {
		return nil, err
	}
	return c.do(ctx, q)
}

// applyOptions sets what the options request.
func (c *Client) applyOptions(q *call, opts []Option) error {
	if len(opts) == 0 {
		return nil
	}
	o, err := collectOptions(opts)
	if err != nil {
		return err
	}
	q.unary, q.wantExisted = o.unary, o.wantExisted && q.isMutation
	q.reservation, q.extraReservationTime, q.guarded = o.reservation, o.extraReservationTime, o.guarded
	if q.op == kringv1.Op_OP_PUT {
		q.attributes, q.ttl = encodeAttributes(&o.attributes), o.ttl
	}
	if q.op == kringv1.Op_OP_INCREMENT {
		q.ttl = o.ttlIfNew
	}
	if o.hasExpiresAt && (q.op == kringv1.Op_OP_INCREMENT || q.op == kringv1.Op_OP_TOUCH) {
		if q.ttl != 0 {
			return errTwoExpiries
		}
		if err := c.checkLevel(clusterlevel.WriteOptions, "a time of expiry for an increment or a touch"); err != nil {
			return err
		}
		q.attributes = o.encodeExpiresAt()
	}
	if q.isMutation {
		q.condition, q.noDefaultTTL = encodeCondition(&o.condition), o.noDefaultTTL
		q.idempotencyKey, q.idempotencyHash = o.idempotencyKey, o.idempotencyHash
		if o.hasIdempotencyKey && len(o.idempotencyHash) == 0 {
			q.idempotencyHash = q.contentHash()
		}
	}
	return nil
}

// checkLevel refuses a feature that some nodes may not know yet.
func (c *Client) checkLevel(level uint32, feature string) error {
	if current := c.Table().Settings.Level; current < level {
		return kverr.Newf(kverr.UpgradeFirst, "%s needs cluster level %d, and the level is %d: "+
			"once all members run this release, run `kring level raise`", feature, level, current)
	}
	return nil
}

// encodeAttributes encodes a; nil if a is empty.
func encodeAttributes(a *Attributes) *kringv1.Attributes {
	if a.ContentType == "" && a.ContentEncoding == "" && len(a.Metadata) == 0 && a.Expires.IsZero() {
		return nil
	}
	m := &kringv1.Attributes{ContentType: a.ContentType, ContentEncoding: a.ContentEncoding, Metadata: a.Metadata}
	if !a.Expires.IsZero() {
		m.ExpiresUnixMillis = uint64(max(a.Expires.UnixMilli(), 1)) // 0 would mean never
	}
	return m
}

// decodeAttributes decodes m. If copied is set, the strings do not share memory with m.
func decodeAttributes(m *kringv1.Attributes, copied bool) Attributes {
	keep := func(s string) string { return s }
	if copied {
		keep = strings.Clone
	}
	a := Attributes{ContentType: keep(m.GetContentType()), ContentEncoding: keep(m.GetContentEncoding())}
	if len(m.GetMetadata()) > 0 {
		a.Metadata = make(map[string]string, len(m.GetMetadata()))
		for k, v := range m.GetMetadata() {
			a.Metadata[keep(k)] = keep(v)
		}
	}
	if ms := m.GetExpiresUnixMillis(); ms != 0 {
		a.Expires = time.UnixMilli(int64(ms))
	}
	return a
}

// encodeCondition encodes c; nil if c is empty.
func encodeCondition(c *Condition) *kringv1.Condition {
	if c.IsZero() {
		return nil
	}
	var guards []uint64
	for _, g := range c.Guards {
		guards = append(guards, uint64(g))
	}
	return &kringv1.Condition{
		IfVersions: c.IfVersions, IfExists: c.IfExists, IfAbsent: c.IfAbsent, IfNotVersions: c.IfNotVersions,
		AbsentSince: uint64(c.AbsentSince), Guards: guards,
	}
}
