package httpconn

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/backoff"
)

// net/http needs most of the CPU time of a small request. If refusals passed through it, a gateway at three times its
// capacity would have little time left for anything else. So while a client floods, its connections refuse plain requests
// for keys themselves, also in the accept queue. They leave every other request to net/http, where the handler gives
// the same answer.

// requestBufferBytes is the size of net/http's buffer. If it asks for fewer bytes, it holds the beginning of a request.
const requestBufferBytes = 4 << 10

// MaxRefusedBodyBytes is the largest body that the gateway reads and drops to keep the connection of a refused request. A new
// connection costs about as much.
const MaxRefusedBodyBytes = 256 << 10

// ForwardedFor is the header in which proxies name the client.
const ForwardedFor = "X-Forwarded-For"

// readOrRefuse is Read at the beginning of a request. It returns the first bytes that are not those of a refused request.
func (c *Conn) readOrRefuse(p []byte) (int, error) {
	for {
		n, err := c.readRequestStart(p)
		if err != nil {
			return n, err
		}
		c.requestWait = c.server.core.Admission.SocketWait(c.Conn)
		if len(p) < requestBufferBytes || !c.server.core.Admission.AnyClientFloods() || c.ShouldClose() {
			return n, nil
		}
		c.entry.idleChecks.Store(0)
		refused, err := c.refuseIfFlooding(context.Background(), p[:n], nil)
		if !refused {
			return n, nil
		}
		if err != nil {
			return 0, err
		}
	}
}

// refuseIfFlooding answers the request that begins with read, if it is plain and its client floods. If it has sent the answer, it
// has overwritten read. If ctx ends first, it sends nothing. pending is nil if c has a slot.
func (c *Conn) refuseIfFlooding(ctx context.Context, read []byte, pending *core.PendingConn) (refused bool, err error) {
	srv := c.server
	if !srv.core.Admission.AnyClientFloods() {
		return false, nil
	}
	h, ok := parsePlainHead(read, srv.config.KeyPathPrefix)
	if !ok || len(read) > h.headerBytes+h.BodyBytes || srv.core.Stopping() {
		return false, nil
	}
	escaped, _, _ := bytes.Cut(h.Target[len(srv.config.KeyPathPrefix):], []byte("?"))
	key, err := url.PathUnescape(string(escaped))
	if err != nil {
		return false, nil //nolint:nilerr // net/http reports it
	}
	if c.remoteAddress == "" {
		c.remoteAddress = c.RemoteAddr().String()
	}
	sender := srv.config.ClientAddress(c.remoteAddress, h.forwardedFor)
	caller := admission.Caller{Client: core.ClientName(string(h.Token), sender)}
	r := admission.Request{Caller: caller, Cost: admission.Cost(1, h.BodyBytes), PriorWait: c.requestWait}
	wouldWait := pending != nil && pending.WouldWait(caller.Client)
	pause, refused := srv.core.Admission.ShouldRefuse(h.Method != http.MethodGet, []byte(key), &r, wouldWait)
	if !refused {
		return false, nil
	}
	if pending != nil {
		pending.MarkRefused(caller.Client)
	}
	srv.config.ObserveRefusal(h, sender)
	if err := c.SetDeadline(time.Now().Add(srv.config.IdleTimeout)); err != nil {
		return true, err
	}
	if ctx.Err() != nil { // the new deadline may have replaced that of its end
		return true, ctx.Err()
	}
	if _, err := io.CopyN(io.Discard, c.Conn, int64(h.headerBytes+h.BodyBytes-len(read))); err != nil {
		return true, err
	}
	if !backoff.Sleep(ctx, pause) {
		return true, ctx.Err()
	}
	_, err = c.Conn.Write(srv.appendOverloaded(read[:0], h.Method))
	return true, err
}

// overloadedBody is the problem of core.ErrOverload, split where the request ID belongs.
var overloadedBody = sync.OnceValue(func() []string {
	p := problem.FromError(core.ErrOverload)
	p.RequestID = "\x7f"
	return strings.Split(string(problem.Encode(&p)), p.RequestID)
})

// appendOverloaded appends the whole answer to a refused request, and counts it.
func (s *Server) appendOverloaded(b []byte, method string) []byte {
	b = append(b, "HTTP/1.1 503 Service Unavailable\r\nContent-Type: application/problem+json\r\nCache-Control: no-cache\r\n"+
		"X-Content-Type-Options: nosniff\r\nRetry-After: 1\r\nRequest-Id: "...)
	start := len(b)
	b = s.config.AppendRequestID(b)
	id, body := b[start:], overloadedBody()
	length := int64(len(body[0]) + len(id) + len(body[1]))
	s.config.CountRefusal(method, length)
	b = strconv.AppendInt(append(b, "\r\nContent-Length: "...), length, 10)
	return append(append(append(append(b, "\r\n\r\n"...), body[0]...), id...), body[1]...)
}

// PlainHead is the request line and header of a plain request for a key.
type PlainHead struct {
	Method                 string
	Target, Token          []byte
	forwardedFor           []string
	headerBytes, BodyBytes int
}

// nonPlainHeaders has the fields that change where a request ends, or what its answer must contain.
var nonPlainHeaders = []string{"Transfer-Encoding", "Expect", "Upgrade", "Origin", "Request-Id", "X-Request-Id"}

// parsePlainHead parses the beginning of b. If net/http might understand it differently, ok is false.
func parsePlainHead(b []byte, keyPrefix string) (h PlainHead, ok bool) {
	line, rest, _ := bytes.Cut(b, crlf)
	if h.Method, h.Target, ok = parsePlainRequestLine(line, keyPrefix); !ok {
		return h, false
	}
	sized := false
	for {
		if line, rest, ok = bytes.Cut(rest, crlf); !ok || len(line) == 0 {
			h.headerBytes = len(b) - len(rest)
			return h, ok
		}
		name, value, ok := bytes.Cut(line, []byte(": "))
		is := func(want string) bool { return len(name) == len(want) && bytes.EqualFold(name, []byte(want)) }
		switch {
		case !ok || bytes.IndexByte(line, '\n') >= 0 || bytes.ContainsAny(name, " \t:"):
			ok = false
		case is("Content-Length"):
			size, err := strconv.ParseUint(string(value), 10, 31)
			h.BodyBytes, sized, ok = int(size), true, err == nil && !sized && size <= MaxRefusedBodyBytes
		case is("Authorization"):
			h.Token, ok = bytes.CutPrefix(value, []byte("Bearer "))
		case is(ForwardedFor):
			h.forwardedFor = append(h.forwardedFor, string(value))
		case is("Connection"):
			ok = bytes.EqualFold(value, []byte("keep-alive"))
		}
		for _, other := range nonPlainHeaders {
			ok = ok && !is(other)
		}
		if !ok {
			return h, false
		}
	}
}

var crlf = []byte("\r\n")

func parsePlainRequestLine(line []byte, keyPrefix string) (method string, target []byte, ok bool) {
	name, target, _ := bytes.Cut(line, []byte(" "))
	target, ok = bytes.CutSuffix(target, []byte(" HTTP/1.1"))
	if !ok || !bytes.HasPrefix(target, []byte(keyPrefix)) || bytes.IndexByte(target, '\n') >= 0 || bytes.Contains(target, []byte("wait=")) {
		return "", nil, false
	}
	for _, method := range [...]string{http.MethodPut, http.MethodGet, http.MethodPost, http.MethodDelete, http.MethodPatch} {
		if string(name) == method {
			return method, target, true
		}
	}
	return "", nil, false
}
