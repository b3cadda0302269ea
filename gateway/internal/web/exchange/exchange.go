// Package exchange has what every handler of REST needs for one request. An Exchange parses the query, reads the body,
// waits for the request's turn, and sends the answer or the error. The package knows no handler.
package exchange

import (
	"encoding/json"
	"fmt"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/traffic"
)

// Exchange is one request and its answer. Handlers get it as their http.ResponseWriter. Exchanges are pooled, so
// nothing may keep one after ServeHTTP returns.
//
// Header values that differ between answers are appended to headerValues, one after the other. endHeaderField marks
// the end of each. So they cost almost no allocation.
type Exchange struct {
	http.ResponseWriter
	Request       *http.Request
	Conn          *httpconn.Conn // nil: another server has the connection
	Caller        admission.Caller
	Memory        core.MemoryCharge  // holds the answer, until the request is finished
	AccessPurpose core.AccessPurpose // used by Rights

	Key            []byte        // selects the gate of a request that has just one key
	DefaultTimeout time.Duration // the default of this route; 0: that of the gateway

	Started        time.Time
	LatencyStart   time.Time     // start of the client latency: the request, with the body of a PUT, has arrived
	ClusterLatency time.Duration // time until the cluster answered; 0: it was not asked
	IsStreaming    bool          // the duration of the answer is no latency, and is not measured

	ForKeys bool // it is the request of a client, and neither a probe nor the call of an operator

	// The observer of the Pool reads these fields.
	Status          int                        // 0: the header is not sent
	BytesWritten    int64                      // bytes of the answer's body
	BytesReceived   int64                      // bytes of the request's body
	Outcome         string                     // the code of the problem
	TrafficUses     func() []traffic.KeyAccess // nil: the URL names the key
	WriteAuthorized bool                       // the handler has checked the right to write, and begins
	ObservedPerLine bool                       // each line of the body is a request

	pool          *Pool
	requestID     string // sent by the client; empty: created from requestNumber
	requestNumber uint64
	bodyState     bodyState
	connWait      time.Duration // time spent in its socket, and waiting for the slot of its connection
	budgetWait    time.Duration // time spent in the queues of budgets
	turn          *admission.Turn

	headerValues []byte
	headerFields []headerField
}

// WriteHeader sends the header, with the fields that every answer has.
func (x *Exchange) WriteHeader(status int) {
	if x.Status != 0 {
		return
	}
	if status < 200 {
		x.ResponseWriter.WriteHeader(status)
		return
	}
	x.Status = status
	x.turn.End()
	if x.bodyState != bodyDone {
		httpconn.AbandonBody(x.ResponseWriter, x.bodyState == bodyDeadlineSet, x.pool.core.Limits.BodyGrace)
	}
	if x.Conn != nil && x.Conn.ShouldClose() {
		x.CloseAfterAnswer()
	}
	x.headerValues = append(x.headerValues, "nosniff"...)
	x.endHeaderField("X-Content-Type-Options")
	if x.requestID != "" {
		x.headerValues = append(x.headerValues, x.requestID...)
	} else {
		x.headerValues = x.pool.appendRequestID(x.headerValues, x.requestNumber)
	}
	x.endHeaderField("Request-Id")
	if x.ClusterLatency > 0 {
		x.headerValues = append(x.headerValues, "node;dur="...)
		x.headerValues = appendMillis(x.headerValues, x.ClusterLatency)
		x.headerValues = append(x.headerValues, ", "...)
	}
	x.headerValues = append(x.headerValues, "total;dur="...)
	now := time.Now()
	x.headerValues = appendMillis(x.headerValues, now.Sub(x.Started))
	x.endHeaderField("Server-Timing")
	x.observeAnswer(now)

	x.applyHeaderFields(x.Header())
	x.ResponseWriter.WriteHeader(status)
}

// Write counts the bytes that it sends. If no header was sent, it first sends one with status 200, as net/http does.
func (x *Exchange) Write(p []byte) (int, error) {
	if x.Status == 0 {
		x.WriteHeader(http.StatusOK)
	}
	n, err := x.ResponseWriter.Write(p)
	x.BytesWritten += int64(n)
	return n, err
}

// Unwrap is for http.ResponseController.
func (x *Exchange) Unwrap() http.ResponseWriter { return x.ResponseWriter }

// ID returns the ID that the client has sent, or else GeneratedID.
func (x *Exchange) ID() string {
	if x.requestID == "" {
		x.requestID = x.GeneratedID()
	}
	return x.requestID
}

// GeneratedID returns an ID that no other request has.
func (x *Exchange) GeneratedID() string { return string(x.pool.appendRequestID(nil, x.requestNumber)) }

// SendJSON answers 200 with v as indented JSON.
func (x *Exchange) SendJSON(v any) error { return x.SendJSONWithStatus(http.StatusOK, v) }

// SendJSONWithStatus is SendJSON with another status.
func (x *Exchange) SendJSONWithStatus(status int, v any) error {
	body, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the answer: %w", err)
	}
	x.AnswerWithType(status, "application/json", append(body, '\n'))
	return nil
}

// Answer sends the header and the whole body.
func (x *Exchange) Answer(status int, body []byte) {
	x.SetIntHeader("Content-Length", int64(len(body)))
	x.WriteHeader(status)
	x.Send(body)
}

// AnswerWithType is Answer with a content type and NoCache.
func (x *Exchange) AnswerWithType(status int, contentType string, body []byte) {
	x.Header()["Content-Type"] = []string{contentType}
	x.NoCache()
	x.Answer(status, body)
}

// Send writes a body after its header was sent. If that fails, the client has disconnected. net/http then closes the
// connection, so Send only counts the failure.
func (x *Exchange) Send(body []byte) {
	if _, err := x.Write(body); err != nil {
		x.CountUnsent()
	}
}

// AnswerText is AnswerWithType for a text.
func (x *Exchange) AnswerText(status int, contentType string, text *jsonout.Text) {
	x.Header()["Content-Type"] = []string{contentType}
	x.NoCache()
	x.SetIntHeader("Content-Length", int64(text.Len()))
	x.WriteHeader(status)
	x.SendText(text)
}

// SendText is Send for a text.
func (x *Exchange) SendText(text *jsonout.Text) {
	for piece := range text.Pieces {
		if _, err := x.Write(piece); err != nil {
			x.CountUnsent()
			return
		}
	}
}
