package web

import (
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/kringdb/kring/gateway/internal/web/httpconn"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

var errClientLeft = errors.New("the client has left")

// presence finds out whether the client of a batch still waits. Without it, the lines of a client that has left could wait
// for the end of an outage, and then replace newer values.
//
// The request's context cannot tell. In HTTP/1, it ends only after the whole body was read, and it also ends if the client
// has only finished sending.
type presence struct {
	request *http.Request
	socket  *net.TCPConn // nil with HTTP/2
	looked  time.Time
	moved   time.Time // when a line last ended, or the client was last probed
	lines   uint64    // that had ended by then
	probed  bool      // the client was sent something after it had finished
	outage  bool      // the cluster has failed a line since the last look
}

func newPresence(r *http.Request) presence {
	p := presence{request: r, looked: time.Now(), moved: time.Now()}
	if r.ProtoMajor == 1 {
		p.socket = httpconn.Socket(r)
	}
	return p
}

// isOutage reports whether a line failed because the cluster did not serve it in time.
func isOutage(code kverr.Code) bool {
	return code == kverr.Unavailable || code == kverr.OutcomeUnknown || code == kverr.Deadline
}

// checkClient returns an error if the client has left.
func (b *batch) checkClient() error {
	const every = 100 * time.Millisecond
	p := &b.client
	if time.Since(p.looked) < every {
		return nil
	}
	p.looked = time.Now()
	if p.socket == nil {
		return p.request.Context().Err()
	}
	// A client's close waits behind the part of the body that the sockets cannot take yet. In an outage, that can be long.
	finished := !p.probed && socket.Finished(p.socket)
	if finished || p.outage && !b.body.ended.Load() {
		p.probed, p.outage = p.probed || finished, false
		if len(b.text.JSON) == 0 {
			b.text.JSON = append(b.text.JSON, ' ') // JSON allows it before the next answer
		}
		if err := b.flush(); err != nil {
			return err
		}
	}
	if b.total.Lines != p.lines || b.body.silent(0) {
		p.lines, p.moved = b.total.Lines, p.looked
	} else if c := b.exchange.Conn; c != nil && p.looked.Sub(p.moved) >= batchSilence { // the lines wait for the cluster
		p.moved = p.looked
		if !c.Probe() {
			return errClientLeft
		}
	}
	if socket.Broken(p.socket) {
		return errClientLeft
	}
	return nil
}
