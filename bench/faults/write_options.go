package faults

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/kringdb/kring/bench"
	"github.com/kringdb/kring/proto/kverr"
)

// OptionWriter is a Store with the writes that return what they have read. An empty idempotency key is none.
type OptionWriter interface {
	GetAndDelete(ctx context.Context, key, idempotencyKey string) (Answer, error)
	// GetAndTouch makes the key expire at a time; zero: never.
	GetAndTouch(ctx context.Context, key string, expires time.Time, idempotencyKey string) (Answer, error)
	// IncrementBoth adds 1 to two keys in one transaction. Number has the first sum, and OtherNumber the second.
	IncrementBoth(ctx context.Context, key, other, idempotencyKey string) (Answer, error)
}

// sendAndRepeat sends every second write without an idempotency key. It sends the others twice with the same one, and
// checks that both get the same answer. The second answer may settle an unknown outcome.
func (e *workloadEnv) sendAndRepeat(send func(idempotencyKey string) (Answer, error)) (Answer, error) {
	number := e.optionWrites.Add(1)
	if number%2 == 0 {
		return send("")
	}
	idempotencyKey := fmt.Sprint(e.config.Prefix, number)
	isAnswer := func(err error) bool { return err == nil || kverr.CodeOf(err) == kverr.NotFound }
	first, firstErr := send(idempotencyKey)
	second, secondErr := send(idempotencyKey)
	if !isAnswer(firstErr) && (isAnswer(secondErr) || outcomeOf(firstErr) == Failed) {
		return second, secondErr
	}
	if isAnswer(firstErr) && isAnswer(secondErr) {
		e.repeatCheck.addChecked(1)
		if was, now := describeAnswer(first, firstErr), describeAnswer(second, secondErr); was != now {
			e.repeatCheck.addViolation("idempotency key %s: first %.100s, then %.100s", idempotencyKey, was, now)
		}
	}
	return first, firstErr
}

func describeAnswer(a Answer, err error) string {
	if err != nil {
		return "absent"
	}
	return fmt.Sprintf("version %d, numbers %d and %d, value %q", a.Version, a.Number, a.OtherNumber, a.Value)
}

// GetAndDelete implements OptionWriter.
func (r *REST) GetAndDelete(ctx context.Context, key, idempotencyKey string) (Answer, error) {
	return r.send(ctx, bench.Request{
		Method: http.MethodDelete, Key: []byte(key), Query: "return_value=true", Header: onceHeader(idempotencyKey),
	})
}

// GetAndTouch implements OptionWriter.
func (r *REST) GetAndTouch(ctx context.Context, key string, expires time.Time, idempotencyKey string) (Answer, error) {
	query := "ttl=none"
	if !expires.IsZero() {
		query = expiresQuery(expires)
	}
	return r.send(ctx, bench.Request{
		Method: http.MethodPatch, Key: []byte(key), Query: query + "&return_value=true",
		Header: onceHeader(idempotencyKey),
	})
}

// IncrementBoth implements OptionWriter.
func (r *REST) IncrementBoth(ctx context.Context, key, other, idempotencyKey string) (Answer, error) {
	var body bytes.Buffer
	appendLine(&body, map[string]any{"op": "incr", "key": key})
	appendLine(&body, map[string]any{"op": "incr", "key": other})
	lines, err := r.transact(ctx, body.Bytes(), onceHeader(idempotencyKey)...)
	if err != nil {
		return Answer{}, err
	}
	if len(lines) != 2 {
		return Answer{}, kverr.Newf(kverr.OutcomeUnknown, "the answer to two increments has %d lines", len(lines))
	}
	return Answer{Number: lines[0].Number, OtherNumber: lines[1].Number}, nil
}

func expiresQuery(t time.Time) string {
	return "expires=" + url.QueryEscape(t.Format(time.RFC3339Nano))
}

// onceHeader returns the header for an idempotency key; nil for an empty one.
func onceHeader(idempotencyKey string) [][2]string {
	if idempotencyKey == "" {
		return nil
	}
	return [][2]string{{"Idempotency-Key", idempotencyKey}}
}
