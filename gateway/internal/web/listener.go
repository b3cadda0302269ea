package web

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

// listener wraps each connection in a conn. net/http refuses a few requests before a handler sees them, and conn gives
// these refusals the format of all other errors.
type listener struct {
	net.Listener
	maxHeader int // see conn
	server    *Server
}

// Accept does not wrap TLS connections, because net/http recognizes them by their type.
func (l listener) Accept() (net.Conn, error) {
	inner, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	if _, ok := inner.(*tls.Conn); ok {
		return inner, nil
	}
	c := &conn{Conn: inner, maxHeader: l.maxHeader, server: l.server}
	c.between.Store(true)
	c.renewable, _ = inner.(core.Renewable)
	return c, nil
}

// connections follows the open connections of HTTP.
type connections struct {
	slots     *core.Slots
	maxHeader int     // see conn
	server    *Server // likewise

	mu     sync.Mutex
	silent map[net.Conn]time.Time // connections that have sent nothing yet, and when they opened
}

func newConnections(slots *core.Slots, maxHeader int) *connections {
	return &connections{slots: slots, maxHeader: maxHeader, silent: make(map[net.Conn]time.Time)}
}

// listen returns a listener whose connections each have a slot. connState releases it.
func (cs *connections) listen(inner net.Listener) net.Listener {
	return listener{cs.slots.Listener(inner), cs.maxHeader, cs.server}
}

// silentGrace is how long a client may take between opening a connection and sending a request while the gateway stops.
const silentGrace = 500 * time.Millisecond

// endSilent closes the connections that opened at least silent ago and have sent nothing. http.Server.Shutdown would wait
// 5 s for each.
func (cs *connections) endSilent(silent time.Duration) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for c, opened := range cs.silent {
		if time.Since(opened) >= silent {
			_ = c.Close() // no request waits on it
		}
	}
}

// connState makes room for another connection when one ends. net/http reports the end of each connection exactly once.
func (cs *connections) connState(c net.Conn, state http.ConnState) {
	own, _ := c.(*conn)
	switch {
	case state == http.StateNew:
		cs.mu.Lock()
		cs.silent[c] = time.Now()
		cs.mu.Unlock()
	case own == nil || own.spoke.CompareAndSwap(false, true): // the lock is not for every request
		cs.mu.Lock()
		delete(cs.silent, c)
		cs.mu.Unlock()
	}
	switch state {
	case http.StateClosed, http.StateHijacked:
		cs.slots.Release()
	case http.StateIdle:
		if own != nil {
			own.answering.Store(false)
			own.between.Store(true)
		}
	}
	if own != nil && own.renewable != nil && state != http.StateClosed {
		own.renewable.SetIdle(state == http.StateIdle)
	}
}

type connKey struct{}

func connContext(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, connKey{}, c)
}

// conn replaces the refusals of net/http itself with problem+json. Their causes are bad escapes in the path, a
// malformed or too large header, and an unknown transfer coding.
//
// net/http writes each refusal in one Write, directly to the connection, and only while no handler is answering.
// answering is set before a handler runs, and cleared when its answer has been flushed.
type conn struct {
	net.Conn
	answering atomic.Bool
	maxHeader int            // of the request line and header, in bytes
	spoke     atomic.Bool    // it has sent something, or is closed
	slow      atomic.Bool    // a deadline passed while net/http read a header
	renewable core.Renewable // the connection below, if it can become outdated

	server  *Server     // nil: the connection refuses nothing itself (admission_conn.go)
	between atomic.Bool // nothing has been read since the last answer
	address string      // of the client; empty until it is needed
}

// socketOf returns the socket below a connection and its layers, or nil.
func socketOf(c net.Conn) *net.TCPConn {
	if own, ok := c.(*conn); ok {
		c = own.Conn
	}
	return socket.Of(c)
}

// Read records whether a deadline has passed. If only half a header arrives in time, net/http calls the header
// malformed, and Write corrects that.
func (c *conn) Read(p []byte) (int, error) {
	read := c.Conn.Read
	if c.between.Swap(false) && !c.answering.Load() && c.server != nil {
		read = c.readOrRefuse
	}
	n, err := read(p)
	if err != nil && !c.answering.Load() && errors.Is(err, os.ErrDeadlineExceeded) {
		c.slow.Store(true)
	}
	return n, err
}

const (
	refusalStart   = "HTTP/1.1 "
	refusalHeaders = "\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n"
)

// Write replaces a refusal of net/http, and passes everything else on.
func (c *conn) Write(p []byte) (int, error) {
	if c.answering.Load() || !bytes.HasPrefix(p, []byte(refusalStart)) {
		return c.Conn.Write(p)
	}
	line, text, ok := strings.Cut(string(p), refusalHeaders)
	status, err := strconv.Atoi(firstWord(line[len(refusalStart):]))
	if !ok || err != nil || status < 400 {
		return c.Conn.Write(p)
	}
	if status == http.StatusBadRequest && c.slow.Load() {
		status = http.StatusRequestTimeout
	}
	if _, err := c.Conn.Write(ownRefusal(status, text, c.maxHeader)); err != nil {
		return 0, err
	}
	return len(p), nil
}

// CloseWrite closes only the sending direction. net/http uses it so that a client that is still sending can read the
// refusal.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

func firstWord(s string) string {
	word, _, _ := strings.Cut(s, " ")
	return word
}

// ownRefusal returns the complete answer that replaces a refusal of net/http with this status and text.
func ownRefusal(status int, text string, maxHeader int) []byte {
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
	case http.StatusRequestHeaderFieldsTooLarge:
		p.Code = "header_too_large"
		p.Detail = fmt.Sprintf("the request line and header have over %d bytes, the limit of this gateway", maxHeader)
	default:
		p.Code = "not_implemented"
	}
	p.Type = problemTypes + p.Code
	body, err := json.Marshal(&p)
	if err != nil { // strings, numbers and booleans always encode
		panic(err)
	}
	body = append(body, '\n')
	head := fmt.Sprintf("HTTP/1.1 %d %s\r\nContent-Type: application/problem+json\r\nContent-Length: %d\r\n"+
		"Cache-Control: no-cache\r\nX-Content-Type-Options: nosniff\r\nConnection: close\r\n\r\n",
		status, http.StatusText(status), len(body))
	return append([]byte(head), body...)
}
