package bench

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/valyala/fasthttp"
	"golang.org/x/sys/unix"

	"github.com/kringdb/kring/proto/kverr"
)

// connPool is the fixed set of connections to one address. A connection is in idleConns, in undialedConns, or used by
// one request.
type connPool struct {
	address       string // HOST:PORT to dial
	ipIndex       int    // which of the host's IP addresses to prefer: see dial
	hostHeader    []byte
	basePath      string // a proxy serves the gateway below it
	config        RESTConfig
	tlsConfig     *tls.Config   // nil: plain connections
	secret        string        // for Redis's AUTH; empty: none
	authHeader    string        // the value of the Authorization header
	idleTokens    chan struct{} // has an element for each connection in idleConns
	undialedConns chan *pooledConn
	dialSlots     chan struct{} // has an element for each request that may connect
	unanswered    unansweredCounter
	gateway       gatewayState

	// idleConns has the idle connections, with the last used one on top. If they were used in turn, the many that a
	// stall has opened would each stay idle for maxIdleDuration, and every request would connect again.
	mu        sync.Mutex
	idleConns []*pooledConn
}

// pooledConn is one connection with the buffers of the request that uses it.
type pooledConn struct {
	netConn   net.Conn // nil if not connected
	reader    *bufio.Reader
	writer    *bufio.Writer
	lastUsed  time.Time
	needsAuth bool // Redis's protocol: the connection is not authenticated yet
	request   fasthttp.Request
	response  fasthttp.Response
	uri       []byte
}

const (
	connBufferBytes = 16 << 10
	// maxIdleDuration is the idle time after which a connection is replaced. It is below the idle timeout of common
	// servers. A mutation on a connection that the server is just closing would have an unknown outcome for no good
	// reason.
	maxIdleDuration = 5 * time.Second
	// idleCheckThreshold is the idle time after which a connection is checked before its next use. The check costs a
	// system call.
	idleCheckThreshold = 50 * time.Millisecond
	// maxConcurrentDials is how many connections are opened at a time. Without a bound, a generator that is late opens
	// thousands. It then spends its time on them, and its requests time out before it has sent them.
	maxConcurrentDials = 64
	// maxRetainedBodyBytes is the largest body buffer that a connection keeps for the next response.
	maxRetainedBodyBytes = 1 << 20
)

func newConnPool(u *url.URL, c RESTConfig) *connPool {
	h := &connPool{address: u.Host, hostHeader: []byte(u.Host), config: c}
	h.idleTokens, h.undialedConns, h.dialSlots = make(chan struct{}, c.Connections), make(chan *pooledConn, c.Connections), make(chan struct{}, maxConcurrentDials)
	h.basePath = strings.TrimRight(u.EscapedPath(), "/")
	port := "80"
	if u.Scheme == "https" {
		port, h.tlsConfig = "443", &tls.Config{MinVersion: tls.VersionTLS12}
		if c.TLS != nil {
			h.tlsConfig = c.TLS.Clone()
		}
		h.tlsConfig.ServerName = u.Hostname()
	}
	if u.Port() == "" {
		h.address = net.JoinHostPort(u.Hostname(), port)
	}
	// Others could read the token on a connection that is not encrypted, unless that stays on this machine.
	isPrivate := h.tlsConfig != nil || u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
	if c.Token != "" && isPrivate {
		h.secret, h.authHeader = c.Token, "Bearer "+c.Token
	} else if u.User != nil {
		h.secret, _ = u.User.Password()
		h.authHeader = "Basic " + base64.StdEncoding.EncodeToString([]byte(u.User.Username()+":"+h.secret))
	}
	for range c.Connections {
		h.undialedConns <- &pooledConn{}
	}
	return h
}

func (p *connPool) close() {
	for range p.config.Connections {
		select {
		case <-p.idleTokens:
			p.takeIdle().disconnect()
		case <-p.undialedConns:
		}
	}
}

func (c *pooledConn) disconnect() {
	if c.netConn != nil {
		// Nothing is buffered for sending, so an error of Close does not matter.
		_ = c.netConn.Close()
		c.netConn = nil
	}
}

