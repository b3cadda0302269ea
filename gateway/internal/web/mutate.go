package web

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

var (
	valuesTrue = []string{"true"}
	valuesText = []string{"text/plain; charset=utf-8"}
)

// putKey serves PUT, and POST with a value. It checks everything else before it reads the body. The request's timeout
// starts after the body has arrived, because the body has a deadline of its own.
func (srv *Server) putKey(x *exchange, r *http.Request) error {
	m, err := srv.parseMutation(r, "ttl", lockParameter)
	if err != nil {
		return err
	}
	if len(r.Header["Content-Range"]) > 0 {
		return kverr.New(kverr.BadRequest, "Content-Range: a value is written whole or not at all")
	}
	ttl, err := m.ttl()
	if err != nil {
		return err
	}
	attributes, some, err := parseAttributes(r.Header)
	if err != nil {
		return err
	}
	if some {
		m.options = append(m.options, client.WithAttributes(attributes))
	}
	if ttl > 0 {
		m.options = append(m.options, client.TTL(ttl))
	}
	body, release, err := srv.readBody(x, r)
	defer release()
	if err != nil {
		return err
	}
	m.identify(r, func(h *fingerprint) {
		h.number(int64(ttl))
		h.attributes(&attributes)
		h.bytes(body)
	})
	x.waits = time.Now()
	ctx, cancel, err := srv.enter(x, r, m.timeout, admission.Cost(1, len(body)))
	if err != nil {
		return err
	}
	defer cancel()
	return srv.unlessLocked(ctx, x, &m, func() error { return srv.storeValue(ctx, x, &m, body) })
}

// storeValue writes the value of a PUT, and answers.
func (srv *Server) storeValue(ctx context.Context, x *exchange, m *mutation, body []byte) error {
	result, err := srv.keys.Put(ctx, m.key, body, append(m.options, client.WantExisted())...)
	x.node = time.Since(x.waits)
	x.appendOrigin(&result)
	if err != nil {
		return err
	}
	x.appendETag(result.Version)
	if result.Existed {
		x.WriteHeader(http.StatusNoContent)
	} else {
		x.WriteHeader(http.StatusCreated)
	}
	return nil
}

// deleteKey serves DELETE. The answer does not say whether the key existed, so a repeated DELETE gets the same answer.
func (srv *Server) deleteKey(x *exchange, r *http.Request) error {
	m, err := srv.parseMutation(r)
	if err == nil {
		err = x.noBody(r)
	}
	if err != nil {
		return err
	}
	m.identify(r, func(*fingerprint) {})
	ctx, cancel, err := srv.enter(x, r, m.timeout, 1)
	if err != nil {
		return err
	}
	defer cancel()
	result, err := srv.core.Client.Delete(ctx, m.key, m.options...)
	x.node = time.Since(x.started)
	x.appendOrigin(&result)
	if err != nil {
		return err
	}
	x.WriteHeader(http.StatusNoContent)
	return nil
}

// postKey serves POST. With a body and without incr=, it stores the value as PUT does. With incr=, the answer's body is
// the new number in decimal, as a GET would return it.
func (srv *Server) postKey(x *exchange, r *http.Request) error {
	if !r.URL.Query().Has("incr") && x.hasBody(r) {
		return srv.putKey(x, r)
	}
	m, err := srv.parseMutation(r, "incr", "ttl")
	if err == nil {
		err = x.noBody(r)
	}
	if err != nil {
		return err
	}
	delta, err := m.delta()
	if err != nil {
		return err
	}
	ttl, err := m.ttl()
	if err != nil {
		return err
	}
	if ttl > 0 {
		m.options = append(m.options, client.TTLIfNew(ttl))
	}
	m.identify(r, func(h *fingerprint) {
		h.number(delta)
		if ttl > 0 { // without a TTL, the hash must equal that of older gateways
			h.number(int64(ttl))
		}
	})
	ctx, cancel, err := srv.enter(x, r, m.timeout, 1)
	if err != nil {
		return err
	}
	defer cancel()
	number, result, err := srv.core.Client.Incr(ctx, m.key, delta, m.options...)
	x.node = time.Since(x.started)
	x.appendOrigin(&result)
	if err != nil {
		return err
	}
	x.appendETag(result.Version)
	body := strconv.AppendInt(nil, number, 10)
	header := x.Header()
	header["Content-Type"], header["Cache-Control"] = valuesText, valuesNoCache
	x.appendLength(uint64(len(body)))
	x.WriteHeader(http.StatusOK)
	x.send(body)
	return nil
}

