// Package problem has the errors of REST, and their form as problem+json (RFC 9457).
package problem

import (
	"bytes"
	"encoding/json"
	"net/http"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/proto/kverr"
)

// TypeURLPrefix is the address at which each code is explained. The type of a problem is this address plus its code.
const TypeURLPrefix = "https://github.com/kringdb/kring/blob/main/docs/api.md#error-"

// Refusal is an error with an HTTP status, code and title of its own, instead of those of a kverr code. Its outcome is
// always none.
type Refusal struct {
	Status        int
	Code          string // part of the API
	Title, Detail string
	Retryable     bool
	CloseConn     bool         // the connection cannot be used again
	Plan          *api.Preview // set for a dry run
}

func (r *Refusal) Error() string { return r.Code + ": " + r.Detail }

// httpStatus is the HTTP form of a kverr code.
type httpStatus struct {
	status int
	title  string
}

// statusByCode has every kverr code. 503 always means outcome none, and 504 always means outcome unknown.
var statusByCode = map[kverr.Code]httpStatus{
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
	kverr.ReadOnly:            {http.StatusConflict, "Cluster is read-only"},
	kverr.Conflict:            {http.StatusConflict, "Conflict"},
	kverr.Corrupt:             {http.StatusInternalServerError, "Corrupt data"},
	kverr.Canceled:            {statusClientGone, "Client went away"},
}

// statusClientGone is the status of a request whose client has disconnected. No client receives it. It separates such
// requests in the metrics.
const statusClientGone = 499

// UnmetConditions is the error of a transaction whose conditions do not hold.
type UnmetConditions struct {
	Cause *kverr.Error
	Keys  []api.CheckedKey
	// AppendKey appends the JSON of one of Keys with its value; nil: they have no values.
	AppendKey func(to *jsonout.Text, i int)
}

func (c *UnmetConditions) Error() string { return c.Cause.Error() }

func (c *UnmetConditions) Unwrap() error { return c.Cause }

// NoRoute is the error for a path at which nothing is served.
var NoRoute error = &Refusal{
	Status: http.StatusNotFound, Code: "no_route", Title: "No such resource",
	Detail: "nothing is served at this path; / lists what is",
}

// FromError returns the problem of a kverr error.
func FromError(e *kverr.Error) api.Problem {
	look, ok := statusByCode[e.Code]
	if !ok {
		look = statusByCode[kverr.Internal]
	}
	return api.Problem{
		Title: look.title, Status: look.status, Detail: e.Message, Code: kverr.Name(e.Code),
		Retryable: kverr.Retryable(e.Code), Outcome: kverr.OutcomeOf(e.Code),
	}
}

// Encode sets the type of a problem, and returns it as the body of an answer.
func Encode(p *api.Problem) []byte {
	p.Type = TypeURLPrefix + p.Code
	body, err := json.Marshal(p)
	if err != nil { // strings, numbers and booleans always encode
		panic(err)
	}
	return append(body, '\n')
}

// Text is Encode for a problem with these keys.
func (c *UnmetConditions) Text(p *api.Problem) *jsonout.Text {
	if c.AppendKey == nil {
		p.Keys = c.Keys
		return &jsonout.Text{JSON: Encode(p)}
	}
	text, separator := &jsonout.Text{JSON: bytes.TrimSuffix(Encode(p), []byte("}\n"))}, `,"keys":[`
	for i := range c.Keys {
		text.JSON, separator = append(text.JSON, separator...), ","
		c.AppendKey(text, i)
	}
	text.JSON = append(text.JSON, "]}\n"...)
	return text
}