// roundTrip sends the request that fill builds on one of the connections, and passes the response to read.
func (p *connPool) roundTrip(ctx context.Context, mutates bool, fill func(*pooledConn), read func(*fasthttp.Response) error) error {
	var answer error
	err := p.withConn(ctx, mutates, func(c *pooledConn) (sent bool, err error) {
		c.request.Reset()
		c.response.Reset()
		c.request.Header.SetNoDefaultContentType(true)
		c.request.Header.SetHostBytes(p.hostHeader)
		if p.authHeader != "" {
			c.request.Header.Set(fasthttp.HeaderAuthorization, p.authHeader)
		}
		fill(c)
		if p.basePath != "" {
			c.uri = append(append(c.uri[:0], p.basePath...), c.request.Header.RequestURI()...)
			c.request.Header.SetRequestURIBytes(c.uri)
		}
		c.response.SkipBody = c.request.Header.IsHead() // the length in the answer is that of GET
		if err := c.roundTrip(p.config.MaxValueBytes); err != nil {
			return true, err
		}
		if c.response.ConnectionClose() {
			p.gateway.announceStop()
		}
		if c.response.ConnectionClose() || c.reader.Buffered() > 0 { // the next request must not take those bytes for its answer
			c.disconnect()
		}
		answer = read(&c.response)
		return true, nil
	})
	if err != nil {
		return err
	}
	return answer
}

// withConn calls talk with one of the connections, under the timeout and ctx. talk returns an error if it got no
// answer. sent says that bytes of its request may have left.
func (p *connPool) withConn(ctx context.Context, mutates bool, talk func(*pooledConn) (sent bool, err error)) error {
	c, err := p.acquire(ctx)
	if err != nil {
		connTraceFrom(ctx).neverSent = true
		return err
	}
	defer p.release(c)
	// An interruption frees the connections of other requests, so it can end the wait with one.
	interrupted := isInterrupted(ctx)
	deadline := p.deadline(ctx) // the server gets the whole timeout, however long the request has waited here
	dials := c.netConn == nil
	sent, err := false, p.connect(ctx, c, deadline)
	if dials {
		<-p.dialSlots
	}
	if errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE) || errors.Is(err, unix.EADDRNOTAVAIL) {
		w := connTraceFrom(ctx)
		w.neverSent, w.outOfSockets = true, true
		return kverr.Newf(kverr.Unavailable, "this machine cannot open another connection: %v", err)
	}
	if err == nil {
		sent, err = c.doWithDeadline(ctx, deadline, talk)
	}
	if err == nil {
		c.lastUsed = time.Now()
		return nil
	}
	c.disconnect()
	if !sent && ctx.Err() == nil && p.gateway.hasSubstitute() {
		return unsentError{noResponseError(ctx, err, false)}
	}
	if ctx.Err() == nil {
		p.unanswered.recordError(err)
		connTraceFrom(ctx).unanswered = true
	} else if interrupted && !sent {
		connTraceFrom(ctx).neverSent = true
	}
	return noResponseError(ctx, err, mutates && sent)
}

func (p *connPool) deadline(ctx context.Context) time.Time {
	deadline := time.Now().Add(p.config.Timeout)
	if d, ok := ctx.Deadline(); ok && d.Before(deadline) {
		return d
	}
	return deadline
}

// acquire waits for a connection, and prefers an open one. If one is idle already, acquire takes it without setting a timer.
// With a connection that is not open, the caller has one of dialSlots.
func (p *connPool) acquire(ctx context.Context) (*pooledConn, error) {
	if err := ctx.Err(); err != nil {
		return nil, kverr.As(err)
	}
	select {
	case <-p.idleTokens:
		return p.takeIdle(), nil
	default:
	}
	w := connTraceFrom(ctx)
	w.queuedForConn = w.queuedForConn || len(p.undialedConns) == 0
	defer w.addWaitSince(time.Now())
	timer := time.NewTimer(time.Until(p.deadline(ctx)))
	defer timer.Stop()
	dialing, unused := p.dialSlots, (chan *pooledConn)(nil)
	var c *pooledConn
	var err error
	for c == nil && err == nil {
		select {
		case dialing <- struct{}{}:
			dialing, unused = nil, p.undialedConns
		case c = <-unused:
			return c, nil
		case <-p.idleTokens:
			c = p.takeIdle()
		case <-ctx.Done():
			err = kverr.As(ctx.Err())
		case <-timer.C:
			err = kverr.Newf(kverr.Deadline, "no connection to %s became free in time", p.address)
		}
	}
	if dialing == nil {
		<-p.dialSlots
	}
	return c, err
}