// hasBody reports whether the request has a body with at least one byte. Some clients announce a chunked body and send none.
func (x *exchange) hasBody(r *http.Request) bool {
	if r.ContentLength >= 0 {
		return r.ContentLength > 0
	}
	control, c := http.NewResponseController(x.ResponseWriter), &x.server.core.Limits
	x.body = bodyTimed
	// Without a connection, no client is slow. The next read returns any other error.
	_ = control.SetReadDeadline(time.Now().Add(c.BodyGrace))
	first := bufio.NewReaderSize(r.Body, 16)
	if _, err := first.Peek(1); errors.Is(err, io.EOF) {
		_ = control.SetReadDeadline(time.Time{})
		r.ContentLength, r.Body, x.body = 0, http.NoBody, bodyDone
		return false
	}
	r.Body = peeked{first, r.Body}
	return true
}

// peeked is a body of which the first bytes have been read ahead.
type peeked struct {
	io.Reader
	io.Closer
}

// noBody refuses a body if the method takes none. The client probably meant another method.
func (x *exchange) noBody(r *http.Request) error {
	if !x.hasBody(r) {
		return nil
	}
	return &problem.Refusal{
		Status: http.StatusBadRequest, Code: "bad_request", Title: "Bad request", Detail: r.Method + " takes no body here: leave it out", Close: true,
	}
}

// mutation is the common part of PUT, POST, PATCH and DELETE.
type mutation struct {
	key        []byte
	query      query
	conditions client.Condition
	options    []client.Option
	timeout    time.Duration // 0: not set
}

// parseMutation parses the request except for its body and the values of parameters. These are the query parameters
// that the method allows besides timeout=.
func (srv *Server) parseMutation(r *http.Request, parameters ...string) (m mutation, err error) {
	if m.key, err = keyFromPath(r.URL); err != nil {
		return m, err
	}
	if m.query, err = parseQuery(r.URL.RawQuery, append(parameters, "timeout")...); err != nil {
		return m, err
	}
	if m.timeout, err = srv.timeoutOf(r, &m.query); err != nil {
		return m, err
	}
	if err := checkIdempotencyKey(r.Header["Idempotency-Key"]); err != nil {
		return m, err
	}
	conditions, err := parseConditions(r.Header)
	if err != nil {
		return m, err
	}
	m.options = make([]client.Option, 0, 5)
	condition, some := conditions.forMutation()
	if some {
		m.conditions = condition
		m.options = append(m.options, client.If(condition))
	}
	return m, nil
}

func parseTTL(s string) (time.Duration, bool) {
	d, err := parse.Duration(s)
	return d, err == nil && d >= time.Millisecond && d <= core.MaxTTL
}

// ttl returns the duration in ttl=, or 0 if there is none. ttl=none also adds the option that exempts the write from a
// default TTL. Unlike a timeout, a TTL that is too long is refused. If it were reduced, the value would expire too soon.
func (m *mutation) ttl() (time.Duration, error) {
	s, ok := m.query.get("ttl")
	if !ok {
		return 0, nil
	}
	if strings.EqualFold(s, api.NoTTL) {
		m.options = append(m.options, client.NoDefaultTTL())
		return 0, nil
	}
	d, ok := parseTTL(s)
	if !ok {
		return 0, kverr.Newf(kverr.BadRequest,
			`ttl= must be a duration such as "30s", "1h30m", "7d", or seconds such as "30", from 1ms to 100 years (36500d)`)
	}
	return d, nil
}

// delta returns the number in incr=.
func (m *mutation) delta() (int64, error) {
	s, ok := m.query.get("incr")
	if !ok {
		return 0, kverr.New(kverr.BadRequest, "POST needs a value in its body to store, or incr= to add to a number, such as ?incr=1")
	}
	delta, err := parse.Int(s, 64)
	if err != nil {
		return 0, kverr.New(kverr.BadRequest, "incr= must be a whole number of 64 bits, such as 5 or -5")
	}
	return delta, nil
}
