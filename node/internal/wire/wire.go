// Package wire converts between a node's types and errors and the messages of package proto.
package wire

import (
	"errors"
	"sort"
	"time"

	"github.com/kringdb/kring/node/internal/entry"
	"github.com/kringdb/kring/node/internal/repair"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/node/store"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/proto/kverr"
)

// RetryAfter is sent with Unavailable.
const RetryAfter = 250 * time.Millisecond

// ErrNoMap refuses a call that needs the partition map.
var ErrNoMap = kverr.Retry(kverr.Unavailable, RetryAfter, "this node has just started, and has no partition map yet")

func ToCondition(c *kringv1.Condition) *entry.Condition {
	if c == nil {
		return nil
	}
	return &entry.Condition{
		IfVersions: c.IfVersions, IfExists: c.IfExists, IfAbsent: c.IfAbsent, IfNotVersions: c.IfNotVersions, AbsentSince: c.AbsentSince,
		Guards: c.Guards,
	}
}

func FromCondition(c *entry.Condition) *kringv1.Condition {
	if c == nil {
		return nil
	}
	return &kringv1.Condition{
		IfVersions: c.IfVersions, IfExists: c.IfExists, IfAbsent: c.IfAbsent, IfNotVersions: c.IfNotVersions, AbsentSince: c.AbsentSince,
		Guards: c.Guards,
	}
}

func ToAttributes(a *kringv1.Attributes) entry.Attributes {
	if a == nil {
		return entry.Attributes{}
	}
	out := entry.Attributes{
		ContentType: a.ContentType, ContentEncoding: a.ContentEncoding, ExpiresMillis: a.ExpiresUnixMillis,
	}
	for name, value := range a.Metadata {
		out.Metadata = append(out.Metadata, entry.Pair{Name: name, Value: value})
	}
	sort.Slice(out.Metadata, func(i, j int) bool { return out.Metadata[i].Name < out.Metadata[j].Name })
	return out
}

func FromAttributes(a *entry.Attributes) *kringv1.Attributes {
	if a.ContentType == "" && a.ContentEncoding == "" && len(a.Metadata) == 0 && a.ExpiresMillis == 0 {
		return nil
	}
	out := &kringv1.Attributes{
		ContentType: a.ContentType, ContentEncoding: a.ContentEncoding, ExpiresUnixMillis: a.ExpiresMillis,
	}
	if len(a.Metadata) > 0 {
		out.Metadata = make(map[string]string, len(a.Metadata))
		for _, m := range a.Metadata {
			out.Metadata[m.Name] = m.Value
		}
	}
	return out
}

func ToStates(in []*kringv1.Response_State) (states []entry.State) {
	for _, s := range in {
		states = append(states, entry.State{
			Exists: s.Exists, Version: s.Version, Value: s.Value, Attributes: ToAttributes(s.Attributes),
			TTLMillis: s.TtlMillis, Absence: s.Absence, Failed: s.Failed, Skipped: s.Skipped,
		})
	}
	return states
}

func FromStates(states []entry.State) []*kringv1.Response_State {
	if len(states) == 0 {
		return nil
	}
	all, out := make([]kringv1.Response_State, len(states)), make([]*kringv1.Response_State, len(states))
	for i := range states {
		s, to := &states[i], &all[i]
		to.Exists, to.Version, to.Value, to.Attributes = s.Exists, s.Version, s.Value, FromAttributes(&s.Attributes)
		to.TtlMillis, to.Absence, to.Guard, to.Failed, to.Skipped = s.TTLMillis, s.Absence, s.Guard, s.Failed, s.Skipped
		out[i] = to
	}
	return out
}

// FillError writes an error of the store. Nothing was logged. If the store has stopped or has found damaged data, the
// client gets Unavailable: another node is about to take over, or this one repairs the data. Only a value without an intact
// copy gives Corrupt.
func FillError(resp *kringv1.Response, err error) {
	resp.Code, resp.Message = kverr.Internal, err.Error()
	if refusal := (*kverr.Error)(nil); errors.As(err, &refusal) && refusal.Code == kverr.ReadOnly {
		resp.Code, resp.Message = refusal.Code, refusal.Message
	}
	if errors.Is(err, replica.ErrReadTooLarge) {
		resp.Code = kverr.ValueTooLarge
	}
	if errors.Is(err, store.ErrCorrupt) || errors.Is(err, store.ErrClosed) {
		resp.Code, resp.RetryAfterMillis = kverr.Unavailable, uint32(RetryAfter.Milliseconds())
	}
	if errors.Is(err, repair.ErrLost) {
		resp.Code, resp.RetryAfterMillis = kverr.Corrupt, 0
	}
}

// StoreError is FillError for a call that returns an error.
func StoreError(err error) error {
	var failure kringv1.Response
	FillError(&failure, err)
	return kverr.New(failure.Code, failure.Message)
}
