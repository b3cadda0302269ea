package web

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/role/restoring"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

const (
	// maxLongPollWait leaves time for the read that follows it. Many proxies, nginx among them, give up after 60 s.
	maxLongPollWait = 50 * time.Second
	// absentVersion is the ETag of the 404 of a read with wait=. With it, the next read waits until the key exists.
	absentVersion = 0
	// deletedKeyWait is how long a read waits whose ETag is that of a key that is already gone. The client may not know that
	// yet, so the answer must come soon. But a loop that keeps its ETag after a 404 must not spin.
	deletedKeyWait = time.Second
)

// awaitChange holds a read with wait= while the answer would tell the client nothing new. With If-None-Match, that is
// 304. Without it, that is 404.
func (srv *Server) awaitChange(x *exchange.Exchange, r *http.Request, key []byte, c *exchange.Conditions, text string) error {
	wait, err := exchange.ParseTimeout("wait=", text, min(srv.core.Limits.MaxTimeout, maxLongPollWait))
	if err != nil {
		return err
	}
	release, err := srv.watchers.longPollSlots.TryReserve(x.Caller, 1)
	if err != nil {
		return err
	}
	defer release()
	ctx, cancel := context.WithTimeout(x.Context(), wait)
	defer cancel()
	go func() {
		select {
		case <-srv.core.ShuttingDown():
			cancel()
		case <-ctx.Done():
		}
	}()
	knowsAbsent := !c.IfNoneMatch.Present || strings.Contains(r.Header.Get("If-None-Match"), `"0"`) // no list of versions has it
	if err := srv.watchKey(ctx, key, c, knowsAbsent); err != nil && ctx.Err() == nil {
		return err
	}
	x.Started = time.Now() // the wait is no latency
	x.LatencyStart = x.Started
	h, err := x.Rights() // the token may have ended meanwhile
	if err != nil {
		return err
	}
	return h.Read(key)
}

// watchKey returns when the key differs from what the client has, ctx ends, or the gateway cannot get the key's changes.
func (srv *Server) watchKey(ctx context.Context, key []byte, c *exchange.Conditions, knowsAbsent bool) error {
	existed := false
	for batch, err := range srv.core.Client.WatchBatches(ctx, client.OneKey(key), client.WatchOptions{}) {
		if err == nil {
			_, err = cutAtFatalStall(batch)
		}
		if err != nil {
			return err
		}
		look, cancel := context.WithTimeout(ctx, client.DefaultTimeout) // the watch must be able to report a stall
		v, err := srv.core.Client.Head(look, key)
		cancel()
		absent := kverr.CodeOf(err) == kverr.NotFound
		switch {
		case ctx.Err() != nil, errors.Is(err, restoring.ErrClosed):
			return nil
		case err == nil && c.ForRead(v.Version) == http.StatusNotModified:
			existed = true
		case absent && knowsAbsent, err != nil && kverr.Retryable(kverr.CodeOf(err)):
		case absent && !existed && !c.IfNoneMatch.Any:
			backoff.Sleep(ctx, deletedKeyWait)
			return nil
		default:
			return nil
		}
	}
	return nil
}
