package web

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/exchange"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/parse"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring/client"
)

// putKey serves PUT, and POST with a value. It checks everything else before it reads the body. The request's timeout
// starts after the body has arrived, because the body has a deadline of its own.
func (srv *Server) putKey(x *exchange.Exchange, r *http.Request) error {
	m, err := parseMutation(x, r, "ttl", "expires", lockParameter)
	if err != nil {
		return err
	}
	ttl, err := m.ttl(r.Header)
	if err != nil {
		return err
	}
	attributes, some, err := parseAttributes(r.Header)
	if err := cmp.Or(err, checkContentRange(r.Header, r.ContentLength)); err != nil {
		return err
	}
	if some {
		m.options = append(m.options, client.WithAttributes(attributes))
	}
	if ttl > 0 {
		m.options = append(m.options, client.TTL(ttl))
	}
	body, release, err := x.ReadBody()
	defer release()
	if err := cmp.Or(err, checkContentRange(r.Header, int64(len(body)))); err != nil { // a body in chunks has no size before
		return err
	}
	m.addIdempotencyKey(r, func(h *fingerprint) {
		h.writeInt(int64(ttl))
		h.writeAttributes(&attributes)
		h.writeBytes(body)
	})
	x.LatencyStart = time.Now()
	return srv.mutate(x, &m, admission.Cost(1, len(body)), func(ctx context.Context) error {
		return srv.writeUnlessLocked(ctx, x, &m, func() error { return srv.storeValue(ctx, x, &m, body) })
	})
}

// storeValue writes the value of a PUT, and answers.
func (srv *Server) storeValue(ctx context.Context, x *exchange.Exchange, m *mutation, body []byte) error {
	result, err := srv.store.Put(ctx, m.key, body, append(m.options, client.WantExisted())...)
	x.ClusterLatency = time.Since(x.LatencyStart)
	x.SetServedBy(&result)
	if err != nil {
		return err
	}
	x.SetETag(result.Version)
	if result.Existed {
		x.WriteHeader(http.StatusNoContent)
	} else {
		x.WriteHeader(http.StatusCreated)
	}
	return nil
}

// deleteKey serves DELETE. Without return_value, the answer does not say whether the key existed, so a repeated
// DELETE gets the same answer.
func (srv *Server) deleteKey(x *exchange.Exchange, r *http.Request) error {
	m, err := parseMutation(x, r, returnValueParameter)
	if err == nil {
		err = cmp.Or(checkContentRange(r.Header, -1), x.RequireNoBody())
	}
	if err != nil {
		return err
	}
	m.addIdempotencyKey(r, func(*fingerprint) {})
	if m.returnsValue {
		return srv.mutateAndReturn(x, &m, func(ctx context.Context) (client.Value, error) {
			return srv.core.Client.GetAndDelete(ctx, m.key, m.options...)
		})
	}
	return srv.mutate(x, &m, 1, func(ctx context.Context) error {
		result, err := srv.core.Client.Delete(ctx, m.key, m.options...)
		x.ClusterLatency = time.Since(x.Started)
		x.SetServedBy(&result)
		if err != nil {
			return err
		}
		x.WriteHeader(http.StatusNoContent)
		return nil
	})
}

// postKey serves POST. With a body and without incr=, it stores the value as PUT does. With incr=, the answer's body is
// the new number in decimal, as a GET would return it.
func (srv *Server) postKey(x *exchange.Exchange, r *http.Request) error {
	if !r.URL.Query().Has("incr") && x.HasBody() {
		return srv.putKey(x, r)
	}
	m, err := parseMutation(x, r, "incr", "ttl", "expires")
	if err == nil {
		err = x.RequireNoBody()
	}
	if err != nil {
		return err
	}
	delta, err := m.delta()
	if err != nil {
		return err
	}
	ttl, err := m.ttl(r.Header)
	if err != nil {
		return err
	}
	if ttl > 0 {
		m.options = append(m.options, client.TTLIfNew(ttl))
	}
	m.addIdempotencyKey(r, func(h *fingerprint) {
		h.writeInt(delta)
		if ttl > 0 { // without a TTL, the hash must equal that of older gateways
			h.writeInt(int64(ttl))
		}
	})
	return srv.mutate(x, &m, 1, func(ctx context.Context) error {
		number, result, err := srv.core.Client.Incr(ctx, m.key, delta, m.options...)
		x.ClusterLatency = time.Since(x.Started)
		x.SetServedBy(&result)
		if err != nil {
			return err
		}
		x.SetETag(result.Version)
		x.AnswerWithType(http.StatusOK, "text/plain; charset=utf-8", strconv.AppendInt(nil, number, 10))
		return nil
	})
}

