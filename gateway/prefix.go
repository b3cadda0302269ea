package gateway

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// PrefixDeleter is what a KV has as well if it can delete the keys of a prefix. *client.Client implements it.
type PrefixDeleter interface {
	DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (uint64, error)
}

func deletePrefix(ctx context.Context, kv KV, prefix []byte, progress func(uint64) error) (uint64, error) {
	d, ok := kv.(PrefixDeleter)
	if !ok {
		return 0, kverr.New(kverr.BadRequest, "this gateway cannot delete a prefix")
	}
	return d.DeletePrefix(ctx, prefix, progress)
}

// DeletePrefix implements PrefixDeleter.
func (o *Opening) DeletePrefix(ctx context.Context, prefix []byte, progress func(deleted uint64) error) (uint64, error) {
	b, err := o.get(ctx)
	if err != nil {
		return 0, err
	}
	return deletePrefix(ctx, b, prefix, progress)
}

var (
	errEmptyPrefix = kverr.New(kverr.BadRequest, "the prefix is missing or empty and would select every key: give one, such as cache/")
	// A repeat deletes the values that were written since the first request. So it cannot keep the promise of an
	// Idempotency-Key.
	errPrefixOptions = kverr.New(kverr.BadRequest, "the deletion of a prefix takes no condition and no Idempotency-Key: leave them out")
)

// deletedEvery is the least time between two lines of progress.
const deletedEvery = 250 * time.Millisecond

// deleteKeys serves DELETE of /v1/kv.
func (g *Gateway) deleteKeys(x *exchange, r *http.Request) error {
	q, err := parseQuery(r.URL.RawQuery, "prefix", "prefix_base64", "timeout")
	if err != nil {
		return err
	}
	timeout, err := g.timeoutOf(r, &q)
	if err != nil {
		return err
	}
	l, err := parseListing(&q, accepts(r.Header, ndjson))
	if err == nil {
		err = g.mayDelete(r, l.Prefix)
	}
	switch {
	case err != nil:
		return err
	case len(l.Prefix) == 0:
		return errEmptyPrefix
	case r.Header["If-Match"] != nil, r.Header["If-None-Match"] != nil, r.Header["Idempotency-Key"] != nil:
		return errPrefixOptions
	}
	if err := x.noBody(r); err != nil {
		return err
	}
	x.streams = true // its duration depends on the number of keys, and is no latency
	ctx := r.Context()
	if timeout > 0 || !l.stream {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(timeout, g.config.MaxTimeout))
		defer cancel()
	}
	if l.stream {
		return g.streamDeletion(ctx, x, l.Prefix)
	}
	deleted, err := g.deleteFor(ctx, r, l.Prefix, nil)
	if err != nil {
		return err
	}
	return x.sendJSON(api.Deleted{Deleted: deleted, Complete: true})
}

// mayDelete returns an error unless the sender of r may write every key of a prefix. Rights are prefixes too, so the right
// to the prefix as a key is enough.
func (g *Gateway) mayDelete(r *http.Request, prefix []byte) error {
	return g.mayRun(r, &lineOp{kind: client.OpDeletePrefix, key: prefix})
}

// deleteFor deletes a prefix for the sender of r, whose right the caller has checked. It stops when the sender loses the
// right, or when the gateway stops. progress may be nil.
func (g *Gateway) deleteFor(ctx context.Context, r *http.Request, prefix []byte, progress func(uint64) error) (uint64, error) {
	held, err := g.hold(streamHolds)
	if err != nil {
		return 0, err
	}
	defer g.answerBytes.Add(-held)
	return deletePrefix(ctx, g.config.Client, prefix, func(deleted uint64) error {
		select {
		case <-g.ending:
			return kverr.New(kverr.Unavailable, "this gateway is stopping")
		default:
		}
		if err := g.mayDelete(r, prefix); err != nil || progress == nil {
			return err
		}
		return progress(deleted)
	})
}

// streamDeletion deletes a prefix and sends the progress. After an error, the last line has it and the connection breaks.
func (g *Gateway) streamDeletion(ctx context.Context, x *exchange, prefix []byte) error {
	control := http.NewResponseController(x.ResponseWriter)
	var sent time.Time
	send := func(line api.Deleted) error {
		sent = time.Now()
		if err := control.SetWriteDeadline(sent.Add(listPatience)); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return err
		}
		if x.status == 0 {
			x.sendStreamHeader()
		}
		if _, err := x.Write(encodeLine(line)); err != nil {
			return err
		}
		return control.Flush()
	}
	deleted, err := g.deleteFor(ctx, x.request, prefix, func(deleted uint64) error {
		if time.Since(sent) < deletedEvery {
			return nil
		}
		return send(api.Deleted{Deleted: deleted})
	})
	if err == nil {
		return send(api.Deleted{Deleted: deleted, Complete: true})
	}
	if x.status == 0 {
		return err
	}
	e := kverr.As(err)
	defer x.breakOff()
	return errors.Join(err, send(api.Deleted{Deleted: deleted, Error: e.Message, Code: kverr.Name(e.Code)}))
}
