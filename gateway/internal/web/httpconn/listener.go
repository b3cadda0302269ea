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

// place is the state of a connection that has a slot.
type place struct {
	slot      *core.Slot
	opened    time.Time
	state     atomic.Int32 // an http.ConnState
	idleLooks atomic.Int32 // of endIdle, since the connection last received something
}

// listener passes connections to net/http once they have a slot.
type listener struct {
	net.Listener
	*Server
	ctx     context.Context // ends with Close
	stop    context.CancelCauseFunc
	ready   chan accepted
	running sync.WaitGroup
}

type accepted struct {
	net.Conn
	err error
}

var errStopping = kverr.New(kverr.Unavailable, "this gateway is stopping: use another one")

// listen begins to accept connections. The caller must call Close, and then wait for running.
func (s *Server) listen(inner net.Listener) *listener {
	l := &listener{Listener: inner, Server: s, ready: make(chan accepted)}
	l.ctx, l.stop = context.WithCancelCause(context.Background())
	l.running.Go(l.acceptAll)
	l.running.Go(l.endIdle)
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

// Close also refuses the connections in the lobby.
func (l *listener) Close() error {
	l.stop(errStopping)
	return l.Listener.Close()
}

func (l *listener) acceptAll() {
	for l.ctx.Err() == nil {
		c, err := l.Listener.Accept()
		if err != nil {
			select {
			case l.ready <- accepted{err: err}: // net/http pauses, or closes the listener
			case <-l.ctx.Done():
			}
			continue
		}
		host := core.ClientName("", c.RemoteAddr().String())
		if slot := l.core.Connections.Try(host); slot != nil {
			l.pass(l.wrap(c), slot)
		} else {
			l.join(l.wrap(socket.Count(c)), host)
		}
	}
}

// wrap returns a *conn. It does not wrap a *tls.Conn, because net/http recognizes it by its type.
func (l *listener) wrap(inner net.Conn) net.Conn {
	if _, ok := inner.(*tls.Conn); ok {
		return inner
	}
	own := &Conn{Conn: inner, server: l.Server}
	own.Gone = own.hasLeft
	own.between.Store(true)
	own.renewable, _ = inner.(core.Renewable)
	return own
}

// pass gives a connection to net/http.
func (l *listener) pass(c net.Conn, slot *core.Slot) {
	p := &place{slot: slot, opened: time.Now()}
	if own, ok := c.(*Conn); ok {
		own.place = p
	}
	l.mu.Lock()
	l.open[c] = p
	l.mu.Unlock()
	select {
	case l.ready <- accepted{Conn: c}:
	case <-l.ctx.Done():
		_ = c.Close() // no request has begun
		l.connState(c, http.StateClosed)
	}
}

// join puts a connection into the lobby. While it waits for room there, further connections wait in the kernel.
func (l *listener) join(c net.Conn, host string) {
	var quiet func() time.Duration
	if own, ok := c.(*Conn); ok {
		quiet = func() time.Duration { return socket.Quiet(own.Conn) }
	}
	guest, err := l.core.Connections.Join(l.ctx, host, quiet)
	if err != nil {
		_ = c.Close() // the gateway stops, and no request has begun
		return
	}
	l.running.Go(func() { l.await(c, guest, host) })
}

// await passes a guest on once it has a slot, or refuses it.
func (l *listener) await(c net.Conn, guest *core.Guest, host string) {
	var slot *core.Slot
	var err error
	own, _ := c.(*Conn)
	if own == nil { // net/http must get any other connection unread
		slot, err = guest.Await(host, nil)
	} else {
		slot, err = own.awaitSlot(guest, host)
	}
	if err == nil {
		l.pass(c, slot)
		return
	}
	defer c.Close()
	if own == nil || len(own.ahead) == 0 || c.SetDeadline(time.Now().Add(abortTime)) != nil {
		return
	}
	p := problem.Of(kverr.As(err))
	p.Status, p.Retryable, p.Outcome = http.StatusServiceUnavailable, true, kverr.OutcomeNone
	if _, err := own.writeAnswer(closingAnswer(&p)); err == nil {
		linger(own.Conn)
	}
}

// awaitSlot waits for a slot of the connection's client.
func (c *Conn) awaitSlot(guest *core.Guest, host string) (slot *core.Slot, err error) {
	var client string
	if client, c.ahead, err = c.identify(guest, host); err != nil {
		guest.Leave()
		return nil, err
	}
	identified := time.Now()
	slot, err = guest.Await(client, c.Gone)
	c.waited = time.Since(identified)
	return slot, err
}

// identify reads the header of a connection's first request that is not refused. It returns the request's client, and all
// that it has read of it. If the header is long, malformed or has an invalid token, the client is the host.
func (c *Conn) identify(guest *core.Guest, host string) (client string, ahead []byte, err error) {
	const step = 512 // bounds the memory of a silent guest
	srv, ctx := c.server, guest.Context()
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
		first = first[:n]
		refused, err = c.refuse(ctx, first, guest)
		if errors.Is(err, context.Canceled) { // the request has no answer yet
			return "", first, context.Cause(ctx)
		}
		if err != nil {
			return "", nil, err
		}
	}
	read := bytes.NewBuffer(first)
	rest := io.TeeReader(io.LimitReader(c.Conn, int64(requestBuffer-len(first))), read)
	r, err := http.ReadRequest(bufio.NewReaderSize(io.MultiReader(bytes.NewReader(first), rest), step))
	client = host
	if err == nil {
		r.RemoteAddr = c.RemoteAddr().String()
		client = srv.config.Client(r)
	}
	return client, read.Bytes(), c.SetDeadline(time.Time{})
}

