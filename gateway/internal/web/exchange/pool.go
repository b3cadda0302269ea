package exchange

import (
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net/http"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
)

// Pool creates the exchanges of one gateway, and has what they share.
type Pool struct {
	*metrics
	core              *core.Core
	observe           func(x *Exchange, broken bool)
	idPrefix          string // begins the request IDs that the gateway creates
	lastRequestNumber atomic.Uint64
}

// NewPool registers the metrics of HTTP. Finish calls observe for each exchange. broken says that its answer is cut off.
func NewPool(c *core.Core, observe func(x *Exchange, broken bool)) (*Pool, error) {
	var random [6]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, fmt.Errorf("gateway: cannot draw random bytes: %w", err)
	}
	m, err := newMetrics(c.Registry)
	if err != nil {
		return nil, fmt.Errorf("gateway: cannot register metrics: %w", err)
	}
	return &Pool{metrics: m, core: c, observe: observe, idPrefix: hex.EncodeToString(random[:]) + "-"}, nil
}

var exchangePool = sync.Pool{New: func() any {
	return &Exchange{headerValues: make([]byte, 0, 256), headerFields: make([]headerField, 0, 8)}
}}

// Begin returns the exchange of a request. The caller must defer its Finish.
func (p *Pool) Begin(w http.ResponseWriter, r *http.Request) *Exchange {
	c, waited := httpconn.BeginAnswer(r)
	if p.core.Stopping() { // the client opens its next connection to another gateway
		w.Header().Set("Connection", "close")
	}
	x := exchangePool.Get().(*Exchange)
	now := time.Now()
	*x = Exchange{
		ResponseWriter: w, pool: p, Request: r, Started: now, LatencyStart: now, requestID: incomingRequestID(r.Header),
		requestNumber: p.lastRequestNumber.Add(1), headerValues: x.headerValues[:0],
		headerFields: x.headerFields[:0], Conn: c, connWait: waited,
		Memory: core.MemoryCharge{Memory: p.core.AnswerMemory},
	}
	if r.ContentLength != 0 {
		x.bodyState = bodyUnread
	}
	return x
}

// Finish recovers from a panic, updates the metrics, and returns x to the pool.
func (x *Exchange) Finish() {
	failure := recover()
	if failure != nil {
		aborted := failure == http.ErrAbortHandler //nolint:errorlint // a panic value, compared as net/http compares it
		if !aborted {
			x.pool.core.Panics.Inc()
			x.pool.core.Log.Error("panic while answering", "request_id", x.ID(), "method", x.Request.Method,
				"panic", fmt.Sprint(failure), "stack", string(debug.Stack()))
		}
		if !aborted && x.Status == 0 {
			x.headerValues, x.headerFields = x.headerValues[:0], x.headerFields[:0]
			x.Fail(errPanic)
			failure = nil
		}
	}
	x.turn.Leave()
	x.Memory.Close()
	took := time.Since(x.Started)
	if x.IsStreaming {
		took = -1
	}
	x.pool.recordRequest(x.Request.Method, x.Status, took, x.BytesWritten)
	x.pool.observe(x, failure != nil)
	if failure == nil && x.bodyState != bodyDone {
		httpconn.DiscardRemainingBody(x.ResponseWriter, x.Request, x.pool.core.Limits.BodyGrace)
	}
	*x = Exchange{headerValues: x.headerValues, headerFields: x.headerFields}
	exchangePool.Put(x)
	if failure != nil {
		// Part of the answer may have been sent. Only a closed connection tells the client about the error.
		panic(http.ErrAbortHandler)
	}
}

// appendRequestID appends a new ID: the random prefix of this gateway, and the number of the request.
func (p *Pool) appendRequestID(b []byte, number uint64) []byte {
	b = append(b, p.idPrefix...)
	return strconv.AppendUint(b, number, 36)
}

// AppendNewID appends the ID of a request that gets no exchange.
func (p *Pool) AppendNewID(b []byte) []byte { return p.appendRequestID(b, p.lastRequestNumber.Add(1)) }

// CountRefusal counts a 503 that a connection has sent without an exchange.
func (p *Pool) CountRefusal(method string, sent int64) {
	p.recordRequest(method, http.StatusServiceUnavailable, -1, sent)
	p.core.ObserveLatency(core.NoLatency, true)
}

const maxRequestIDBytes = 128

// incomingRequestID returns the ID that the client sent, or "" if it is not safe to log and return.
func incomingRequestID(h http.Header) string {
	lines := h["X-Request-Id"]
	if lines == nil {
		lines = h["Request-Id"]
	}
	if len(lines) != 1 || lines[0] == "" || len(lines[0]) > maxRequestIDBytes {
		return ""
	}
	for i := range len(lines[0]) {
		c := lines[0][i]
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
		if !letter && !strings.ContainsRune("-_.:/+=@|~", rune(c)) {
			return ""
		}
	}
	return lines[0]
}
