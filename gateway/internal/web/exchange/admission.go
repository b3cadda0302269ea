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
	"github.com/kringdb/kring/ring/client"
)

// A request waits for each scarce thing when it needs it: for a slot among the requests in flight, for the memory of
// its body, at a gate, and for the memory of its answer. The gate follows the body and any wait=, so that neither a
// slow upload nor a long poll takes the slot of another request.

// IsWrite reports whether a request waits at the gate for writes.
func IsWrite(r *http.Request) bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// admissionRequest describes the request to a gate or a budget.
func (x *Exchange) admissionRequest(caller admission.Caller, cost int) admission.Request {
	r := admission.Request{Caller: caller, Cost: cost, PriorWait: x.connWait + x.budgetWait}
	if x.Conn != nil {
		r.CallerGone = x.Conn.ClientGone
	}
	return r
}

// AwaitBudget waits until a budget has room for the request. The wait uses up a part of the request's timeout.
func (x *Exchange) AwaitBudget(b *core.Budget, caller admission.Caller, cost int) (ticket admission.Ticket, err error) {
	if b.Resize(&ticket, caller, cost, false) {
		return ticket, nil
	}
	err = x.waitInQueue(x.admissionRequest(caller, cost), func(ctx context.Context, r admission.Request) (err error) {
		ticket, err = b.Enter(ctx, r)
		return err
	})
	return ticket, err
}

// AwaitMemory is AwaitBudget for further bytes of a charge.
func (x *Exchange) AwaitMemory(c *core.MemoryCharge, bytes int) error {
	return x.waitInQueue(x.admissionRequest(x.Caller, bytes), c.WaitAdd)
}

func (x *Exchange) waitInQueue(r admission.Request, wait func(context.Context, admission.Request) error) error {
	began := time.Now()
	if timeout := x.declaredTimeout(); timeout > 0 {
		r.Deadline = began.Add(timeout - x.budgetWait)
	}
	if x.Conn != nil && x.bodyState != bodyDone { // the end of the client's data waits behind the body
		r.CallerGone = x.Conn.ClientGoneDuringUpload(began)
	}
	err := wait(x.Request.Context(), r)
	x.budgetWait += time.Since(began)
	return err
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

// AwaitAdmission waits for the turn of a request with this cost. It returns the context for the calls to the cluster, which ends
// after timeout; 0: the default. The turn ends with the header of the answer, or with that context.
func (x *Exchange) AwaitAdmission(timeout time.Duration, cost int) (context.Context, context.CancelFunc, error) {
	return x.awaitAdmission(x.Context(), timeout, cost)
}

// UseListingGate is the cost that selects the gate for listings and counts.
const UseListingGate = -1

func (x *Exchange) awaitAdmission(ctx context.Context, timeout time.Duration, cost int) (context.Context, func(), error) {
	if timeout > 0 {
		timeout = max(timeout-x.budgetWait, time.Millisecond)
	}
	ctx, cancel := x.withTimeout(ctx, timeout)
	kind, r := core.KindOf(IsWrite(x.Request)), x.admissionRequest(x.Caller, cost)
	if cost == UseListingGate {
		kind = admission.Listing
	}
	if _, declared := ctx.Deadline(); !declared {
		r.MaxStall = client.DefaultTimeout
	}
	turn, err := x.pool.core.Admission.Enter(ctx, kind, x.Key, r)
	if err != nil {
		cancel()
		return nil, nil, err
	}
	x.turn = turn
	return admission.WithTurn(ctx, turn), func() {
		turn.End()
		cancel()
	}, nil
}

// ReleaseAdmission ends the request's turn, because it begins to wait for something else.
func (x *Exchange) ReleaseAdmission() { x.turn.Leave() }

// AdmitAndRead is core.ReadMetered in the request's turn. The result replaces what x.Memory has held.
func AdmitAndRead[T any](x *Exchange, timeout time.Duration, cost int, read core.MeteredReader[T]) (T, error) {
	x.Memory.Close()
	x.Memory.Caller = x.Caller
	wait := func(bytes int) error { return x.AwaitMemory(&x.Memory, bytes) }
	return core.ReadMetered(x.Context(), &x.Memory, wait, func(ctx context.Context) (none T, _ int, _ error) {
		ctx, cancel, err := x.awaitAdmission(ctx, timeout, cost)
		if err != nil {
			return none, 0, err
		}
		defer cancel()
		return read(ctx)
	})
}

// DiscardBody reads the body of a flood's request without keeping it. After any other refusal, with a large body, or if the read
// fails, the connection ends after the answer.
func (x *Exchange) DiscardBody(refusal error) {
	r := x.Request
	if refusal != error(core.ErrOverload) || r.ContentLength <= 0 || r.ContentLength > httpconn.MaxRefusedBodyBytes || r.Header["Expect"] != nil { //nolint:errorlint // Is compares only codes
		return
	}
	b := bodyReader{exchange: x, started: time.Now(), control: http.NewResponseController(x.ResponseWriter)}
	if b.setDeadlineForSize(int(r.ContentLength)) != nil {
		return
	}
	if _, err := io.Copy(io.Discard, r.Body); err == nil && b.setDeadline(time.Time{}) == nil {
		x.bodyState = bodyDone
	}
}

// RefuseIfFlooding returns core.ErrOverload after a pause, if the request's client overloads the nodes of the key.
func (x *Exchange) RefuseIfFlooding(key []byte) error {
	r := x.admissionRequest(x.Caller, admission.Cost(1, int(max(x.Request.ContentLength, 0))))
	pause, refused := x.pool.core.Admission.ShouldRefuse(IsWrite(x.Request), key, &r, false)
	if !refused {
		return nil
	}
	x.DiscardBody(core.ErrOverload)
	backoff.Sleep(x.Request.Context(), pause)
	return core.ErrOverload
}

func noop() {}

// Context returns the context of the request, for calls that use the shares of its client.
func (x *Exchange) Context() context.Context {
	return admission.WithCaller(x.Request.Context(), x.Caller)
}

// withTimeout returns the context for the request's calls to the cluster. The timeout starts now. If neither the request nor
// the configuration sets one, the Go client applies its own. withTimeout then returns the context of the request,
// which needs no timer and no goroutine.
func (x *Exchange) withTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout == 0 {
		timeout = x.pool.core.Limits.DefaultTimeout
	}
	if timeout == 0 {
		return ctx, noop
	}
	return context.WithTimeout(ctx, timeout)
}
