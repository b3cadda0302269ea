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

// call is a handler whose query is parsed. ctx has the timeout and the token of the request.
type call func(ctx context.Context, x *exchange.Exchange, q exchange.Query) error

// within returns the handler of a call that takes these parameters and timeout=. Without a timeout, it has the usual time.
func (a *Admin) within(usual time.Duration, do call, parameters ...string) exchange.Handler {
	if !slices.Contains(parameters, "timeout") {
		parameters = append(parameters, "timeout")
	}
	return func(x *exchange.Exchange, r *http.Request) error {
		q, timeout, err := x.TimedQuery(parameters...)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(a.forwarding(r), cmp.Or(timeout, usual))
		defer cancel()
		return do(ctx, x, q)
	}
}

// ask is within for a call that needs Config.Control.
func (a *Admin) ask(do call, parameters ...string) exchange.Handler {
	if a.config.Control == nil {
		do = func(context.Context, *exchange.Exchange, exchange.Query) error { return errNoControl }
	}
	return a.within(controlTimeout, do, parameters...)
}

// forwarding returns the context for calls to the coordinators. It has the token of the request, because the gateway's
// own certificate allows no administrative calls.
func (a *Admin) forwarding(r *http.Request) context.Context {
	if !a.config.Secure {
		return r.Context() // a plain connection would reveal the token
	}
	return guard.WithToken(r.Context(), exchange.TokenOf(r))
}

// readControl decodes a JSON body of at most maxControlBytes.
func readControl(x *exchange.Exchange, into any, example string) error {
	body, release, err := x.ReadBodyUpTo(maxControlBytes,
		kverr.Newf(kverr.BadRequest, "this call takes a body of at most %d bytes", maxControlBytes))
	defer release()
	if err != nil {
		return err
	}
	return exchange.DecodeJSON(body, into, example)
}

// refusedControl changes the title of NotFound, because the usual title is about keys.
func refusedControl(err error) error {
	if kverr.CodeOf(err) == kverr.NotFound {
		return &problem.Refusal{Status: http.StatusNotFound, Code: "not_found", Title: "Not found", Detail: kverr.As(err).Message}
	}
	return err
}

// explainLevel replaces the error of a call that needs a higher cluster level, because older coordinators lack the call.
func (a *Admin) explainLevel(err error, whatNeeds string, level uint32) error {
	if t := a.core.Client.Table(); t != nil && t.Settings.Level < level {
		return kverr.Newf(kverr.UpgradeFirst, "%s cluster level %d, and the level is %d: once all members run this release, "+
			"run 'kring level raise'", whatNeeds, level, t.Settings.Level)
	}
	return err
}
