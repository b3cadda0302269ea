package web

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/proto/kverr"
)

var (
	errEmptyPrefix = kverr.New(kverr.BadRequest, "the prefix is missing or empty and would select every key: give one, such as cache/")
	// A repeat deletes the values that were written since the first request. So it cannot keep the promise of an
	// Idempotency-Key.
	errPrefixOptions = kverr.New(kverr.BadRequest, "the deletion of a prefix takes no condition and no Idempotency-Key: leave them out")
)

// deleteProgressInterval is the least time between two lines of progress.
const deleteProgressInterval = 250 * time.Millisecond

// deleteKeys serves DELETE of /v1/kv.
func (srv *Server) deleteKeys(x *exchange.Exchange, r *http.Request) error {
	q, timeout, err := x.QueryAndTimeout("prefix", "prefix_base64", "timeout")
	if err != nil {
		return err
	}
	l, err := parseListing(q, exchange.Accepts(r.Header, ndjson))
	if err == nil {
		err = srv.authorizePrefixDelete(r, l.Prefix)
	}
	switch {
	case err != nil:
		return err
	case len(l.Prefix) == 0:
		return errEmptyPrefix
	case r.Header["If-Match"] != nil, r.Header["If-None-Match"] != nil, r.Header["Idempotency-Key"] != nil:
		return errPrefixOptions
	}
	if err := x.RequireNoBody(); err != nil {
		return err
	}
	x.WriteAuthorized = true
	x.IsStreaming = true // its duration depends on the number of keys, and is no latency
	ctx := x.Context()
	if timeout > 0 || !l.stream {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cmp.Or(timeout, srv.core.Limits.MaxTimeout))
		defer cancel()
	}
	if l.stream {
		return srv.streamDeletion(ctx, x, l.Prefix)
	}
	deleted, err := srv.deletePrefix(ctx, r, l.Prefix, nil)
	if err != nil {
		return err
	}
	return x.SendJSON(api.Deleted{Deleted: deleted, Complete: true})
}

// authorizePrefixDelete returns an error unless the sender of r may write every key of a prefix. Rights are prefixes too, so the right
// to the prefix as a key is enough.
func (srv *Server) authorizePrefixDelete(r *http.Request, prefix []byte) error {
	return srv.core.Caller(exchange.TokenOf(r)).CheckWrite(prefix)
}

// deletePrefix deletes a prefix for the sender of r, whose right the caller has checked. It stops when the sender loses the
// right, or when the gateway stops. progress may be nil.
func (srv *Server) deletePrefix(ctx context.Context, r *http.Request, prefix []byte, progress func(uint64) error) (uint64, error) {
	return srv.store.DeletePrefix(ctx, prefix, func(deleted uint64) error {
		select {
		case <-srv.core.ShuttingDown():
			return errStopping
		default:
		}
		if err := srv.authorizePrefixDelete(r, prefix); err != nil || progress == nil {
			return err
		}
		return progress(deleted)
	})
}

// streamDeletion deletes a prefix and sends the progress. After an error, the last line has it and the connection breaks.
func (srv *Server) streamDeletion(ctx context.Context, x *exchange.Exchange, prefix []byte) error {
	ctx, cancel := srv.untilStop(ctx)
	defer cancel()
	var sent time.Time
	send := func(line any) error {
		sent = time.Now()
		if x.Status == 0 {
			x.BeginStream(ndjson)
		}
		return x.FlushWithin(listWriteTimeout, encodeLine(line))
	}
	deleted, err := srv.deletePrefix(ctx, x.Request, prefix, func(deleted uint64) error {
		if time.Since(sent) < deleteProgressInterval {
			return nil
		}
		return send(api.Deleted{Deleted: deleted})
	})
	if err == nil {
		return send(api.Deleted{Deleted: deleted, Complete: true})
	}
	if kverr.CodeOf(err) == kverr.Canceled {
		err = cmp.Or(context.Cause(ctx), err)
	}
	if x.Status == 0 {
		return err
	}
	e := kverr.As(err)
	defer httpconn.ResetOnClose(x.Request)
	defer flushBeforeAbort(x)
	return errors.Join(err, send(struct {
		Deleted uint64 `json:"deleted"`
		streamError
	}{deleted, newStreamError(e, e.Message)}))
}
