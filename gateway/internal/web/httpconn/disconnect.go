package httpconn

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/kringdb/kring/internal/socket"
)

// net/http cancels a request when its client's data ends. But a client that has only closed its sending direction still
// waits for the answer. The two differ once data reaches them: a client that has left replies with a reset. Every answer
// begins with the same bytes, so the connection sends one of them early.
const statusLinePrefix = "HTTP/1."

// If the status is known, probes can also send the rest of the status line, and then spaces, which become a part of the
// reason phrase. The header stays incomplete, so no proxy sees an answer. nginx allows a header 4 KiB.
const okStatusLine = statusLinePrefix + "1 200 OK"

var okProbes = okStatusLine + strings.Repeat(" ", 1000)

// answerState is what a Conn knows about the present answer.
type answerState struct {
	mu             sync.Mutex
	statusLineSent bool // the status line of the answer is sent
	probeBytesSent int  // its bytes that were sent early
	promisedOK     bool // it is okStatusLine
	endlessStream  bool // it is a stream without an end, and the client could still send when it began
}

// endAnswer follows the last write of each answer.
func (c *Conn) endAnswer() {
	c.answering.Store(false)
	c.betweenRequests.Store(true)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.statusLineSent, c.endlessStream, c.promisedOK = false, false, false
}

// BeginEndlessStream precedes the header of a stream that only its client ends. Such a stream can be silent for long, so no reset
// would show that the client has left. If the client's data ends later, it has left. c may be nil.
func (c *Conn) BeginEndlessStream() {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.endlessStream = !socket.PeerClosed(socket.TCPConnOf(c)) && c.probeBytesSent == 0
	}
}

// PromiseOK says that the answer to r has the status 200, which allows many more probes. The caller must have begun to
// read the body, so that no 100 Continue follows. c may be nil.
func (c *Conn) PromiseOK(r *http.Request) {
	if c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.promisedOK = r.ProtoAtLeast(1, 1)
	}
}

// awaitDisconnect follows the end of the client's data. It returns io.EOF if the client has left. Otherwise, it returns the
// error of the read deadline, which net/http sets after the answer.
func (c *Conn) awaitDisconnect() error {
	tcp := socket.TCPConnOf(c)
	if tcp == nil || !c.Probe() {
		return io.EOF
	}
	if err := socket.AwaitBroken(tcp); err != nil {
		return err
	}
	return io.EOF
}

// ClientGoneDuringUpload returns an admission.Request.CallerGone for a request whose body is unread. A client's close waits behind that
// body, so only a probe shows it.
func (c *Conn) ClientGoneDuringUpload(began time.Time) func() bool {
	tcp, next := socket.TCPConnOf(c), firstProbe
	return func() bool {
		if waited := time.Since(began); waited >= next {
			next = time.Duration(float64(waited) * probeGrowth)
			go c.Probe() // it can block
		}
		return socket.Broken(tcp)
	}
}

// clientHasLeft is the admission.Request.CallerGone of a request that has arrived. The request's context shows the same, but a gateway
// without spare CPU time ends it up to half a second later. By then, the callers behind it have left too.
func (c *Conn) clientHasLeft() bool {
	tcp := socket.TCPConnOf(c)
	if !socket.PeerClosed(tcp) {
		return false
	}
	if c.mu.TryLock() { // otherwise, another probe is under way
		defer c.mu.Unlock()
		if c.probeBytesSent == 0 && socket.Writable(tcp) {
			c.probeLocked()
		}
	}
	return socket.Broken(tcp)
}

// Probe makes sure that data reaches the client. It reports whether the client may still be there.
func (c *Conn) Probe() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.probeLocked()
}

func (c *Conn) probeLocked() bool {
	probes := statusLinePrefix
	if c.promisedOK {
		probes = okProbes
	}
	if c.statusLineSent || c.endlessStream || c.entry != nil && !c.answering.Load() || c.probeBytesSent == len(probes) {
		return !c.endlessStream
	}
	n, err := io.WriteString(c.Conn, probes[c.probeBytesSent:c.probeBytesSent+1])
	c.probeBytesSent += n
	return err == nil
}

// writeAnswer writes a part of a handler's answer.
func (c *Conn) writeAnswer(p []byte) (int, error) {
	c.mu.Lock()
	c.probeBytesSent = min(c.probeBytesSent, len(okStatusLine))
	sent := min(c.probeBytesSent, len(p))
	c.probeBytesSent -= sent
	if !c.statusLineSent && bytes.HasPrefix(p, []byte(refusalStart+"100 ")) { // the answer follows later, and no probe may come between
		defer c.mu.Unlock()
	} else {
		c.statusLineSent = true
		c.mu.Unlock()
	}
	n, err := c.Conn.Write(p[sent:])
	return sent + n, err
}

// Hijack takes the connection from net/http after the header of a stream. It returns nil if that fails. chunked means that
// the header has announced chunks, which the caller must write itself.
func Hijack(w http.ResponseWriter, r *http.Request) (c net.Conn, chunked bool) {
	if control := http.NewResponseController(w); control.Flush() == nil {
		c, _, _ = control.Hijack() // after an error, c is nil
	}
	return c, r.ProtoAtLeast(1, 1)
}

// AwaitClose returns when the client has closed a connection from Hijack.
func AwaitClose(c net.Conn) {
	for ignored := make([]byte, 1); ; { // Conn.Read waits behind a read of one byte
		if _, err := c.Read(ignored); err != nil {
			return
		}
	}
}
