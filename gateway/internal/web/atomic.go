package web

import (
	"bytes"
	"context"
	"net/http"
	"slices"
	"time"
	"unicode/utf8"

	"golang.org/x/text/transform"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/internal/traffic"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// maxAtomicBody leaves room for JSON and base64.
const maxAtomicBody = 2 * client.MaxAtomicBytes

// Refusals of transactions that are too large.
var (
	errTooManyOps   = kverr.Newf(kverr.BadRequest, "a transaction has at most %d operations: split it; nothing was changed", client.MaxAtomicOps)
	errTooManyBytes = kverr.Newf(kverr.ValueTooLarge, "a transaction has at most %d MiB of keys and values: split it; nothing was changed",
		client.MaxAtomicBytes>>20)
	errLargeBody = kverr.Newf(kverr.ValueTooLarge, "a transaction has at most %d MiB of keys and values, and %d MiB as JSON: split it, "+
		"or send binary values in value_base64; nothing was changed", client.MaxAtomicBytes>>20, maxAtomicBody>>20)
)

// postAtomic serves POST of /v1/batch?atomic=true: all lines are one transaction.
func (srv *Server) postAtomic(x *exchange.Exchange, r *http.Request, q exchange.Query, form answerOptions) error {
	timeout, err := x.Timeout(q)
	if err != nil {
		return err
	}
	if err := exchange.CheckIdempotencyKey(r.Header["Idempotency-Key"]); err != nil {
		return err
	}
	limit, tooLarge := srv.atomicBodyLimit()
	body, release, err := x.ReadBodyUpTo(limit, tooLarge)
	defer release()
	if err != nil {
		return err
	}
	lines, ops, listed, err := srv.parseTransaction(r, body)
	if err != nil {
		return err
	}
	x.WriteAuthorized, x.TrafficUses = ops[0].Kind != client.OpGet, func() []traffic.KeyAccess {
		uses := make([]traffic.KeyAccess, len(ops))
		for i := range ops {
			uses[i] = trafficUseOf(ops[i].Kind, ops[i].Key)
		}
		return uses
	}
	var options []client.Option
	if id := r.Header.Get("Idempotency-Key"); id != "" {
		options = append(options, client.IdempotencyKey(id, listedDeleteHash(ops, listed)))
	}
	x.LatencyStart = time.Now()
	cost := admission.Cost(len(ops), len(body))
	run := func(timeout time.Duration) error {
		results, err := exchange.AdmitAndRead(x, timeout, cost, func(ctx context.Context) (_ []client.OpResult, size int, _ error) {
			results, err := srv.transactWithListedDeletes(ctx, ops, listed, options)
			for i := range results {
				if ops[i].Kind == client.OpGet { // a write has been applied, so its answer never waits
					size += len(ops[i].Key) + len(results[i].Value.Value)
				}
			}
			return results, size, err
		})
		x.ClusterLatency = time.Since(x.LatencyStart)
		if err != nil {
			return explainAtomic(err, lines, ops, results)
		}
		sendAtomic(x, form, lines, ops, results)
		return nil
	}
	if form.withCurrentValues {
		return srv.writeReportingCurrent(x, timeout, conditionsOf(lines, ops, listed), run)
	}
	return run(timeout)
}

// atomicBodyLimit returns the size of the largest body of a transaction, and the error for a larger one.
func (srv *Server) atomicBodyLimit() (limit int64, tooLarge error) {
	if limit = srv.core.Limits.MaxBodyBytes; limit < maxAtomicBody {
		return limit, kverr.Newf(kverr.ValueTooLarge, "this gateway has memory for a body of at most %d bytes: split the transaction, "+
			"or give the gateway more memory; nothing was changed", limit)
	}
	return maxAtomicBody, errLargeBody
}

// parseTransaction returns the operations of a transaction, the number of each one's line, and the indexes of the
// deletes of listed keys. The sender must be allowed to run all of them.
func (srv *Server) parseTransaction(r *http.Request, body []byte) (lines []uint64, ops []client.Op, listed []int, err error) {
	caller := srv.core.Caller(exchange.TokenOf(r))
	if !utf8.Valid(body) || bytes.HasPrefix(body, []byte("\ufeff")) { // any other body needs no copy
		if body, _, err = transform.Bytes(parse.Decoder(transform.Nop), body); err != nil {
			return nil, nil, nil, err
		}
	}
	number, size := uint64(0), 0
	for text := range bytes.Lines(body) {
		number++
		if text = bytes.TrimSpace(text); len(text) == 0 {
			continue
		}
		op, err := parseLine(text, r, &srv.core.Limits)
		if err == nil && op == nil {
			continue
		}
		if err == nil {
			err = authorizeOp(caller, op)
		}
		if err != nil {
			e := kverr.As(err)
			return nil, nil, nil, kverr.Newf(e.Code, "line %d: %s; nothing was changed", number, e.Message)
		}
		if len(ops) == client.MaxAtomicOps {
			return nil, nil, nil, errTooManyOps
		}
		size += len(op.key) + len(op.value)
		if size > client.MaxAtomicBytes { // the client also counts the attributes
			return nil, nil, nil, errTooManyBytes
		}
		if op.allowAbsent {
			listed = append(listed, len(ops))
		}
		lines = append(lines, number)
		ops = append(ops, client.Op{
			Kind: op.clientKind(), Key: op.key, Value: op.value, Delta: op.delta, Options: op.options,
		})
	}
	if len(ops) == 0 {
		return nil, nil, nil, kverr.Newf(kverr.BadRequest, "the body is empty: send one JSON object on each line, such as %s", exampleLine)
	}
	return lines, ops, listed, nil
}

// explainAtomic adds the current versions to the error of a transaction whose conditions do not hold. Only one partition
// reports versions. So a key with version 0 is known to be absent only if it has the hash tag of a failed key.
func explainAtomic(err error, lines []uint64, ops []client.Op, results []client.OpResult) error {
	e := kverr.As(err)
	if e.Code != kverr.PreconditionFailed {
		return err
	}
	var failedTag []byte
	if i := slices.IndexFunc(results, func(r client.OpResult) bool { return r.Err != nil }); i >= 0 {
		failedTag = ring.HashedPart(ops[i].Key)
	}
	unmet := &problem.UnmetConditions{Cause: e}
	for i := range results {
		r := &results[i]
		known := r.Err != nil || r.Version != 0 || bytes.Equal(ring.HashedPart(ops[i].Key), failedTag)
		if asked := client.AskedBy(ops[i].Options...); asked.Condition.IsZero() || !known {
			continue
		}
		key := viewKey(&client.Item{Key: ops[i].Key}, false)
		unmet.Keys = append(unmet.Keys, api.CheckedKey{
			Line: lines[i], Key: key.Key, KeyBase64: key.KeyBase64, Version: r.Version, Failed: r.Err != nil,
		})
	}
	return unmet
}

// sendAtomic sends one line for each operation of a transaction that has succeeded.
func sendAtomic(x *exchange.Exchange, form answerOptions, lines []uint64, ops []client.Op, results []client.OpResult) {
	header := x.Header()
	header["Content-Type"] = []string{ndjson}
	header["Cache-Control"] = []string{"no-store"}
	text := jsonout.Text{MaxInlineBytes: streamWriteBytes}
	total := api.BatchTotal{Lines: uint64(len(results))}
	for i := range results {
		r := &results[i]
		answer := api.BatchAnswer{Line: lines[i], Version: r.Version, Replayed: r.Replayed}
		switch {
		case r.Err != nil: // a key that does not exist
			text.JSON = append(text.JSON, failedLine(lines[i], kverr.As(r.Err), true).text...)
			total.Failed++
			continue
		case form.quiet:
			continue
		case ops[i].Kind == client.OpGet:
			key := viewKeyWithPlaceholder(client.Item{
				Key: ops[i].Key, Version: r.Version, Size: r.Size, Value: r.Value.Value, Attributes: r.Attributes,
			}, true)
			answer.Key = &key
		case ops[i].Kind == client.OpIncr:
			answer.Number = &r.Number
		case ops[i].Kind == client.OpCheck:
			answer.Version = 0
		}
		text.AppendObject(encodeLine(&answer), r.Value.Value, appendLineString)
	}
	if form.summary {
		text.JSON = append(text.JSON, encodeLine(total)...)
	}
	x.Memory.Set(text.RetainedBytes())
	x.SendText(&text)
}
