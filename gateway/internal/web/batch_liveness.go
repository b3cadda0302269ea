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

// clientLiveness finds out whether the client of a batch still waits. Without it, the lines of a client that has left could wait
// for the end of an outage, and then replace newer values.
//
// The request's context cannot tell. In HTTP/1, it ends only after the whole body was read, and it also ends if the client
// has only finished sending.
type clientLiveness struct {
	request             *http.Request
	socket              *net.TCPConn // nil with HTTP/2, or another network
	lastCheck           time.Time
	lastProgress        time.Time // the time when a line last ended, or the client was last probed
	linesAtLastProgress uint64    // lines that had ended by then
	probed              bool      // the client was sent something after it had finished
	sawOutage           bool      // the cluster has failed a line since the last check
}

func newClientLiveness(r *http.Request) clientLiveness {
	p := clientLiveness{request: r, lastCheck: time.Now(), lastProgress: time.Now()}
	if r.ProtoMajor == 1 {
		p.socket = httpconn.Socket(r)
	}
	return p
}

// isOutage reports whether a line failed because the cluster did not serve it in time.
func (a *batchAnswer) isOutage() bool {
	if a.err == nil {
		return false
	}
	code := a.err.Code
	return code == kverr.Unavailable || code == kverr.OutcomeUnknown || code == kverr.Deadline
}

// checkClient returns an error if the client has left.
func (b *batch) checkClient() error {
	const every = 100 * time.Millisecond
	p := &b.liveness
	if time.Since(p.lastCheck) < every {
		return nil
	}
	p.lastCheck = time.Now()
	if p.socket == nil {
		if p.request.ProtoMajor == 1 && b.body.stopErr.Load() != nil { // a read deadline has ended the context
			return nil
		}
		return p.request.Context().Err()
	}
	// A client's close waits behind the part of the body that the sockets cannot take yet. In an outage, that can be long.
	finished := !p.probed && socket.PeerClosed(p.socket)
	if finished || p.sawOutage && !b.body.reachedEOF.Load() {
		p.probed, p.sawOutage = p.probed || finished, false
		if len(b.pendingAnswers.JSON) == 0 {
			b.pendingAnswers.JSON = append(b.pendingAnswers.JSON, ' ') // JSON allows it before the next answer
		}
		if err := b.flush(); err != nil {
			return err
		}
	}
	if b.total.Lines != p.linesAtLastProgress || b.body.idleFor(0) {
		p.linesAtLastProgress, p.lastProgress = b.total.Lines, p.lastCheck
	} else if c := b.exchange.Conn; c != nil && p.lastCheck.Sub(p.lastProgress) >= batchFlushDelay { // the lines wait for the cluster
		p.lastProgress = p.lastCheck
		if !c.Probe() {
			return errClientLeft
		}
	}
	if socket.Broken(p.socket) {
		return errClientLeft
	}
	return nil
}
