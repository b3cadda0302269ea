package httpconn

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/web/problem"
	"github.com/kringdb/kring/internal/backoff"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

// connEntry is the state of a connection that has a slot.
type connEntry struct {
	slot       *core.Slot
	openedAt   time.Time
	state      atomic.Int32 // an http.ConnState
	idleChecks atomic.Int32 // checks by closeIdleLoop, since the connection last received something
}

// listener passes connections to net/http once they have a slot.
type listener struct {
	net.Listener
	*Server
	ctx     context.Context // ends with Close
	stop    context.CancelCauseFunc
	ready   chan acceptResult
	running sync.WaitGroup
}

type acceptResult struct {
	net.Conn
	err error
}

var errStopping = kverr.New(kverr.Unavailable, "this gateway is stopping: use another one")

// listen begins to accept connections. The caller must call Close, and then wait for running.
func (s *Server) listen(inner net.Listener) *listener {
	l := &listener{Listener: inner, Server: s, ready: make(chan acceptResult)}
	l.ctx, l.stop = context.WithCancelCause(context.Background())
	l.running.Go(l.acceptLoop)
	l.running.Go(l.closeIdleLoop)
	return l
}

// Accept returns the next connection that has a slot.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case a := <-l.ready:
		return a.Conn, a.err
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// Close also refuses the connections in the accept queue.
func (l *listener) Close() error {
	l.stop(errStopping)
	return l.Listener.Close()
}

func (l *listener) acceptLoop() {
	for l.ctx.Err() == nil {
		c, err := l.Listener.Accept()
		if err != nil {
			select {
			case l.ready <- acceptResult{err: err}: // net/http pauses, or closes the listener
			case <-l.ctx.Done():
			}
			continue
		}
		host := core.ClientName("", c.RemoteAddr().String())
		if slot := l.core.ConnSlots.TryAcquire(host); slot != nil {
			l.handToServer(l.wrap(c), slot)
		} else {
			l.enqueue(l.wrap(socket.CountReads(c)), host)
		}
	}
}

// wrap returns a *Conn. It does not wrap a *tls.Conn, because net/http recognizes it by its type.
func (l *listener) wrap(inner net.Conn) net.Conn {
	if _, ok := inner.(*tls.Conn); ok {
		return inner
	}
	own := &Conn{Conn: inner, server: l.Server}
	own.ClientGone = own.clientHasLeft
	own.betweenRequests.Store(true)
	own.renewable, _ = inner.(core.Renewable)
	return own
}

// handToServer gives a connection to net/http.
func (l *listener) handToServer(c net.Conn, slot *core.Slot) {
	p := &connEntry{slot: slot, openedAt: time.Now()}
	if own, ok := c.(*Conn); ok {
		own.entry = p
	}
	l.mu.Lock()
	l.openConns[c] = p
	l.mu.Unlock()
	select {
	case l.ready <- acceptResult{Conn: c}:
	case <-l.ctx.Done():
		_ = c.Close() // no request has begun
		l.connState(c, http.StateClosed)
	}
}

// enqueue puts a connection into the accept queue. While it waits for room there, further connections wait in the
// kernel.
func (l *listener) enqueue(c net.Conn, host string) {
	var quiet func() time.Duration
	if own, ok := c.(*Conn); ok {
		quiet = func() time.Duration { return socket.IdleTime(own.Conn) }
	}
	pending, err := l.core.ConnSlots.Enqueue(l.ctx, host, quiet)
	if err != nil {
		_ = c.Close() // the gateway stops, and no request has begun
		return
	}
	l.running.Go(func() { l.admitPending(c, pending, host) })
}

// admitPending passes a pending connection on once it has a slot, or refuses it.
func (l *listener) admitPending(c net.Conn, pending *core.PendingConn, host string) {
	var slot *core.Slot
	var err error
	own, _ := c.(*Conn)
	if own == nil { // net/http must get any other connection unread
		slot, err = pending.AwaitSlot(host, nil)
	} else {
		slot, err = own.awaitSlot(pending, host)
	}
	if err == nil {
		l.handToServer(c, slot)
		return
	}
	defer c.Close()
	if own == nil || len(own.readAhead) == 0 || c.SetDeadline(time.Now().Add(lingerTimeout)) != nil {
		return
	}
	p := problem.FromError(kverr.As(err))
	p.Status, p.Retryable, p.Outcome = http.StatusServiceUnavailable, true, kverr.OutcomeNone
	if _, err := own.writeAnswer(closingAnswer(&p)); err == nil {
		closeWriteAndDrain(own.Conn)
	}
}

// awaitSlot waits for a slot of the connection's client.
func (c *Conn) awaitSlot(pending *core.PendingConn, host string) (slot *core.Slot, err error) {
	var client string
	if client, c.readAhead, err = c.identifyClient(pending, host); err != nil {
		pending.Dequeue()
		return nil, err
	}
	identified := time.Now()
	slot, err = pending.AwaitSlot(client, c.ClientGone)
	c.requestWait += time.Since(identified)
	return slot, err
}

