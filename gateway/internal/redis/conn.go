package redis

import (
	"errors"
	"io"
	"net"
	"os"
	"runtime/debug"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/output"
	"github.com/kringdb/kring/gateway/internal/redis/pubsub"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

// A connection reads at most this much before it runs the commands.
const (
	maxReadAheadCommands = 1024
	maxReadAheadBytes    = 4 << 20
)

// conn is one client. One goroutine reads its commands and runs them. Only out, subscriber and publishedInfo are
// shared.
type conn struct {
	*Server
	id              int64
	socket          net.Conn
	tcp             *net.TCPConn // the connection below socket; nil if it has none
	reader          *resp.Reader
	readTimeout     time.Duration // applies to the next read from the socket; 0: none
	hasReadDeadline bool
	out             *output.Queue
	answerBuffer    []byte // encoded, and not yet passed to out
	commandMemory   core.MemoryCharge
	listingMemory   core.MemoryCharge // the keys of a listing, until they are encoded
	incomingBytes   int               // the memory of the command that is being read

	caller           *core.Caller
	authenticated    bool // the caller was valid at the last check
	protocol         int
	db               layout.Database
	name             string
	multi            *multiState
	watch            watchState
	subscriber       *pubsub.Subscriber // nil: no subscription
	messagesCaughtUp bool               // it has the messages that were published before its current commands arrived
	pipeline         pipeline
	backlog          backlog
	closing          bool
	admissionState

	lastCommand, library, libraryVersion string
	publishedInfo                        publishedConnInfo
}

// request is a command with its memory.
type request struct {
	resp.Command
	bytes int
}

func newConn(s *Server, accepted net.Conn) *conn {
	c := &conn{
		Server: s, id: s.lastConnID.Add(1), socket: accepted, tcp: socket.TCPConnOf(accepted),
		out:           output.New(accepted, s.AnswerMemory.Budget, s.config.clientTimeout, &s.stats.bytesSent),
		commandMemory: core.MemoryCharge{Memory: s.BodyMemory}, listingMemory: core.MemoryCharge{Memory: s.AnswerMemory}, caller: s.Caller(""), protocol: 2,
	}
	c.remoteAddress, c.clientGone = accepted.RemoteAddr().String(), c.pollClientGone
	c.commandMemory.Caller = c.admissionCaller()
	c.publishedInfo.openedAt = time.Now()
	c.publishInfo(false)
	return c
}

func (c *conn) serve() {
	defer c.close()
	defer func() {
		if r := recover(); r != nil {
			c.reportPanic(r)
		}
	}()
	var admitted bool
	if c.connSlot, admitted = c.acquireConnSlot(); !admitted {
		c.stats.refusedConns.Add(1)
		c.writeAnswer(resp.Error("ERR max number of clients reached"))
		c.flush()
		return
	}
	c.reader = resp.NewReader(c)
	c.reader.Admit = c.reserveArgument
	c.authenticated = c.caller.CheckToken() == nil
	var requests []request
	for !c.closing {
		var err error
		requests, err = c.readRequests(requests[:0])
		c.runRequests(requests)
		clear(requests)
		if protocolError, ok := errors.AsType[resp.ProtocolError](err); ok && !c.closing {
			c.writeAnswer(resp.Error("ERR " + protocolError.Error()))
		}
		c.flush()
		c.closing = c.closing || err != nil
	}
}

var errPanic = kverr.New(kverr.Internal, "the gateway has a defect: report it with the gateway's log")

func (s *Server) reportPanic(r any) {
	s.Panics.Inc()
	s.Log.Error("a Redis command has panicked", "panic", r, "stack", string(debug.Stack()))
}

// readRequests waits for a command, and returns it with those that have arrived behind it. It can return commands and an error.
func (c *conn) readRequests(requests []request) ([]request, error) {
	c.readTimeout = 0
	if !c.authenticated {
		c.readTimeout = c.config.clientTimeout
	}
	if err := c.reader.Wait(); err != nil {
		return requests, err
	}
	c.readTimeout = c.config.clientTimeout
	for bytes := 0; c.reader.HasInput() && len(requests) < maxReadAheadCommands && bytes < maxReadAheadBytes; {
		command, err := c.reader.Read()
		if errors.Is(err, os.ErrDeadlineExceeded) && len(requests) > 0 {
			break
		}
		if err != nil {
			return requests, err
		}
		requests, bytes = append(requests, request{command, c.incomingBytes}), bytes+c.incomingBytes
		c.incomingBytes = 0
		// The rest of a command that has begun is usually in the socket already. If it is not, the others must not wait.
		c.readTimeout = time.Millisecond
		if !c.authenticated {
			break // this may be AUTH, which lifts the limits of reserveArgument
		}
		if c.commandMemory.Used() > core.SmallValueBytes && c.BodyMemory.Used() > c.BodyMemory.Limit()/2 {
			break // these commands must not wait for the memory of the next one
		}
	}
	return requests, nil
}

// Read is the reader's source.
func (c *conn) Read(p []byte) (int, error) {
	if c.readTimeout > 0 || c.hasReadDeadline {
		var deadline time.Time
		c.hasReadDeadline = c.readTimeout > 0
		if c.hasReadDeadline {
			deadline = time.Now().Add(c.readTimeout)
		}
		if err := c.socket.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
	}
	if c.stopping.Load() { // checked after the deadline is set, so that it cannot undo interruptRead
		return 0, net.ErrClosed
	}
	n, err := c.socket.Read(p)
	if n > 0 {
		c.stats.bytesReceived.Add(int64(n))
		c.out.ExtendDeadline()
	}
	return n, err
}

// interruptRead ends a read that waits.
func (c *conn) interruptRead() {
	if c.socket.SetReadDeadline(time.Now()) != nil {
		c.out.Abort()
	}
}

// reserveArgument reserves the memory of an argument.
func (c *conn) reserveArgument(count, size int) error {
	const maxUnauthenticatedArgs, maxUnauthenticatedBytes, tiny = 10, 16 << 10, 8
	bytes, maxBytes := size+resp.ArgumentOverheadBytes, c.commandByteLimit()
	if !c.authenticated && (count > maxUnauthenticatedArgs || size > maxUnauthenticatedBytes) {
		if err := c.caller.CheckToken(); err != nil {
			return c.auditAuthError(err)
		}
	}
	switch {
	case c.incomingBytes+bytes > maxBytes:
		return commandTooLarge(maxBytes)
	case count <= 2 && size <= tiny:
		// Refusing MULTI or SELECT would change the meaning of the commands that the client has sent after it.
		c.commandMemory.Add(bytes)
	case c.multi != nil && c.multi.bytes+c.incomingBytes+bytes > maxBytes:
		return c.multiTooLarge()
	default:
		if err := c.reserveMemory(bytes); err != nil {
			return err
		}
	}
	c.incomingBytes += bytes
	return nil
}

func commandTooLarge(maxBytes int) error {
	return limitErrorf("the command has more than %d MiB: split it", maxBytes>>20)
}

// runRequests runs commands, and answers them in order.
func (c *conn) runRequests(requests []request) {
	c.messagesCaughtUp = false
	c.beginBacklog()
	defer c.endBacklog()
	for i := range requests {
		if c.closing {
			break
		}
		c.dispatch(&requests[i])
	}
	c.runPipeline()
	c.publishInfo(false)
	for i := range requests {
		c.commandMemory.Add(-requests[i].bytes)
	}
}

// writeAnswer sends the answer to a command.
func (c *conn) writeAnswer(v resp.Value) {
	c.recordAndEncodeAnswer(v)
	c.flushIfLarge(func() {})
}

// flushBytes is the size from which answers do not wait for later ones.
const flushBytes = 64 << 10

// flushIfLarge flushes the answers if they are large. It calls release once the output counts their memory, and before it waits.
func (c *conn) flushIfLarge(release func()) {
	sent := len(c.answerBuffer) >= flushBytes && c.sendBuffered()
	release()
	if sent && !c.out.AwaitRoom() {
		c.closing = true
	}
}

func (c *conn) recordAndEncodeAnswer(v resp.Value) {
	if v.IsError() {
		c.metrics.errors.WithLabelValues(errorCodeOf(v)).Inc()
		c.stats.errors.Add(1)
	}
	c.appendAnswer(v)
}

// flush passes the answers to the socket. If the client is far behind with reading, flush waits for it.
func (c *conn) flush() {
	if c.sendBuffered() && !c.out.AwaitRoom() {
		c.closing = true
	}
}

// sendBuffered is flush without the wait. It reports whether there were answers.
func (c *conn) sendBuffered() bool {
	const keptBytes = 4 << 10
	if len(c.answerBuffer) == 0 {
		return false
	}
	kept := c.out.SendFor(c.admissionCaller(), c.answerBuffer)
	c.answerBuffer = c.answerBuffer[:0]
	if kept || cap(c.answerBuffer) > keptBytes {
		c.answerBuffer = nil
	}
	return true
}

func (c *conn) close() {
	c.subscriber.Close()
	c.commandMemory.Close()
	c.listingMemory.Close()
	defer c.socket.Close()
	if !c.out.AwaitDrained() {
		return
	}
	// Closing a socket with unread input resets the connection. The client could then lose the last answers.
	const linger = 250 * time.Millisecond
	if half, ok := c.socket.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil &&
		c.socket.SetReadDeadline(time.Now().Add(linger)) == nil {
		_, _ = io.Copy(io.Discard, c.socket) // ends with the client's close or with the deadline
	}
}
