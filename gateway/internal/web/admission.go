package web

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/socket"
)

// A request waits for each scarce thing when it needs it: for a place among the requests in flight, for the memory of its
// body, at a gate, and for the memory of its answer. The gate follows the body and any wait=, so that neither a slow upload
// nor a long poll takes the place of another request. refuseEarly sees only the header, so that a refusal costs little.

// clientOf returns the name under which a request waits. Probes and calls about the cluster have a share of their own.
func (srv *Server) clientOf(r *http.Request) string {
	client := core.ClientName(tokenOf(r), srv.proxies.senderOf(r))
	if needOf(r.Method, r.URL.Path) != needsKeys {
		return "cluster " + client
	}
	return client
}

func isWrite(r *http.Request) bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// turn describes the request to a gate or a budget.
func (x *exchange) turn(caller admission.Caller, cost int) admission.Request {
	r := admission.Request{Caller: caller, Cost: cost, Waited: x.inLobby + x.queued}
	if x.conn != nil {
		r.Gone = x.conn.Gone
	}
	return r
}

// await waits until a budget has room for the request. The wait uses up a part of the request's timeout.
func (x *exchange) await(b *core.Budget, caller admission.Caller, cost int) (ticket admission.Ticket, err error) {
	if b.Resize(&ticket, caller, cost, false) {
		return ticket, nil
	}
	r, began := x.turn(caller, cost), time.Now()
	if timeout := x.declaredTimeout(); timeout > 0 {
		r.Deadline = began.Add(timeout - x.queued)
	}
	if x.conn != nil && x.body != bodyDone { // the end of the client's data waits behind the body
		r.Gone = x.conn.GoneBehindBody(began)
	}
	ticket, err = b.Enter(x.request.Context(), r)
	x.queued += time.Since(began)
	return ticket, err
}

// declaredTimeout returns the timeout of the request; 0: none. The handler reports a malformed one.
func (x *exchange) declaredTimeout() time.Duration {
	limits := &x.server.core.Limits
	text := cmp.Or(x.request.URL.Query().Get("timeout"), x.request.Header.Get("Request-Timeout"))
	if timeout, err := parseTimeout("", text, limits.MaxTimeout); err == nil {
		return timeout
	}
	return limits.DefaultTimeout
}

// awaitAnswer waits until the gateway has memory for an answer of this size, and holds it until x is finished.
func (x *exchange) awaitAnswer(size int) (err error) {
	x.answer.Skip()
	x.answer, err = x.await(x.server.core.Answers, x.caller, size)
	return err
}

// holdAnswer is awaitAnswer for values that the gateway has read. It does not wait, and reports whether there was room.
func (x *exchange) holdAnswer(size int) bool {
	if size <= core.SmallValue {
		size = 0
	}
	return x.server.core.Answers.Resize(&x.answer, x.caller, size, false)
}

// enter waits for the turn of a request with this cost. It returns the context for the calls to the cluster, which ends
// after timeout; 0: the default. The turn ends with the header of the answer, or with that context.
func (srv *Server) enter(x *exchange, r *http.Request, timeout time.Duration, cost int) (context.Context, context.CancelFunc, error) {
	if timeout > 0 {
		timeout = max(timeout-x.queued, time.Millisecond)
	}
	ctx, cancel := srv.limit(r, timeout)
	var err error
	x.ticket, err = srv.core.Admission.Enter(ctx, isWrite(r), x.turn(x.caller, cost))
	if err != nil {
		cancel()
		return nil, nil, err
	}
	return ctx, func() {
		x.ticket.Leave()
		cancel()
	}, nil
}

// fetch makes a call in the request's turn, and holds the memory for the values that it returns. If they do not fit, fetch
// drops them, waits for their memory and calls again. If the client already waits for such memory, a call that returns
// values waits before it reads.
func (x *exchange) fetch(timeout time.Duration, cost int, values bool, call func(context.Context) (size int, err error), drop func()) error {
	size := 0
	if answers := x.server.core.Answers; values && answers.Stats().Waiting > 0 {
		_, size = answers.Share(x.caller)
	}
	for { // it repeats only while the values grow
		if err := x.awaitAnswer(size); err != nil {
			return err
		}
		ctx, cancel, err := x.server.enter(x, x.request, timeout, cost)
		if err != nil {
			return err
		}
		size, err = call(ctx)
		cancel()
		if err != nil || x.holdAnswer(size) {
			return err
		}
		drop()
	}
}

// refuseEarly refuses a request for one key if its client is overloading the cluster. It reports whether it has answered.
func (srv *Server) refuseEarly(x *exchange, r *http.Request) bool {
	if !srv.core.Admission.Floods() {
		return false
	}
	forKey := strings.HasPrefix(r.URL.Path, keyPrefix) || strings.HasPrefix(r.URL.Path, keyBase64Prefix)
	if !forKey || strings.Contains(r.URL.RawQuery, "wait=") {
		return false
	}
	pause, refused := srv.core.Admission.Refuses(isWrite(r), x.caller, false)
	if !refused {
		return false
	}
	x.dropBody(core.ErrOverload)
	if x.conn != nil {
		pause -= max(x.inLobby, socket.Age(socket.Of(x.conn)))
	}
	backoff.Pause(r.Context(), pause)
	x.fail(r, core.ErrOverload)
	return true
}

// dropBody reads the body of a flood's request without keeping it. After any other refusal, with a large body, or if the read
// fails, the connection ends after the answer.
func (x *exchange) dropBody(refusal error) {
	r := x.request
	if refusal != error(core.ErrOverload) || r.ContentLength <= 0 || r.ContentLength > httpconn.DropBytes || r.Header["Expect"] != nil { //nolint:errorlint // Is compares only codes
		return
	}
	b := bodyReader{server: x.server, exchange: x, started: time.Now(), control: http.NewResponseController(x.ResponseWriter)}
	if b.allow(int(r.ContentLength)) != nil {
		return
	}
	if _, err := io.Copy(io.Discard, r.Body); err == nil && b.setDeadline(time.Time{}) == nil {
		x.body = bodyDone
	}
}

// clientInLobby is clientOf for a request whose token is not checked yet. An invented token names no client.
func (srv *Server) clientInLobby(r *http.Request) string {
	if token := tokenOf(r); token != "" && srv.core.Caller(token).Check() != nil {
		return core.ClientName("", srv.proxies.senderOf(r))
	}
	return srv.clientOf(r)
}
