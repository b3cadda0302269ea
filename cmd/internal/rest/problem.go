package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"github.com/kringdb/kring/cmd/internal/exit"
	"github.com/kringdb/kring/gateway/api"
)

var (
	// ErrUnreachable means that no gateway answered; nothing was changed.
	ErrUnreachable = errors.New("no gateway could be reached (kring dev starts a cluster; --addr or KRING_ADDR says where another is)")
	// ErrOutcomeUnknown means that no answer came after a mutation was sent.
	ErrOutcomeUnknown = errors.New("the change may or may not have happened")
)

// noResponseError is the error of a request that got no answer although a gateway may be reachable. The connection broke,
// the time was up, or the user interrupted the request. errors.Is matches its kind.
type noResponseError struct {
	kind      error // ErrUnreachable or ErrOutcomeUnknown
	connected bool  // there was a connection to at least one gateway
	elapsed   time.Duration
	failures  []error // one for each gateway that was tried
}

// add records a failed attempt of a request that may change something, or not.
func (e *noResponseError) add(r *attemptResult, changes bool) {
	e.connected = e.connected || r.connected
	e.failures = append(e.failures, r.err)
	if r.connected && changes {
		e.kind = ErrOutcomeUnknown
	}
}

func (e *noResponseError) Error() string {
	text := "the connection to the gateway broke before it answered"
	switch {
	case errors.Is(errors.Join(e.failures...), context.Canceled):
		text = "interrupted before the gateway answered"
	case timedOut(e.failures) && e.connected:
		text = fmt.Sprintf("timeout: no answer within %s (--timeout allows more)", e.elapsed.Round(time.Millisecond))
	case timedOut(e.failures):
		text = fmt.Sprintf("timeout: no connection to a gateway within %s", e.elapsed.Round(time.Millisecond))
	}
	if errors.Is(e.kind, ErrOutcomeUnknown) {
		text += "; " + e.kind.Error()
	}
	return text + ": " + strings.ReplaceAll(errors.Join(e.failures...).Error(), "\n", "; ")
}

func (e *noResponseError) Unwrap() []error { return append([]error{e.kind}, e.failures...) }

// timedOut reports whether the last failure, which ended the request, was a timeout.
func timedOut(failures []error) bool {
	var timeout interface{ Timeout() bool }
	return len(failures) > 0 && errors.As(failures[len(failures)-1], &timeout) && timeout.Timeout()
}

// Problem is an error that a gateway returned (RFC 9457).
type Problem struct {
	Type      string `json:"type"`
	Title     string `json:"title"`
	Status    int    `json:"status"`
	Detail    string `json:"detail"`
	Code      string `json:"code"`
	Retryable bool   `json:"retryable"`
	Outcome   string `json:"outcome"` // "none" or "unknown"

	Keys []api.CheckedKey `json:"keys"` // set if the checks of a transaction have failed
	Plan json.RawMessage  `json:"plan"` // set if the operation of a dry run cannot finish
}

func (p *Problem) Error() string {
	text := cmp.Or(p.Detail, p.Title, http.StatusText(p.Status))
	if p.Code == "" {
		if strings.Contains(text, "HTTP request to an HTTPS server") || strings.Contains(text, "port serves HTTPS") {
			return "the port expects HTTPS: write https:// in --addr"
		}
		if cause, known := proxyErrors[p.Status]; known {
			return fmt.Sprintf("a proxy answered %d %s: %s", p.Status, text, cause)
		}
		return fmt.Sprintf("answered %d %s without a code of Kring's: is it a Kring gateway?", p.Status, text)
	}
	return fmt.Sprintf("%s (%d %s)", text, p.Status, p.Code)
}

// proxyErrors explains the statuses with which proxies refuse a request. A gateway adds a code to each of its own.
var proxyErrors = map[int]string{
	http.StatusRequestTimeout: "the request has not arrived within its time limit",
	http.StatusRequestEntityTooLarge: "it limits the size of requests; raise that limit, such as " +
		"nginx's client_max_body_size",
	http.StatusRequestURITooLong:           headerLimitCause,
	http.StatusRequestHeaderFieldsTooLarge: headerLimitCause,
	http.StatusTooManyRequests:             "it limits the rate of requests",
	http.StatusBadGateway: "its gateway is unreachable or has stopped, or the answer's headers exceed the " +
		"proxy's buffer, such as nginx's proxy_buffer_size",
	http.StatusServiceUnavailable: "it can reach no gateway",
	http.StatusGatewayTimeout:     "the gateway has not answered within the proxy's time limit",
}

const headerLimitCause = "it limits the size of keys and headers; raise that limit, such as nginx's " +
	"large_client_header_buffers"

var errUnknownAuthority = errors.New(
	"to trust the gateway's certificate, name the cluster's ca.pem with --ca or KRING_CA")

// Codes of problems that have their own exit codes.
const (
	codeNotFound           = "not_found"
	codePreconditionFailed = "precondition_failed"
)

// maxForeignBytes limits the text of another server in an error.
const maxForeignBytes = 300

// problemOf decodes the body of an error response. If the body is no problem, as from a proxy, it sets the status, and the
// body as the detail if that is a short text.
func problemOf(response *http.Response) *Problem {
	p := &Problem{}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxProblemBytes))
	if err != nil || json.Unmarshal(body, p) != nil {
		p = &Problem{}
		kind, _, _ := mime.ParseMediaType(response.Header.Get("Content-Type")) // none: not text
		if text := strings.TrimSpace(string(body)); len(text) <= maxForeignBytes && (kind == "text/plain" || kind == "") {
			p.Detail = text
		}
	}
	p.Status = response.StatusCode
	switch p.Status {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		p.Retryable = p.Retryable || p.Code == "" // a proxy may choose another gateway the next time
	}
	return p
}

// ExitCode returns the exit code of a command whose call returned err.
func ExitCode(err error) int {
	var p *Problem
	switch {
	case err == nil:
		return exit.OK
	case errors.As(err, &p):
		return p.exitCode()
	case errors.Is(err, ErrOutcomeUnknown):
		return exit.OutcomeUnknown
	}
	return exit.Failed
}

func (p *Problem) exitCode() int {
	switch {
	case p.Outcome == "unknown":
		return exit.OutcomeUnknown
	case p.Code == codeNotFound: // no other 404 counts: it may come from a server that is no gateway
		return exit.NotFound
	case p.Code == codePreconditionFailed:
		return exit.PreconditionFailed
	}
	return exit.Failed
}
