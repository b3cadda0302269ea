package web

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/jsontext"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// With current=true, a 412 has the values that the conditions met. A failed transaction reports on only one partition,
// but a retry needs all keys. So the gateway reads them at one moment, and checks the conditions against that state.
// A failed write has no effect, so it can be ordered at that moment. If all conditions hold by then, it runs again.
//
// No further right is needed: a check needs the right to read its key, and the right to write includes that.

// maxConditionRechecks bounds the tries of a write whose conditions keep changing between failing and holding.
const maxConditionRechecks = 8

// keyCondition is the condition of a write, or of one line of a transaction.
type keyCondition struct {
	client.Condition
	key         []byte
	line        uint64 // 0: a single write
	allowAbsent bool   // an absent key causes no 412
}

func conditionsOf(lines []uint64, ops []client.Op, listed []int) (conditions []keyCondition) {
	for i := range ops {
		if asked := client.AskedBy(ops[i].Options...); !asked.Condition.IsZero() {
			_, mayBeGone := slices.BinarySearch(listed, i)
			conditions = append(conditions, keyCondition{asked.Condition, ops[i].Key, lines[i], mayBeGone})
		}
	}
	return conditions
}

// holds reports whether the condition holds for a version; 0: the key is absent.
func (c *keyCondition) holds(version uint64) bool {
	if version == 0 {
		return c.allowAbsent || !c.IfExists && len(c.IfVersions) == 0
	}
	matches := len(c.IfVersions) == 0 || slices.Contains(c.IfVersions, version)
	return matches && !c.IfAbsent && !slices.Contains(c.IfNotVersions, version)
}

// failure returns the error for a version at which the condition does not hold.
func (c *keyCondition) failure(version uint64) *kverr.Error {
	e := &kverr.Error{Code: kverr.PreconditionFailed, Version: version}
	if c.line != 0 {
		e.Message = fmt.Sprintf("nothing was changed: the condition on the key %.100q does not hold", c.key)
	}
	return e
}

// writeReportingCurrent calls write with the time that is left, and adds the current values to a failed condition.
func (srv *Server) writeReportingCurrent(
	x *exchange.Exchange, timeout time.Duration, conditions []keyCondition, write func(time.Duration) error,
) error {
	timeout, began := cmp.Or(timeout, srv.core.Limits.DefaultTimeout), time.Now()
	left := func() time.Duration { return min(timeout, max(timeout-time.Since(began), time.Millisecond)) }
	for range maxConditionRechecks {
		if err := write(left()); kverr.CodeOf(err) != kverr.PreconditionFailed || len(conditions) == 0 {
			return err
		}
		states, err := srv.readCurrentValues(x, left(), conditions)
		if err != nil {
			return currentValuesError(kverr.As(err))
		}
		unmet := checkConditions(conditions, states)
		if unmet.Cause != nil {
			return unmet
		}
	}
	return kverr.New(kverr.Busy, "the keys have changed during every try; nothing was changed: try again")
}

// readCurrentValues reads the keys of the conditions at one moment, and holds their memory.
func (srv *Server) readCurrentValues(
	x *exchange.Exchange, timeout time.Duration, conditions []keyCondition,
) ([]client.OpResult, error) {
	gets := make([]client.Op, len(conditions))
	for i := range conditions {
		gets[i] = client.Op{Kind: client.OpGet, Key: conditions[i].key}
	}
	return exchange.AdmitAndRead(x, timeout, len(gets), func(ctx context.Context) (_ []client.OpResult, size int, _ error) {
		states, err := srv.store.Atomic(ctx, gets)
		for i := range states {
			size += len(states[i].Value.Value)
		}
		if most := srv.core.Limits.MaxValueBytes; int64(size) > most {
			return nil, 0, kverr.Newf(kverr.ValueTooLarge, "together they exceed %d bytes: leave out current=", most)
		}
		return states, size, err
	})
}

// currentValuesError returns the error for values that could not be read. The write is known to have had no effect.
func currentValuesError(cause *kverr.Error) error {
	code := cause.Code
	if code == kverr.OutcomeUnknown {
		code = kverr.Unavailable
	}
	return kverr.Retry(code, cause.RetryAfter,
		"a condition has failed and nothing was changed, but the current values cannot be returned: "+cause.Message)
}

// checkConditions checks the conditions. If all hold, the result has no Cause.
func checkConditions(conditions []keyCondition, states []client.OpResult) *problem.UnmetConditions {
	unmet := &problem.UnmetConditions{}
	unmet.AppendKey = func(to *jsonout.Text, i int) {
		to.AppendObject(bytes.TrimSpace(encodeLine(&unmet.Keys[i])), states[i].Value.Value, jsontext.AppendWebString)
	}
	for i := range conditions {
		c, state := &conditions[i], &states[i]
		failed := !c.holds(state.Version)
		if failed && unmet.Cause == nil {
			unmet.Cause = c.failure(state.Version)
		}
		k := viewKeyWithPlaceholder(client.Item{Key: c.key, Value: state.Value.Value, Attributes: state.Attributes}, state.Err == nil)
		unmet.Keys = append(unmet.Keys, api.CheckedKey{
			Line: max(c.line, 1), Key: k.Key, KeyBase64: k.KeyBase64, Version: state.Version, Failed: failed,
			Value: k.Value, ValueBase64: k.ValueBase64, ContentType: k.ContentType, ContentEncoding: k.ContentEncoding,
			Meta: unlessEmpty(k.Meta), MetaBase64: unlessEmpty(k.MetaBase64),
			Expires: k.Expires, TTL: int64((state.TTL + time.Second - 1) / time.Second),
		})
	}
	return unmet
}

func unlessEmpty[M ~map[string]string](meta M) *M {
	if len(meta) == 0 {
		return nil
	}
	return &meta
}