// identifyClient reads the header of a connection's first request that is not refused. It returns the request's client, and all
// that it has read of it. If the header is long, malformed or has an invalid token, the client is the host.
func (c *Conn) identifyClient(pending *core.PendingConn, host string) (client string, ahead []byte, err error) {
	const step = 512 // bounds the memory of an unidentified connection
	srv, ctx := c.server, pending.Context()
	if err := c.SetDeadline(time.Now().Add(srv.config.HeaderTimeout)); err != nil {
		return "", nil, err
	}
	defer context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Now()) })() // after an error, the read has ended
	first := make([]byte, step)
	for refused := true; refused; {
		n, err := c.Conn.Read(first[:step])
		if n == 0 {
			return "", nil, err
		}
		first, c.requestWait = first[:n], srv.core.Admission.SocketWait(c.Conn)
		refused, err = c.refuseIfFlooding(ctx, first, pending)
		if errors.Is(err, context.Canceled) { // the request has no answer yet
			return "", first, context.Cause(ctx)
		}
		if err != nil {
			return "", nil, err
		}
	}
	read := bytes.NewBuffer(first)
	rest := io.TeeReader(io.LimitReader(c.Conn, int64(requestBufferBytes-len(first))), read)
	r, err := http.ReadRequest(bufio.NewReaderSize(io.MultiReader(bytes.NewReader(first), rest), step))
	client = host
	if err == nil {
		r.RemoteAddr = c.RemoteAddr().String()
		client = srv.config.ClientName(r)
	}
	return client, read.Bytes(), c.SetDeadline(time.Time{})
}

// ShouldClose reports whether the next answer should end the connection.
func (c *Conn) ShouldClose() bool {
	return c.renewable != nil && c.renewable.Outdated() || c.entry.slot.ShouldYield()
}

// closeIdleLoop closes the connections that stay idle while their slots are wanted. A client may be about to use one, and then gets
// an error. So they may stay idle for one turn, and longer while other connections make room.
func (l *listener) closeIdleLoop() {
	for ended := uint64(0); backoff.Sleep(l.ctx, core.SlotTurn); {
		most := int32(1)
		if now := l.yieldedSlots.Load(); now != ended {
			ended, most = now, idleTurns
		}
		if l.core.ConnSlots.Stats().Waiting == 0 {
			continue
		}
		l.closeMatching(func(c net.Conn, p *connEntry) bool {
			state := http.ConnState(p.state.Load())
			idle := state == http.StateIdle || state == http.StateNew && time.Since(p.openedAt) > l.config.HeaderTimeout
			return idle && p.idleChecks.Add(1) > most && p.slot.ShouldYield() && !socket.Readable(socket.TCPConnOf(c))
		})
	}
}

// firstRequestGrace is how long a client may take between opening a connection and sending a request while the gateway stops.
const firstRequestGrace = 500 * time.Millisecond

// closeUnusedConns closes the connections that opened at least silent ago and have sent nothing. http.Server.Shutdown would wait
// 5 s for each.
func (s *Server) closeUnusedConns(silent time.Duration) {
	s.closeMatching(func(_ net.Conn, p *connEntry) bool {
		return p.state.Load() == int32(http.StateNew) && time.Since(p.openedAt) >= silent
	})
}

// closeMatching closes the connections that which selects. It does not wait for that, because closing TLS writes to the socket.
func (s *Server) closeMatching(which func(net.Conn, *connEntry) bool) {
	s.mu.Lock()
	open := maps.Clone(s.openConns)
	s.mu.Unlock()
	for c, p := range open {
		if which(c, p) {
			go c.Close() // no request waits on it
		}
	}
}

// connState makes room for another connection when one ends. net/http reports the end of each connection exactly once.
func (s *Server) connState(c net.Conn, state http.ConnState) {
	own, _ := c.(*Conn)
	ended := state == http.StateClosed || state == http.StateHijacked
	var p *connEntry
	if own != nil && !ended { // the lock is not for every request
		p = own.entry
	} else {
		s.mu.Lock()
		p = s.openConns[c]
		if ended {
			delete(s.openConns, c)
		}
		s.mu.Unlock()
	}
	p.state.Store(int32(state)) //nolint:gosec // there are five states
	p.idleChecks.Store(0)
	if ended {
		if p.slot.ShouldYield() { // the connections of probes make no room for a flood
			s.yieldedSlots.Add(1)
		}
		p.slot.Release()
	}
	if own != nil && (ended || state == http.StateIdle) {
		own.header.release(own)
	}
	if own != nil && state == http.StateIdle {
		own.endAnswer()
	}
	if own != nil && own.renewable != nil && state != http.StateClosed {
		own.renewable.SetIdle(state == http.StateIdle)
	}
}
