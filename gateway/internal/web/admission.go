package web

import (
	"context"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
)

// A request for keys meets admission twice. refuseEarly sees only its header, so that a refusal costs little. enter
// follows the body and any wait=, so that neither a slow upload nor a long poll takes the place of another request.

func callerOf(r *http.Request) admission.Caller {
	return admission.Caller{Client: core.ClientName(tokenOf(r), r.RemoteAddr)}
}

func isWrite(r *http.Request) bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// enter waits for the turn of a request with this cost. It returns the context for the calls to the cluster, which ends
// after timeout; 0: the default. The turn ends with the header of the answer, or with that context.
func (srv *Server) enter(x *exchange, r *http.Request, timeout time.Duration, cost int) (context.Context, context.CancelFunc, error) {
	ctx, cancel := srv.limit(r, timeout)
	var err error
	x.ticket, err = srv.core.Admission.Enter(ctx, isWrite(r), admission.Request{Caller: callerOf(r), Cost: cost})
	if err != nil {
		cancel()
		return nil, nil, err
	}
	return ctx, func() {
		x.ticket.Leave()
		cancel()
	}, nil
}

// dropBytes is the largest body that the gateway reads and drops to keep the connection of a refused request. A new
// connection costs about as much.
const dropBytes = 256 << 10

// refuseEarly refuses a request for one key if its client is overloading the cluster. It reports whether it has answered.
func (srv *Server) refuseEarly(x *exchange, r *http.Request) bool {
	if !srv.core.Admission.Sheds() {
		return false
	}
	forKey := strings.HasPrefix(r.URL.Path, keyPrefix) || strings.HasPrefix(r.URL.Path, keyBase64Prefix)
	if !forKey || strings.Contains(r.URL.RawQuery, "wait=") || !srv.core.Admission.Refuses(isWrite(r), callerOf(r)) {
		return false
	}
	if r.ContentLength > 0 && r.ContentLength <= dropBytes && r.Header["Expect"] == nil {
		x.dropBody(r)
	}
	x.fail(r, core.ErrOverload)
	return true
}

// dropBody reads the body without keeping it. If that fails, the connection ends after the answer.
func (x *exchange) dropBody(r *http.Request) {
	b := bodyReader{server: x.server, exchange: x, started: time.Now(), control: http.NewResponseController(x.ResponseWriter)}
	if b.allow(int(r.ContentLength)) != nil {
		return
	}
	if _, err := io.Copy(io.Discard, r.Body); err == nil && b.setDeadline(time.Time{}) == nil {
		x.body = bodyDone
	}
}
