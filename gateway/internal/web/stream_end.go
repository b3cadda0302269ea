package web

import (
	"cmp"
	"context"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/proto/kverr"
)

var errStopping = kverr.Retry(kverr.Unavailable, time.Second, "this gateway is stopping")

// streamError has the fields that the error line of every stream has.
type streamError struct {
	Error     string `json:"error"`
	Code      string `json:"code"`
	Retryable bool   `json:"retryable"`
}

// newStreamError describes e with a text, or with its code if that is empty.
func newStreamError(e *kverr.Error, text string) streamError {
	code := kverr.Name(e.Code)
	return streamError{Error: cmp.Or(text, code), Code: code, Retryable: kverr.Retryable(e.Code) || e.RetryAfter > 0}
}

// untilStop returns a context that ends with errStopping early in the gateway's shutdown. A short stream can still
// complete, and a long one has time to send its error before the connections close.
func (srv *Server) untilStop(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	go func() {
		select {
		case <-srv.core.ShuttingDown():
			backoff.Sleep(ctx, srv.core.Limits.StopTimeout/4)
			cancel(errStopping)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}

// flushBeforeAbort sends all that a failed stream has written. An aborted handler drops the buffer of net/http, and the
// reset that ends an answer in HTTP/1.0 drops that of the socket.
func flushBeforeAbort(x *exchange.Exchange) {
	if x.FlushWithin(listWriteTimeout, nil) != nil || x.Request.ProtoAtLeast(1, 1) {
		return
	}
	if socket := httpconn.Socket(x.Request); socket != nil && limitUnsent(socket, 1) == nil {
		_ = awaitSent(socket) // It fails only if the client has left or does not read.
	}
}
