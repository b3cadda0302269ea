package web

import (
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/proto/kverr"
)

// problemTypes is the address at which each code is explained. The type of a problem is this address plus its code.
const problemTypes = "https://github.com/kringdb/kring/blob/main/docs/api.md#error-"

// refusal is an error with an HTTP status, code and title of its own, instead of those of a kverr code. Its outcome is
// always none.
type refusal struct {
	status        int
	code          string // part of the API
	title, detail string
	retryable     bool
	close         bool      // the connection cannot be used again
	plan          *api.Plan // of a dry run
}

func (e *refusal) Error() string { return e.code + ": " + e.detail }

var (
	// errPanic has the outcome unknown, because the panic may have come after the mutation was sent.
	errPanic    = kverr.New(kverr.Internal, "a defect in the gateway; its log has the details under this request id")
	errSlowBody = &refusal{
		status: http.StatusRequestTimeout, code: "slow_body", title: "Request body too slow",
		detail: "the body did not arrive at the least rate asked for; nothing was written", retryable: true, close: true,
	}
)

// rendering is the HTTP form of a kverr code.
type rendering struct {
	status int
	title  string
}

// renderings has every kverr code. 503 always means outcome none, and 504 always means outcome unknown.
var renderings = map[kverr.Code]rendering{
	kverr.Internal:            {http.StatusInternalServerError, "Internal error"},
	kverr.BadRequest:          {http.StatusBadRequest, "Bad request"},
	kverr.NotFound:            {http.StatusNotFound, "No such key"},
	kverr.PreconditionFailed:  {http.StatusPreconditionFailed, "Precondition failed"},
	kverr.KeyTooLong:          {http.StatusRequestURITooLong, "Key too long"},
	kverr.ValueTooLarge:       {http.StatusRequestEntityTooLarge, "Value too large"},
	kverr.NotPrimary:          {http.StatusServiceUnavailable, "Partition is moving"},
	kverr.Busy:                {http.StatusServiceUnavailable, "Busy"},
	kverr.Unavailable:         {http.StatusServiceUnavailable, "Unavailable"},
	kverr.OutcomeUnknown:      {http.StatusGatewayTimeout, "Outcome unknown"},
	kverr.Deadline:            {http.StatusServiceUnavailable, "Out of time"},
	kverr.DiskFull:            {http.StatusInsufficientStorage, "Disk full"},
	kverr.WrongCluster:        {http.StatusServiceUnavailable, "Wrong cluster"},
	kverr.WrongStore:          {http.StatusServiceUnavailable, "Wrong store"},
	kverr.NotLeader:           {http.StatusServiceUnavailable, "No leader"},
	kverr.StaleEpoch:          {http.StatusConflict, "Stale epoch"},
	kverr.RequestTooOld:       {http.StatusServiceUnavailable, "Request too old"},
	kverr.IdempotencyMismatch: {http.StatusUnprocessableEntity, "Idempotency key used for another request"},
	kverr.NotANumber:          {http.StatusConflict, "Not a number"},
	kverr.DifferentTags:       {http.StatusBadRequest, "Different hash tags"},
	kverr.UpgradeFirst:        {http.StatusNotImplemented, "Cluster level too low"},
	kverr.Unauthenticated:     {http.StatusUnauthorized, "Token needed"},
	kverr.Forbidden:           {http.StatusForbidden, "Not allowed"},
	kverr.RateLimited:         {http.StatusTooManyRequests, "Too many requests"},
	kverr.Conflict:            {http.StatusConflict, "Conflict"},
	kverr.Corrupt:             {http.StatusInternalServerError, "Corrupt data"},
	kverr.Canceled:            {statusClientGone, "Client went away"},
}

// statusClientGone is the status of a request whose client has disconnected. No client receives it. It separates such
// requests in the metrics.
const statusClientGone = 499

// fail answers with err. It renders the errors of all handlers.
func (x *exchange) fail(r *http.Request, err error) {
	// The answer has begun. Only a closed connection tells the client that it is incomplete.
	if x.status != 0 {
		panic(http.ErrAbortHandler)
	}
	var p api.Problem
	var refused *refusal
	if errors.As(err, &refused) {
		p = api.Problem{
			Title: refused.title, Status: refused.status, Detail: refused.detail, Code: refused.code,
			Retryable: refused.retryable, Outcome: kverr.OutcomeNone, Plan: refused.plan,
		}
		if refused.close {
			x.Header()["Connection"] = valuesClose
		}
	} else {
		p = x.problemOf(r, kverr.As(err))
	}
	if unmet := (*unmetError)(nil); errors.As(err, &unmet) {
		p.Keys = unmet.keys
	}
	if x.watchLater(r, &p) {
		return
	}
	p.Type = problemTypes + p.Code
	p.RequestID, x.outcome = x.id(), p.Code
	x.writeProblem(&p)
}

func (x *exchange) problemOf(r *http.Request, e *kverr.Error) api.Problem {
	look, ok := renderings[e.Code]
	if !ok {
		look = renderings[kverr.Internal]
	}
	p := api.Problem{
		Title: look.title, Status: look.status, Detail: e.Message, Code: kverr.Name(e.Code),
		Retryable: kverr.Retryable(e.Code), Outcome: kverr.OutcomeOf(e.Code),
	}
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
		x.Header()["Www-Authenticate"] = challenges(r)
	case e.Code == kverr.PreconditionFailed && e.Message != "": // of a transaction
	case e.Code == kverr.PreconditionFailed && e.Version == 0:
		p.Detail = "the key does not exist"
	case e.Code == kverr.PreconditionFailed:
		x.appendETag(e.Version)
		p.Detail = "the current version is " + strconv.FormatUint(e.Version, 10) + unmatchable(r.Header, e.Version)
	case e.Code == kverr.ValueTooLarge:
		x.Header()["Connection"] = valuesClose // the gateway does not read the rest of the body
	case p.Status == http.StatusServiceUnavailable || p.Status == http.StatusTooManyRequests || e.RetryAfter > 0:
		p.Retryable = p.Retryable || e.RetryAfter > 0
		x.text = strconv.AppendInt(x.text, retryAfterSeconds(e.RetryAfter), 10)
		x.field("Retry-After")
	case p.Status == http.StatusInternalServerError:
		x.server.core.Log.Error("answered with an error", "request_id", x.id(), "method", r.Method, "error", e)
	}
	return p
}

// retryAfterSeconds rounds up to whole seconds, at least one.
func retryAfterSeconds(d time.Duration) int64 {
	return max(1, int64((d+time.Second-1)/time.Second))
}

var valuesProblem = []string{"application/problem+json"}

func (x *exchange) writeProblem(p *api.Problem) {
	body, err := json.Marshal(p)
	if err != nil { // strings, numbers and booleans always encode
		panic(err)
	}
	body = append(body, '\n')
	header := x.Header()
	delete(header, "Content-Security-Policy")
	header["Content-Type"] = valuesProblem
	header["Cache-Control"] = valuesNoCache
	x.text = strconv.AppendInt(x.text, int64(len(body)), 10)
	x.field("Content-Length")
	x.WriteHeader(p.Status)
	x.send(body)
}

// send writes a body after its header was sent. If that fails, the client has disconnected. net/http then closes the
// connection, so send only counts the failure.
func (x *exchange) send(body []byte) {
	if _, err := x.Write(body); err != nil {
		x.server.metrics.unsent.Inc()
	}
}