// takeIdle returns the last used connection. The caller has taken an element from idleTokens.
func (p *connPool) takeIdle() *pooledConn {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := p.idleConns[len(p.idleConns)-1]
	p.idleConns = p.idleConns[:len(p.idleConns)-1]
	return c
}

func (p *connPool) release(c *pooledConn) {
	if cap(c.response.Body()) > maxRetainedBodyBytes {
		c.response = fasthttp.Response{}
	}
	c.request.ResetBody() // the body is the caller's memory
	if c.netConn == nil {
		p.undialedConns <- c
		return
	}
	p.mu.Lock()
	p.idleConns = append(p.idleConns, c)
	p.mu.Unlock()
	p.idleTokens <- struct{}{}
}

func (p *connPool) connect(ctx context.Context, c *pooledConn, deadline time.Time) error {
	if c.netConn != nil {
		if idle := time.Since(c.lastUsed); idle > maxIdleDuration || idle > idleCheckThreshold && !isConnReusable(c.netConn) {
			c.disconnect()
		}
	}
	if c.netConn != nil {
		return nil
	}
	defer connTraceFrom(ctx).addWaitSince(time.Now())
	dialing, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	conn, err := p.dial(dialing)
	if err != nil {
		return err
	}
	if p.tlsConfig != nil {
		secured := tls.Client(conn, p.tlsConfig)
		if err := secured.HandshakeContext(dialing); err != nil {
			return errors.Join(err, conn.Close())
		}
		conn = secured
	}
	c.netConn, c.needsAuth = conn, true
	if c.reader == nil {
		c.reader, c.writer = bufio.NewReaderSize(conn, connBufferBytes), bufio.NewWriterSize(conn, connBufferBytes)
	}
	c.reader.Reset(conn)
	c.writer.Reset(conn)
	return nil
}

// isConnReusable reports whether conn has nothing to read, not even its end. If the server closed the connection or
// sent data without a request, the connection is not fit for a request.
func isConnReusable(conn net.Conn) bool {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return true
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return false
	}
	var peek [1]byte
	nothing := false
	err = raw.Control(func(fd uintptr) {
		_, _, err := unix.Recvfrom(int(fd), peek[:], unix.MSG_PEEK|unix.MSG_DONTWAIT)
		nothing = errors.Is(err, unix.EAGAIN)
	})
	return err == nil && nothing
}

// doWithDeadline calls do, whose reads and writes end at the deadline or with ctx.
func (c *pooledConn) doWithDeadline(ctx context.Context, deadline time.Time, do func(*pooledConn) (bool, error)) (sent bool, err error) {
	if err := c.netConn.SetDeadline(deadline); err != nil {
		return false, err
	}
	// The function below uses a copy of c.netConn, because it may still run when this call is over.
	conn := c.netConn
	stop := context.AfterFunc(ctx, func() {
		// A deadline in the past ends reads and writes at once. An error means that the connection is already closed.
		_ = conn.SetDeadline(time.Unix(1, 0))
	})
	sent, err = do(c)
	if !stop() {
		// The function above has changed the deadline, or is about to. The answer may be good, but the connection
		// cannot be used again.
		c.disconnect()
	}
	return sent, err
}

// roundTrip writes the request and reads the response.
func (c *pooledConn) roundTrip(maxBody int) error {
	if err := c.request.Write(c.writer); err != nil {
		return err
	}
	if err := c.writer.Flush(); err != nil {
		return err
	}
	return c.response.ReadLimitBody(c.reader, maxBody)
}

// noResponseError returns the error of a call that got no answer.
func noResponseError(ctx context.Context, err error, mayHaveHappened bool) error {
	timedOut := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, fasthttp.ErrTimeout)
	if errors.Is(err, io.EOF) {
		err = errors.New("the connection was closed before the answer")
	}
	switch {
	case mayHaveHappened:
		return kverr.Newf(kverr.OutcomeUnknown, "no answer: %v", err)
	case ctx.Err() != nil:
		return kverr.As(ctx.Err())
	case errors.Is(err, fasthttp.ErrBodyTooLarge):
		return kverr.Newf(kverr.ValueTooLarge, "the answer is longer than this client takes")
	case timedOut:
		return kverr.Newf(kverr.Deadline, "no answer in time: %v", err)
	}
	return kverr.Newf(kverr.Unavailable, "no answer: %v", err)
}
