package admin

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/proto/guard"
	"github.com/kringdb/kring/proto/kverr"
)

// maxControlBytes bounds the body of a request about operations, transfer limits or the cluster level.
const maxControlBytes = 64 << 10

// controlTimeout is how long the gateway waits for a decision of the coordinators if the request sets no timeout.
const controlTimeout = 5 * time.Second

var errNoControl = kverr.New(kverr.Unavailable, "this gateway has no way to the coordinators")

// queryHandler is a handler whose query is parsed. ctx has the timeout and the token of the request.
type queryHandler func(ctx context.Context, x *exchange.Exchange, q exchange.Query) error

// withTimeout returns the handler of a call that takes these parameters and timeout=. Without a timeout, it has the usual time.
func (a *Admin) withTimeout(usual time.Duration, do queryHandler, parameters ...string) exchange.Handler {
	if !slices.Contains(parameters, "timeout") {
		parameters = append(parameters, "timeout")
	}
	return func(x *exchange.Exchange, r *http.Request) error {
		q, timeout, err := x.QueryAndTimeout(parameters...)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(a.contextWithToken(r), cmp.Or(timeout, usual))
		defer cancel()
		return do(ctx, x, q)
	}
}

// controlHandler is withTimeout for a call that needs Config.Control.
func (a *Admin) controlHandler(do queryHandler, parameters ...string) exchange.Handler {
	if a.config.Control == nil {
		do = func(context.Context, *exchange.Exchange, exchange.Query) error { return errNoControl }
	}
	return a.withTimeout(controlTimeout, do, parameters...)
}

// contextWithToken returns the context for calls to the coordinators. It has the token of the request, because the gateway's
// own certificate allows no administrative calls.
func (a *Admin) contextWithToken(r *http.Request) context.Context {
	if !a.config.Secure {
		return r.Context() // a plain connection would reveal the token
	}
	return guard.WithToken(r.Context(), exchange.TokenOf(r))
}

// readJSONBody decodes a JSON body of at most maxControlBytes.
func readJSONBody(x *exchange.Exchange, into any, example string) error {
	body, release, err := x.ReadBodyUpTo(maxControlBytes,
		kverr.Newf(kverr.BadRequest, "this call takes a body of at most %d bytes", maxControlBytes))
	defer release()
	if err != nil {
		return err
	}
	return exchange.DecodeJSON(body, into, example)
}

// translateNotFound changes the title of NotFound, because the usual title is about keys.
func translateNotFound(err error) error {
	if kverr.CodeOf(err) == kverr.NotFound {
		return &problem.Refusal{Status: http.StatusNotFound, Code: "not_found", Title: "Not found", Detail: kverr.As(err).Message}
	}
	return err
}