// mutation is the common part of PUT, POST, PATCH and DELETE.
type mutation struct {
	key              []byte
	query            exchange.Query
	conditions       client.Condition
	options          []client.Option
	timeout          time.Duration // 0: not set
	withCurrentValue bool          // a 412 has the value
	returnsValue     bool          // the answer has the value
	expires          time.Time     // also in options; zero: not set
}

// mutate calls write in the request's turn.
func (srv *Server) mutate(x *exchange.Exchange, m *mutation, cost int, write func(context.Context) error) error {
	run := func(timeout time.Duration) error {
		ctx, cancel, err := x.AwaitAdmission(timeout, cost)
		if err != nil {
			return err
		}
		defer cancel()
		return write(ctx)
	}
	if !m.withCurrentValue {
		return run(m.timeout)
	}
	// A PATCH of an absent key returns 404, whatever its condition is.
	c := keyCondition{Condition: m.conditions, key: m.key, allowAbsent: x.Request.Method == http.MethodPatch}
	return srv.writeReportingCurrent(x, m.timeout, []keyCondition{c}, run)
}

// parseMutation parses the request except for its body and the values of ttl= and incr=. parameters are those
// that the method allows besides timeout= and current=.
func parseMutation(x *exchange.Exchange, r *http.Request, parameters ...string) (m mutation, err error) {
	if m.key, err = keyFromPath(r.URL); err != nil {
		return m, err
	}
	x.Key = m.key
	if m.query, m.timeout, err = x.QueryAndTimeout(append(parameters, "timeout", "current")...); err != nil {
		return m, err
	}
	if m.withCurrentValue, err = m.query.Bool("current"); err != nil {
		return m, err
	}
	if m.returnsValue, err = m.query.Bool(returnValueParameter); err != nil {
		return m, err
	}
	if err := exchange.CheckIdempotencyKey(r.Header["Idempotency-Key"]); err != nil {
		return m, err
	}
	conditions, err := exchange.ParseConditions(r.Header)
	if err != nil {
		return m, err
	}
	m.options = make([]client.Option, 0, 5)
	condition, some := conditions.ForMutation()
	if some {
		m.conditions = condition
		m.options = append(m.options, client.If(condition))
	}
	err = m.parseExpires()
	return m, err
}

// parseExpires adds the option for expires=, if the query has that.
func (m *mutation) parseExpires() (err error) {
	text, given := m.query.Lookup("expires")
	if !given {
		return nil
	}
	if m.query.Has("ttl") {
		return kverr.New(kverr.BadRequest, "ttl= and expires=: give one, not both")
	}
	// A query turns the plus sign of an offset into a space.
	if m.expires, err = time.Parse(time.RFC3339, strings.ReplaceAll(text, " ", "+")); err != nil || m.expires.IsZero() {
		return kverr.New(kverr.BadRequest, "expires= must be a time of RFC 3339, such as 2030-01-31T18:00:00Z")
	}
	m.options = append(m.options, client.ExpiresAt(m.expires))
	return exchange.CheckExpires(m.expires)
}

// ttl returns the duration in ttl=, or 0 if there is none. ttl=none also adds the option that exempts the write from a
// default TTL. Unlike a timeout, a TTL that is too long is refused. If it were reduced, the value would expire too soon.
func (m *mutation) ttl(h http.Header) (time.Duration, error) {
	s, ok := m.query.Lookup("ttl")
	if !ok {
		return 0, checkTTLHeader(h, 0)
	}
	if strings.EqualFold(s, api.NoTTL) {
		m.options = append(m.options, client.NoDefaultTTL())
		return 0, checkTTLHeader(h, 0)
	}
	d, ok := exchange.ParseTTL(s)
	if !ok {
		return 0, kverr.Newf(kverr.BadRequest,
			`ttl= must be a duration such as "30s", "1h30m", "7d", or seconds such as "30", from 1ms to 100 years (36500d)`)
	}
	return d, checkTTLHeader(h, d)
}

// delta returns the number in incr=.
func (m *mutation) delta() (int64, error) {
	s, ok := m.query.Lookup("incr")
	if !ok {
		return 0, kverr.New(kverr.BadRequest, "POST needs a value in its body to store, or incr= to add to a number, such as ?incr=1")
	}
	delta, err := parse.Int(s, 64)
	if err != nil {
		return 0, kverr.New(kverr.BadRequest, "incr= must be a whole number of 64 bits, such as 5 or -5")
	}
	return delta, nil
}
