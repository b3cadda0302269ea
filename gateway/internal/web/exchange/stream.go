package exchange

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/web/jsonout"
)

// EventsRetryDelay is the time before a browser reconnects to a stream of server-sent events.
const EventsRetryDelay = time.Second

// BeginStream sends the header of an answer whose length is not known.
func (x *Exchange) BeginStream(contentType string) {
	x.IsStreaming = true
	header := x.Header()
	header["Content-Type"] = []string{contentType}
	header["Cache-Control"] = []string{"no-store"}
	header["X-Accel-Buffering"] = []string{"no"} // proxies must not buffer the stream
	x.WriteHeader(http.StatusOK)
}

// BeginEvents sends the header of server-sent events. Only the client ends such a stream.
func (x *Exchange) BeginEvents() {
	x.Conn.BeginEndlessStream()
	x.BeginStream("text/event-stream")
}

// WriteWithin writes a part of a stream. A client that does not read it within the timeout loses its connection.
func (x *Exchange) WriteWithin(timeout time.Duration, text []byte) error {
	err := http.NewResponseController(x.ResponseWriter).SetWriteDeadline(time.Now().Add(timeout))
	if err == nil || errors.Is(err, http.ErrNotSupported) {
		_, err = x.Write(text)
	}
	return err
}

// DrainWithin is WriteWithin for each piece of a text. It empties the text.
func (x *Exchange) DrainWithin(timeout time.Duration, text *jsonout.Text) error {
	defer text.Reset()
	for piece := range text.Pieces {
		if err := x.WriteWithin(timeout, piece); err != nil {
			return err
		}
	}
	return nil
}

// FlushWithin is WriteWithin, and also sends what net/http has buffered.
func (x *Exchange) FlushWithin(timeout time.Duration, text []byte) error {
	if err := x.WriteWithin(timeout, text); err != nil {
		return err
	}
	return http.NewResponseController(x.ResponseWriter).Flush()
}

// ProbeWithin is httpconn.Conn.Probe for an answer that may begin after the server's own timeout for writes.
func (x *Exchange) ProbeWithin(timeout time.Duration) bool {
	return x.Conn == nil || x.Conn.SetWriteDeadline(time.Now().Add(timeout)) == nil && x.Conn.Probe()
}

// CountUnsent counts an answer whose client has disconnected, or does not read.
func (x *Exchange) CountUnsent() { x.pool.UnsentAnswers.Inc() }

// LastEventID is the parameter in which some libraries send Last-Event-ID, because they cannot set headers.
const LastEventID = "lastEventId"

// LastEventOf returns the ID after which a client of server-sent events resumes; empty: none.
func LastEventOf(r *http.Request, q Query) string {
	id, _ := q.Lookup(LastEventID)
	return cmp.Or(r.Header.Get("Last-Event-Id"), id)
}

// IsEventSource reports whether the client is a browser's EventSource. An EventSource never reconnects after an answer
// other than 200. So a temporary problem must not return an error to it.
func IsEventSource(h http.Header) bool {
	return Accepts(h, "text/event-stream")
}

// sendWatchRetry answers a browser whose watch has met a temporary problem, and reports whether it did. An EventSource never
// reconnects after a status other than 200, so it gets a stream that ends at once.
func (x *Exchange) sendWatchRetry(p *api.Problem) bool {
	if !p.Retryable || x.Request.URL.Path != api.WatchKeysPath || !IsEventSource(x.Request.Header) {
		return false
	}
	x.BeginEvents()
	x.Send(AppendRetry([]byte(": " + strconv.Quote(p.Detail) + "\n")))
	return true
}

// AppendRetry tells a browser when to reconnect. The time is random, so that the watchers of a gateway spread out.
func AppendRetry(text []byte) []byte {
	after := EventsRetryDelay/2 + rand.N(2*EventsRetryDelay)
	return append(strconv.AppendInt(append(text, "retry: "...), after.Milliseconds(), 10), "\n\n"...)
}
