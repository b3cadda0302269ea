package exchange

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/socket"
)

// A request waits for each scarce thing when it needs it: for a place among the requests in flight, for the memory of its
// body, at a gate, and for the memory of its answer. The gate follows the body and any wait=, so that neither a slow upload
// nor a long poll takes the place of another request.

// IsWrite reports whether a request waits at the gate for writes.
func IsWrite(r *http.Request) bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// turn describes the request to a gate or a budget.
func (x *Exchange) turn(caller admission.Caller, cost int) admission.Request {
	r := admission.Request{Caller: caller, Cost: cost, Waited: x.inLobby + x.queued}
	if x.Conn != nil {
		r.Gone = x.Conn.Gone
	}
	return r
}

// Await waits until a budget has room for the request. The wait uses up a part of the request's timeout.
func (x *Exchange) Await(b *core.Budget, caller admission.Caller, cost int) (ticket admission.Ticket, err error) {
	if b.Resize(&ticket, caller, cost, false) {
		return ticket, nil
	}
	r, began := x.turn(caller, cost), time.Now()
	if timeout := x.declaredTimeout(); timeout > 0 {
		r.Deadline = began.Add(timeout - x.queued)
	}
	if x.Conn != nil && x.body != bodyDone { // the end of the client's data waits behind the body
		r.Gone = x.Conn.GoneBehindBody(began)
	}
	ticket, err = b.Enter(x.Request.Context(), r)
	x.queued += time.Since(began)
	return ticket, err
}

// declaredTimeout returns the timeout of the request; 0: none. The handler reports a malformed one.
func (x *Exchange) declaredTimeout() time.Duration {
	limits := &x.pool.core.Limits
	text := cmp.Or(x.Request.URL.Query().Get("timeout"), x.Request.Header.Get("Request-Timeout"))
	if timeout, err := ParseTimeout("", text, limits.MaxTimeout); err == nil {
		return timeout
	}
	return cmp.Or(x.DefaultTimeout, limits.DefaultTimeout)
}

// AwaitAnswer waits until the gateway has memory for an answer of this size, and holds it until x is finished.
func (x *Exchange) AwaitAnswer(size int) (err error) {
	x.answer.Skip()
	x.answer, err = x.Await(x.pool.core.Answers, x.Caller, size)
	return err
}

// holdAnswer is AwaitAnswer for values that the gateway has read. It does not wait, and reports whether there was room.
func (x *Exchange) holdAnswer(size int) bool {
	return x.pool.core.Answers.Grow(&x.answer, x.Caller, core.Counted(size))
}

// Enter waits for the turn of a request with this cost. It returns the context for the calls to the cluster, which ends
// after timeout; 0: the default. The turn ends with the header of the answer, or with that context.
func (x *Exchange) Enter(timeout time.Duration, cost int) (context.Context, context.CancelFunc, error) {
	return x.enter(timeout, func(ctx context.Context) (admission.Ticket, error) {
		return x.pool.core.Admission.Enter(ctx, IsWrite(x.Request), x.turn(x.Caller, cost))
	})
}

// EnterListing is Enter for a listing or a count.
func (x *Exchange) EnterListing(timeout time.Duration, cost int) (context.Context, context.CancelFunc, error) {
	return x.enter(timeout, func(ctx context.Context) (admission.Ticket, error) {
		return x.pool.core.Admission.EnterListing(ctx, x.turn(x.Caller, cost))
	})
}

func (x *Exchange) enter(timeout time.Duration, gate func(context.Context) (admission.Ticket, error)) (context.Context, context.CancelFunc, error) {
	if timeout > 0 {
		timeout = max(timeout-x.queued, time.Millisecond)
	}
	ctx, cancel := x.limit(timeout)
	var err error
	x.ticket, err = gate(ctx)
	if err != nil {
		cancel()
		return nil, nil, err
	}
	return ctx, func() {
		x.ticket.Leave()
		cancel()
	}, nil
}

// Fetch makes a call in the request's turn, and holds the memory for the values that it returns. If they do not fit, fetch
// drops them, waits for their memory and calls again. If the client already waits for such memory, a call that returns
// values waits before it reads.
func (x *Exchange) Fetch(timeout time.Duration, cost int, values bool, call func(context.Context) (size int, err error), drop func()) error {
	size := 0
	if answers := x.pool.core.Answers; values && answers.Stats().Waiting > 0 {
		_, size = answers.Share(x.Caller)
	}
	return x.fetch(size, func() (context.Context, context.CancelFunc, error) { return x.Enter(timeout, cost) }, call, drop)
}

// FetchPage is Fetch for a page of a listing, which needs up to most bytes while call collects it.
func (x *Exchange) FetchPage(timeout time.Duration, most int, call func(context.Context) (int, error), drop func()) error {
	enter := func() (context.Context, context.CancelFunc, error) { return x.EnterListing(timeout, core.ListingCost) }
	return x.fetch(0, enter, func(ctx context.Context) (size int, err error) {
		err = x.pool.core.Reads.RunPage(ctx, most, func() { drop(); x.ticket.Skip() }, func(ctx context.Context) (err error) {
			size, err = call(ctx)
			return err
		})
		return size, err
	}, drop)
}

func (x *Exchange) fetch(
	size int, enter func() (context.Context, context.CancelFunc, error), call func(context.Context) (int, error), drop func(),
) error {
	for { // it repeats only while the values grow
		if err := x.AwaitAnswer(size); err != nil {
			return err
		}
		ctx, cancel, err := enter()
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

// DropBody reads the body of a flood's request without keeping it. After any other refusal, with a large body, or if the read
// fails, the connection ends after the answer.
func (x *Exchange) DropBody(refusal error) {
	r := x.Request
	if refusal != error(core.ErrOverload) || r.ContentLength <= 0 || r.ContentLength > httpconn.DropBytes || r.Header["Expect"] != nil { //nolint:errorlint // Is compares only codes
		return
	}
	b := bodyReader{exchange: x, started: time.Now(), control: http.NewResponseController(x.ResponseWriter)}
	if b.allow(int(r.ContentLength)) != nil {
		return
	}
	if _, err := io.Copy(io.Discard, r.Body); err == nil && b.setDeadline(time.Time{}) == nil {
		x.body = bodyDone
	}
}

// Refuse returns core.ErrOverload after a pause. The time that the request has already waited is a part of the pause.
func (x *Exchange) Refuse(pause time.Duration) error {
	x.DropBody(core.ErrOverload)
	if x.Conn != nil {
		pause -= max(x.inLobby, socket.Age(socket.Of(x.Conn)))
	}
	backoff.Pause(x.Request.Context(), pause)
	return core.ErrOverload
}

func nothing() {}

// Context returns the context of the request, for calls that use the shares of its client.
func (x *Exchange) Context() context.Context {
	return admission.WithCaller(x.Request.Context(), x.Caller)
}

// limit returns the context for the request's calls to the cluster. The timeout starts now. If neither the request nor
// the configuration sets one, the Go client applies its own. limit then returns the context of the request, which needs
// no timer and no goroutine.
func (x *Exchange) limit(timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		timeout = x.pool.core.Limits.DefaultTimeout
	}
	if timeout == 0 {
		return x.Context(), nothing
	}
	return context.WithTimeout(x.Context(), timeout)
}