// ShouldEnd reports whether the next answer should end the connection.
func (c *Conn) ShouldEnd() bool {
	return c.renewable != nil && c.renewable.Outdated() || c.place.slot.Wanted()
}

// endIdle closes the connections that stay idle while their slots are wanted. A client may be about to use one, and then gets
// an error. So they may stay idle for one turn, and longer while other connections make room.
func (l *listener) endIdle() {
	for ended := uint64(0); backoff.Pause(l.ctx, core.SlotTurn); {
		most := int32(1)
		if now := l.ended.Load(); now != ended {
			ended, most = now, idleTurns
		}
		if l.core.Connections.Stats().Waiting == 0 {
			continue
		}
		l.end(func(c net.Conn, p *place) bool {
			state := http.ConnState(p.state.Load())
			idle := state == http.StateIdle || state == http.StateNew && time.Since(p.opened) > l.config.HeaderTimeout
			return idle && p.idleLooks.Add(1) > most && p.slot.Wanted() && !socket.Readable(socket.Of(c))
		})
	}
}

// silentGrace is how long a client may take between opening a connection and sending a request while the gateway stops.
const silentGrace = 500 * time.Millisecond

// endSilent closes the connections that opened at least silent ago and have sent nothing. http.Server.Shutdown would wait
// 5 s for each.
func (s *Server) endSilent(silent time.Duration) {
	s.end(func(_ net.Conn, p *place) bool {
		return p.state.Load() == int32(http.StateNew) && time.Since(p.opened) >= silent
	})
}

// end closes the connections that which selects. It does not wait for that, because closing TLS writes to the socket.
func (s *Server) end(which func(net.Conn, *place) bool) {
	s.mu.Lock()
	open := maps.Clone(s.open)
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
	var p *place
	if own != nil && !ended { // the lock is not for every request
		p = own.place
	} else {
		s.mu.Lock()
		p = s.open[c]
		if ended {
			delete(s.open, c)
		}
		s.mu.Unlock()
	}
	p.state.Store(int32(state)) //nolint:gosec // there are five states
	p.idleLooks.Store(0)
	if ended {
		if p.slot.Wanted() { // the connections of probes make no room for a flood
			s.ended.Add(1)
		}
		p.slot.Release()
	}
	if own != nil && state == http.StateIdle {
		own.endAnswer()
	}
	if own != nil && own.renewable != nil && state != http.StateClosed {
		own.renewable.SetIdle(state == http.StateIdle)
	}
}
