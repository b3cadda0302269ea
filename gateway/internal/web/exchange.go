package web

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/traffic"
)

// exchange is one request and its answer. Handlers get it as their http.ResponseWriter. Exchanges are pooled, so
// nothing may keep one after ServeHTTP returns.
//
// Header values that differ between answers are appended to text, one after the other. field marks the end of each. So
// they cost almost no allocation.
type exchange struct {
	http.ResponseWriter
	server  *Server
	request *http.Request
	started time.Time

	status    int
	written   int64
	waits     time.Time     // start of the client latency: the request, with the body of a PUT, has arrived
	node      time.Duration // time until the cluster answered; 0: it was not asked
	requestID string        // from the client; empty: created from number
	number    uint64
	body      bodyState
	conn      *httpconn.Conn // nil: another server has the connection
	caller    admission.Caller
	inLobby   time.Duration    // for the slot of its connection
	queued    time.Duration    // in the queues of budgets
	ticket    admission.Ticket // of a gate
	answer    admission.Ticket // of Core.Answers
	streams   bool             // an event stream: its duration is not measured

	// For observe.
	received int64                // bytes of the body
	outcome  string               // the code of the problem
	uses     func() []traffic.Use // nil: the URL names the key
	writes   bool                 // the handler has checked the right to write, and begins
	inLines  bool                 // each line of the body is a request

	text   []byte
	fields []field
}

type field struct {
	name string
	end  int // of the value in exchange.text
}

var exchanges = sync.Pool{New: func() any {
	return &exchange{text: make([]byte, 0, 256), fields: make([]field, 0, 8)}
}}

// field turns the text that was appended to x.text since the last call into the value of a header.
func (x *exchange) field(name string) { x.fields = append(x.fields, field{name, len(x.text)}) }

var (
	valuesJSON  = []string{"application/json"}
	valuesClose = []string{"close"}
)

// WriteHeader sends the header, with the fields that every answer has.
func (x *exchange) WriteHeader(status int) {
	if x.status != 0 {
		return
	}
	if status < 200 {
		x.ResponseWriter.WriteHeader(status)
		return
	}
	x.status = status
	x.ticket.Leave()
	header := x.Header()
	if x.body != bodyDone {
		httpconn.LeaveBody(x.ResponseWriter, x.body == bodyTimed, x.server.core.Limits.BodyGrace)
	}
	if x.conn != nil && x.conn.ShouldEnd() {
		header["Connection"] = valuesClose
	}
	x.text = append(x.text, "nosniff"...)
	x.field("X-Content-Type-Options")
	if x.requestID != "" {
		x.text = append(x.text, x.requestID...)
	} else {
		x.text = x.server.appendRequestID(x.text, x.number)
	}
	x.field("Request-Id")
	if x.node > 0 {
		x.text = append(x.text, "node;dur="...)
		x.text = appendMillis(x.text, x.node)
		x.text = append(x.text, ", "...)
	}
	x.text = append(x.text, "total;dur="...)
	now := time.Now()
	x.text = appendMillis(x.text, now.Sub(x.started))
	x.field("Server-Timing")
	took := core.NoLatency
	if x.node > 0 {
		took = now.Sub(x.waits)
	}
	x.server.core.Observe(took, status >= http.StatusInternalServerError)

	x.setFields(header)
	x.ResponseWriter.WriteHeader(status)
}

// setFields puts the fields into the header.
func (x *exchange) setFields(header http.Header) {
	text, values, from := string(x.text), make([]string, len(x.fields)), 0
	for i, f := range x.fields {
		values[i] = text[from:f.end]
		header[f.name] = values[i : i+1 : i+1]
		from = f.end
	}
}

// Write counts the bytes that it sends. If no header was sent, it first sends one with status 200, as net/http does.
func (x *exchange) Write(p []byte) (int, error) {
	if x.status == 0 {
		x.WriteHeader(http.StatusOK)
	}
	n, err := x.ResponseWriter.Write(p)
	x.written += int64(n)
	return n, err
}

// Unwrap is for http.ResponseController.
func (x *exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// id returns the request's ID. It creates one if the client sent none.
func (x *exchange) id() string {
	if x.requestID == "" {
		x.requestID = string(x.server.appendRequestID(nil, x.number))
	}
	return x.requestID
}

// appendRequestID appends a new ID: the random prefix of this gateway, and the number of the request.
func (srv *Server) appendRequestID(b []byte, number uint64) []byte {
	b = append(b, srv.idPrefix...)
	return strconv.AppendUint(b, number, 36)
}

// appendMillis appends d in milliseconds with three decimals.
func appendMillis(b []byte, d time.Duration) []byte {
	micros := max(d.Microseconds(), 0)
	b = strconv.AppendInt(b, micros/1000, 10)
	rest := micros % 1000
	return append(b, '.', byte('0'+rest/100), byte('0'+rest/10%10), byte('0'+rest%10))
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

// sendJSON answers 200 with v as indented JSON.
func (x *exchange) sendJSON(v any) error { return x.sendJSONAs(http.StatusOK, v) }

// sendJSONAs is sendJSON with another status.
func (x *exchange) sendJSONAs(status int, v any) error {
	body, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the answer: %w", err)
	}
	body = append(body, '\n')
	header := x.Header()
	header["Content-Type"] = valuesJSON
	header["Cache-Control"] = valuesNoCache
	x.appendLength(uint64(len(body)))
	x.WriteHeader(status)
	x.send(body)
	return nil
}

// appendNewID appends the ID of a request that gets no exchange.
func (srv *Server) appendNewID(b []byte) []byte { return srv.appendRequestID(b, srv.numbers.Add(1)) }

// countRefusal counts a 503 that a connection has sent without an exchange.
func (srv *Server) countRefusal(method string, sent int64) {
	srv.metrics.count(method, http.StatusServiceUnavailable, -1, sent)
	srv.core.Observe(core.NoLatency, true)
}
