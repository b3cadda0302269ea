package exchange

import (
	"errors"
	"net/http"
	"strconv"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/proto/kverr"
)

var (
	// errPanic has the outcome unknown, because the panic may have come after the mutation was sent.
	errPanic    = kverr.New(kverr.Internal, "a defect in the gateway; its log has the details under this request id")
	errSlowBody = &problem.Refusal{
		Status: http.StatusRequestTimeout, Code: "slow_body", Title: "Request body too slow",
		Detail: "the body did not arrive at the least rate asked for; nothing was written", Retryable: true, CloseConn: true,
	}
)

// Fail answers with err. It renders the errors of all handlers.
func (x *Exchange) Fail(err error) {
	// The answer has begun. Only a closed connection tells the client that it is incomplete.
	if x.Status != 0 {
		x.ObserveBrokenAnswer(err)
		panic(http.ErrAbortHandler)
	}
	var p api.Problem
	if refused, ok := errors.AsType[*problem.Refusal](err); ok {
		p = api.Problem{
			Title: refused.Title, Status: refused.Status, Detail: refused.Detail, Code: refused.Code,
			Retryable: refused.Retryable, Outcome: kverr.OutcomeNone, Plan: refused.Plan,
		}
		if refused.CloseConn {
			x.CloseAfterAnswer()
		}
	} else {
		p = x.problemOf(kverr.As(err))
	}
	if x.sendWatchRetry(&p) {
		return
	}
	p.RequestID, x.Outcome = x.ID(), p.Code
	delete(x.Header(), "Content-Security-Policy")
	if unmet, ok := errors.AsType[*problem.UnmetConditions](err); ok {
		x.AnswerText(p.Status, "application/problem+json", unmet.Text(&p))
		return
	}
	x.AnswerWithType(p.Status, "application/problem+json", problem.Encode(&p))
}

func (x *Exchange) problemOf(e *kverr.Error) api.Problem {
	p, r := problem.FromError(e), x.Request
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		p.Outcome = kverr.OutcomeNone
		if e.Code == kverr.OutcomeUnknown { // a read has no effect that could be unknown
			p.Status = http.StatusServiceUnavailable
		}
	}
	switch {
	case e.Code == kverr.NotFound && e.Message == "":
		p.Detail = "the key does not exist"
	case e.Code == kverr.Unauthenticated:
		x.Header()["Www-Authenticate"] = authChallenges(r)
	case e.Code == kverr.PreconditionFailed && e.Message != "": // a transaction has failed
	case e.Code == kverr.PreconditionFailed && e.Version == 0:
		p.Detail = "the key does not exist"
	case e.Code == kverr.PreconditionFailed:
		x.SetETag(e.Version)
		p.Detail = "the current version is " + strconv.FormatUint(e.Version, 10) + explainUnmatchableTag(r.Header, e.Version)
	case e.Code == kverr.ValueTooLarge:
		x.CloseAfterAnswer() // the gateway does not read the rest of the body
	case p.Status == http.StatusServiceUnavailable || p.Status == http.StatusTooManyRequests || e.RetryAfter > 0:
		p.Retryable = p.Retryable || e.RetryAfter > 0
		x.SetSecondsHeader("Retry-After", e.RetryAfter)
	case p.Status == http.StatusInternalServerError:
		x.pool.core.Log.Error("answered with an error", "request_id", x.ID(), "method", r.Method, "error", e)
	}
	return p
}
