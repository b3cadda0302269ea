package httpconn

import (
	"io"
	"net"
	"net/http"
	"time"
)

// AbandonBody prepares an answer that is sent before the whole request body was read. It closes the connection after the
// answer, and sets a deadline for the rest of the body if there is none.
//
// net/http has no deadline of its own for that rest. It reads all of it before the answer's header if the connection
// stays open, and some of it after the answer otherwise. So a stalled sender would keep its request in flight and its
// connection open forever.
func AbandonBody(w http.ResponseWriter, hasDeadline bool, grace time.Duration) {
	w.Header().Set("Connection", "close")
	if !hasDeadline {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(grace)) // there may be no connection, or it has ended
	}
}

// Bounds for what still arrives after the answer to a refused request.
const (
	maxDiscardBytes   = 64 << 20
	discardChunkBytes = 64 << 10 // bytes that are read under one deadline
	discardTimeout    = 20 * time.Second
	lingerTimeout     = 500 * time.Millisecond // the same for an answer that is cut off
	lastLineDelay     = 100 * time.Millisecond
)

// DiscardRemainingBody reads and drops the rest of a body after the answer. Most clients read the answer only after they have sent
// everything. If the gateway closed the connection before that, the client's system would drop the answer, and the client
// would see a broken connection instead of the reason.
func DiscardRemainingBody(w http.ResponseWriter, r *http.Request, grace time.Duration) {
	if !r.ProtoAtLeast(1, 0) || r.ProtoMajor > 1 {
		return
	}
	control := http.NewResponseController(w)
	err := control.Flush()
	// An error ends the connection, as the end of the body does.
	for rest, end := int64(maxDiscardBytes), time.Now().Add(discardTimeout); err == nil && rest > 0; rest -= discardChunkBytes {
		now := time.Now()
		if now.After(end) || control.SetReadDeadline(now.Add(grace)) != nil {
			return
		}
		_, err = io.CopyN(io.Discard, r.Body, discardChunkBytes)
	}
}

// CloseIncomplete ends the connection after an answer that is not complete. It first lets the client read the last
// line, because Node.js's fetch drops what its program has not read when the connection breaks.
func CloseIncomplete(r *http.Request) {
	if c, ok := r.Context().Value(connKey{}).(net.Conn); ok { // otherwise, it belongs to another server
		time.Sleep(lastLineDelay)
		closeWriteAndDrain(c)
	}
}

// closeWriteAndDrain closes the sending direction, and then drops what the client still sends. Otherwise, the client's system could
// drop the answer.
func closeWriteAndDrain(c net.Conn) {
	half, ok := c.(interface{ CloseWrite() error })
	if ok && half.CloseWrite() == nil && c.SetReadDeadline(time.Now().Add(lingerTimeout)) == nil {
		_, _ = io.CopyN(io.Discard, c, maxDiscardBytes) // the client closes the connection, or the time is up
	}
}

// ResetOnClose makes the end of the connection an error for its reader. In HTTP/1.0, the normal end of a connection is also the
// end of a complete answer.
func ResetOnClose(r *http.Request) {
	if r.ProtoAtLeast(1, 1) {
		return // the last chunk is missing
	}
	if tcp := Socket(r); tcp != nil {
		_ = tcp.SetLinger(0) // without a connection, there is no reader either
	}
}
