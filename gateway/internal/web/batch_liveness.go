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

var (
	errClientLeft    = errors.New("the client has left")
	errBatchInOutage = kverr.New(kverr.Unavailable,
		"the cluster fails lines of this batch, and its rest is too large to wait at the gateway: send it again")
)

// clientLiveness finds out whether the client of a batch still waits. Without it, the lines of a client that has left could wait
// for the end of an outage, and then replace newer values.
//
// The request's context cannot tell. In HTTP/1, it ends only after the whole body was read, and it also ends if the client
// has only finished sending.
type clientLiveness struct {
	request             *http.Request
	socket              *net.TCPConn // nil with HTTP/2, or another network
	lastCheck           time.Time
	lastProgress        time.Time // the time when the cluster last served a line, or the client was last probed
	linesAtLastProgress uint64    // lines that had ended by then
	peerClosed          bool      // the end of the client's data has reached the socket
	sawOutage           bool      // the cluster has failed a line since the last check
	drainedForOutage    bool      // the gateway has begun to read ahead as far as it can
	silentSince         time.Time // the start of the present interval of keepAlive
	couldAnswer         bool      // the result of mayAnswer at the last check
}

func newClientLiveness(r *http.Request) clientLiveness {
	now := time.Now()
	p := clientLiveness{request: r, lastCheck: now, lastProgress: now, silentSince: now}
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
	if err := b.keepAlive(); err != nil {
		return err
	}
	if p.sawOutage && !b.mayAnswer() {
		b.drainDuringOutage()
	}
	if p.socket == nil {
		p.sawOutage = false
		if p.request.ProtoMajor == 1 && b.upload.endedByDeadline() { // that has ended the context too
			return nil
		}
		return p.request.Context().Err()
	}
	// A client that has left replies to data with a reset. One that has only finished sending does not.
	if !p.peerClosed && socket.PeerClosed(p.socket) {
		p.peerClosed = true
		if err := b.sendSomething(); err != nil {
			return err
		}
	}
	if b.isStalled() {
		b.readAheadForAnswer()
		b.exchange.Conn.PromiseOK(p.request)
		if !b.exchange.ProbeWithin(streamWriteTimeout) {
			return errClientLeft
		}
	}
	if socket.Broken(p.socket) {
		return errClientLeft
	}
	return nil
}

// drainDuringOutage reads all that the client sends. Probes end at a proxy, which sees the close of its client only
// once it has forwarded everything before that. If the rest of the batch does not fit, the batch ends.
func (b *batch) drainDuringOutage() {
	if b.upload.readAheadFailed.Load() && !b.upload.isDrained() && b.liveness.drainedForOutage {
		b.upload.discard(errBatchInOutage)
		return
	}
	b.liveness.drainedForOutage = b.upload.readAheadInBackground(b.maxHeldBytes()) || b.liveness.drainedForOutage
}

// readAheadForAnswer looks for the end of a slow batch's upload, which may long have reached the socket.
func (b *batch) readAheadForAnswer() {
	if !b.mayAnswer() && !b.upload.isDrained() && !b.liveness.drainedForOutage {
		b.upload.readAheadInBackground(b.maxHeldBytes() / 4)
	}
}

// isStalled reports whether a probe is due because the lines wait for the cluster. A client's close waits behind the
// part of the body that the sockets cannot take yet, and in an outage that can be long. The pauses between the probes
// grow with the age of the batch, because a connection has only about a thousand.
func (b *batch) isStalled() bool {
	const minPause = 500 * time.Millisecond
	p := &b.liveness
	progressed := b.total.Lines != p.linesAtLastProgress && !p.sawOutage || b.upload.isDrained()
	p.linesAtLastProgress, p.sawOutage = b.total.Lines, false
	if !progressed && p.lastCheck.Sub(p.lastProgress) < max(minPause, p.lastCheck.Sub(b.exchange.Started)/100) {
		return false
	}
	p.lastProgress = p.lastCheck
	return !progressed
}

// keepAlive prevents that a proxy gives up a slow batch, as nginx does after a minute without an answer.
func (b *batch) keepAlive() error {
	p := &b.liveness
	if !p.couldAnswer && b.mayAnswer() {
		p.couldAnswer, p.silentSince = true, p.lastCheck
	}
	if p.lastCheck.Sub(p.silentSince) < b.server.config.KeepAlive {
		return nil
	}
	p.silentSince = p.lastCheck
	switch {
	case !p.couldAnswer:
		b.readAheadForAnswer()
		return nil
	case b.summary:
		return b.sendSomething()
	}
	return b.flush() // each line that is in progress gets an answer within its timeout
}

// sendSomething sends the collected answers, or else a space. JSON allows that before the next answer.
func (b *batch) sendSomething() error {
	if !b.hasAnswers() {
		b.pendingAnswers.JSON = append(b.pendingAnswers.JSON, ' ')
	}
	return b.flush()
}
