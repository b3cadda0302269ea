package httpconn

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

type connKey struct{}

func connContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// Conn replaces the refusals of net/http itself with problem+json. Their causes are bad escapes in the path, a
// malformed or too large header, and an unknown transfer coding.
//
// net/http writes each refusal in one Write, directly to the connection, and only while no handler is answering.
// answering is set before a handler runs, and cleared when its answer has been flushed.
type Conn struct {
	net.Conn
	ClientGone func() bool // caches the method value clientHasLeft

	answering      atomic.Bool
	headerTimedOut atomic.Bool    // a deadline passed while net/http read a header
	renewable      core.Renewable // the connection below, if it can become outdated

	server          *Server
	entry           *connEntry    // nil in the accept queue
	readAhead       []byte        // what was read in the accept queue, and not yet by net/http
	requestWait     time.Duration // how long the next request has waited in the socket, and for a slot
	betweenRequests atomic.Bool   // nothing has been read since the last answer
	remoteAddress   string        // empty until it is needed
	firstReadDone   bool          // readRequestStart has read from it
	header          headerCharge
	answerState
}

// BeginAnswer precedes the answer to a request. It returns the request's connection, and how long the request has
// waited there. The connection is nil if net/http has it unwrapped, or if it belongs to another server.
func BeginAnswer(r *http.Request) (c *Conn, waited time.Duration) {
	if c, _ = r.Context().Value(connKey{}).(*Conn); c != nil {
		c.answering.Store(true) // until net/http reports the connection idle
		waited, c.requestWait = c.requestWait, 0
	}
	return c, waited
}

// Socket returns the socket of a request. It is nil if the request belongs to another server, or does not use TCP.
func Socket(r *http.Request) *net.TCPConn {
	c, _ := r.Context().Value(connKey{}).(net.Conn)
	return socket.TCPConnOf(c)
}

// NetConn returns the connection below c, for socket.TCPConnOf.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// SetClient counts the connection's slot for a client.
func (c *Conn) SetClient(client string) { c.entry.slot.SetClient(client) }

// Read records whether a deadline has passed. If only half a header arrives in time, net/http calls the header
// malformed, and Write corrects that.
func (c *Conn) Read(p []byte) (int, error) {
	if len(c.readAhead) > 0 {
		n := copy(p, c.readAhead)
		c.readAhead = slices.Clone(c.readAhead[n:])
		c.betweenRequests.Store(false)
		return n, nil
	}
	read := c.Conn.Read
	if c.betweenRequests.Swap(false) && !c.answering.Load() {
		read = c.readOrRefuse
	}
	n, err := read(p)
	switch {
	case n > 0 && !c.answering.Load() && !c.header.add(c, p[:n]):
		return 0, errHeaderRefused
	case n > 0:
		c.entry.idleChecks.Store(0)
		if errors.Is(err, io.EOF) { // TLS reports the end early. The next read reports it again
			err = nil
		}
	case len(p) == 1 && errors.Is(err, io.EOF): // net/http reads one byte while a handler runs, or is about to
		c.answering.Store(true)
		err = c.awaitDisconnect()
	}
	if err != nil && !c.answering.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
		c.headerTimedOut.Store(true)
	}
	return n, err
}

// readRequestStart reads the first bytes of a request. Pools open spare connections, so one without a request is idle, also before
// its first request. net/http would end it after the time for a header, just when the next burst may want to use it.
func (c *Conn) readRequestStart(p []byte) (int, error) {
	if c.firstReadDone || c.entry.state.Load() != int32(http.StateNew) {
		return c.Conn.Read(p)
	}
	c.firstReadDone = true
	if err := c.SetReadDeadline(time.Now().Add(c.server.config.IdleTimeout)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(p)
	if err != nil {
		return n, err
	}
	return n, c.SetReadDeadline(time.Now().Add(c.server.config.HeaderTimeout))
}

const (
	refusalStart   = "HTTP/1.1 "
	refusalHeaders = "\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n"
)

// Write replaces a refusal of net/http, and passes everything else on.
func (c *Conn) Write(p []byte) (int, error) {
	if c.answering.Load() {
		return c.writeAnswer(p)
	}
	if !bytes.HasPrefix(p, []byte(refusalStart)) {
		return c.Conn.Write(p)
	}
	line, text, ok := strings.Cut(string(p), refusalHeaders)
	status, err := strconv.Atoi(firstWord(line[len(refusalStart):]))
	if !ok || err != nil || status < 400 {
		return c.Conn.Write(p)
	}
	if status == http.StatusBadRequest && c.headerTimedOut.Load() {
		status = http.StatusRequestTimeout
	}
	if c.header.refused.Load() {
		status, text = http.StatusServiceUnavailable, kverr.As(c.server.core.BodyMemory.ErrFull).Message
	}
	if _, err := c.writeAnswer(problemRefusal(status, text, c.server.config.MaxHeaderBytes)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// CloseWrite closes only the sending direction. net/http uses it so that a client that is still sending can read the
// refusal.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

func firstWord(s string) string {
	word, _, _ := strings.Cut(s, " ")
	return word
}

// problemRefusal returns the complete answer that replaces a refusal of net/http with this status and text.
func problemRefusal(status int, text string, maxHeader int) []byte {
	p := api.Problem{Title: http.StatusText(status), Status: status, Detail: text, Code: "bad_request", Outcome: kverr.OutcomeNone}
	switch status {
	case http.StatusBadRequest:
		if text == "400 Bad Request" { // net/http gives no reason
			p.Detail = "the request line or header is malformed; in a path a % must be followed by two hex digits, and spaces, " +
				"control characters and the like must be percent-encoded"
		}
	case http.StatusRequestTimeout:
		p.Code, p.Retryable = "slow_header", true
		p.Detail = "the request line and header did not arrive in time"
	case http.StatusServiceUnavailable:
		p.Code, p.Retryable = kverr.Name(kverr.Busy), true
	case http.StatusRequestHeaderFieldsTooLarge:
		p.Code = "header_too_large"
		p.Detail = fmt.Sprintf("the request line and header have over %d bytes, the limit of this gateway", maxHeader)
	default:
		p.Code = "not_implemented"
	}
	return closingAnswer(&p)
}

// closingAnswer returns the complete answer with a problem, after which the connection ends.
func closingAnswer(p *api.Problem) []byte {
	body := problem.Encode(p)
	head := fmt.Sprintf("HTTP/1.1 %d %s\r\nContent-Type: application/problem+json\r\nContent-Length: %d\r\n"+
		"Cache-Control: no-cache\r\nX-Content-Type-Options: nosniff\r\nConnection: close\r\n",
		p.Status, http.StatusText(p.Status), len(body))
	if p.Status == http.StatusServiceUnavailable {
		head += "Retry-After: 1\r\n"
	}
	return append([]byte(head+"\r\n"), body...)
}
