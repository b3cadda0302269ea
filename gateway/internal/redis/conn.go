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
	maxReadAhead      = 1024
	maxReadAheadBytes = 4 << 20
)

// conn is one client. One goroutine reads its commands and runs them. Only out, subscriber and shown are shared.
type conn struct {
	*Server
	id       int64
	socket   net.Conn
	tcp      *net.TCPConn // below socket; nil if it has none
	reader   *resp.Reader
	patience time.Duration // of the next read from the socket; 0: none
	timed    bool          // the socket has a read deadline
	out      *output.Queue
	answers  []byte // encoded, and not yet passed to out
	memory   core.Charge
	listed   core.Charge // the keys of a listing, until they are encoded
	arriving int         // the memory of the command that is being read

	caller     *core.Caller
	trusted    bool // the caller was valid at the last look
	protocol   int
	db         layout.Database
	name       string
	multi      *multi
	watch      watch
	subscriber *pubsub.Subscriber // nil: no subscription
	caughtUp   bool               // it has the messages that were published before its current commands arrived
	pipeline   pipeline
	backlog    backlog
	closing    bool
	admitted

	lastCommand, library, libraryVersion string
	shown                                shown
}

// request is a command with its memory.
type request struct {
	resp.Command
	bytes int
}

func newConn(s *Server, accepted net.Conn) *conn {
	c := &conn{
		Server: s, id: s.lastID.Add(1), socket: accepted, tcp: socket.Of(accepted),
		out:    output.New(accepted, s.Answers.Budget, s.config.clientTimeout, &s.stats.sent),
		memory: core.Charge{Memory: s.Bodies}, listed: core.Charge{Memory: s.Answers}, caller: s.Caller(""), protocol: 2,
	}
	c.address, c.gone = accepted.RemoteAddr().String(), c.hasLeft
	c.memory.Caller = c.share()
	c.shown.opened = time.Now()
	c.showProfile(false)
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
	if c.slot, admitted = c.takeSlot(); !admitted {
		c.stats.refused.Add(1)
		c.answer(resp.Error("ERR max number of clients reached"), core.NoLatency)
		c.flush()
		return
	}
	c.reader = resp.NewReader(c)
	c.reader.Admit = c.admit
	c.trusted = c.caller.Check() == nil
	var requests []request
	for !c.closing {
		var err error
		requests, err = c.readRequests(requests[:0])
		c.run(requests)
		clear(requests)
		if protocolError, ok := errors.AsType[resp.ProtocolError](err); ok && !c.closing {
			c.answer(resp.Error("ERR "+protocolError.Error()), core.NoLatency)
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
	c.patience = 0
	if !c.trusted {
		c.patience = c.config.clientTimeout
	}
	if err := c.reader.Wait(); err != nil {
		return requests, err
	}
	c.patience = c.config.clientTimeout
	for bytes := 0; c.reader.Begun() && len(requests) < maxReadAhead && bytes < maxReadAheadBytes; {
		command, err := c.reader.Read()
		if errors.Is(err, os.ErrDeadlineExceeded) && len(requests) > 0 {
			break
		}
		if err != nil {
			return requests, err
		}
		requests, bytes = append(requests, request{command, c.arriving}), bytes+c.arriving
		c.arriving = 0
		// The rest of a command that has begun is usually in the socket already. If it is not, the others must not wait.
		c.patience = time.Millisecond
		if !c.trusted {
			break // this may be AUTH, which lifts the limits of admit
		}
		if c.memory.Used() > core.SmallValue && c.Bodies.Used() > c.Bodies.Limit()/2 {
			break // these commands must not wait for the memory of the next one
		}
	}
	return requests, nil
}

// Read is the reader's source.
func (c *conn) Read(p []byte) (int, error) {
	if c.patience > 0 || c.timed {
		var deadline time.Time
		c.timed = c.patience > 0
		if c.timed {
			deadline = time.Now().Add(c.patience)
		}
		if err := c.socket.SetReadDeadline(deadline); err != nil {
			return 0, err
		}
	}
	if c.stopping.Load() { // after the deadline is set, so that it cannot undo interrupt
		return 0, net.ErrClosed
	}
	n, err := c.socket.Read(p)
	if n > 0 {
		c.stats.received.Add(int64(n))
		c.out.Extend()
	}
	return n, err
}

// interrupt ends a read that waits.
func (c *conn) interrupt() {
	if c.socket.SetReadDeadline(time.Now()) != nil {
		c.out.Abort()
	}
}

// admit reserves the memory of an argument.
func (c *conn) admit(count, size int) error {
	const strangerArguments, strangerBytes, tiny = 10, 16 << 10, 8
	bytes, most := size+resp.ArgumentBytes, c.maxCommand()
	if !c.trusted && (count > strangerArguments || size > strangerBytes) {
		if err := c.caller.Check(); err != nil {
			return c.explain(err)
		}
	}
	switch {
	case c.arriving+bytes > most:
		return commandTooLarge(most)
	case count <= 2 && size <= tiny:
		// Refusing MULTI or SELECT would change the meaning of the commands that the client has sent after it.
		c.memory.Add(bytes)
	case c.multi != nil && c.multi.bytes+c.arriving+bytes > most:
		return c.multiTooLarge()
	default:
		if err := c.takeMemory(bytes); err != nil {
			return err
		}
	}
	c.arriving += bytes
	return nil
}

func commandTooLarge(most int) error {
	return limitf("the command has more than %d MiB: split it", most>>20)
}

// run runs commands, and answers them in order.
func (c *conn) run(requests []request) {
	c.caughtUp = false
	c.beginBacklog()
	defer c.endBacklog()
	for i := range requests {
		if c.closing {
			break
		}
		c.dispatch(&requests[i])
	}
	c.runPipeline()
	c.showProfile(false)
	for i := range requests {
		c.memory.Add(-requests[i].bytes)
	}
}

// answer sends the answer to a command. took is how long the cluster needed for it.
func (c *conn) answer(v resp.Value, took time.Duration) {
	c.encode(v, took)
	c.passOn(func() {})
}

// flushBytes is the size from which answers do not wait for later ones.
const flushBytes = 64 << 10

// passOn flushes the answers if they are large. It calls release once the output counts their memory, and before it waits.
func (c *conn) passOn(release func()) {
	sent := len(c.answers) >= flushBytes && c.send()
	release()
	if sent && !c.out.AwaitRoom() {
		c.closing = true
	}
}

func (c *conn) encode(v resp.Value, took time.Duration) {
	code := ""
	if v.Failed() {
		code = codeOf(v)
		c.metrics.errors.WithLabelValues(code).Inc()
		c.stats.errors.Add(1)
	}
	c.Observe(took, code == codeUnavailable || code == codeUncertain || code == "OOM")
	c.appendAnswer(v)
}

// flush passes the answers to the socket. If the client is far behind with reading, flush waits for it.
func (c *conn) flush() {
	if c.send() && !c.out.AwaitRoom() {
		c.closing = true
	}
}

// send is flush without the wait. It reports whether there were answers.
func (c *conn) send() bool {
	const keptBytes = 4 << 10
	if len(c.answers) == 0 {
		return false
	}
	kept := c.out.SendFor(c.share(), c.answers)
	c.answers = c.answers[:0]
	if kept || cap(c.answers) > keptBytes {
		c.answers = nil
	}
	return true
}

func (c *conn) close() {
	c.subscriber.Leave()
	c.memory.Close()
	c.listed.Close()
	defer c.socket.Close()
	if !c.out.Finish() {
		return
	}
	// Closing a socket with unread input resets the connection. The client could then lose the last answers.
	const linger = 250 * time.Millisecond
	if half, ok := c.socket.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil &&
		c.socket.SetReadDeadline(time.Now().Add(linger)) == nil {
		_, _ = io.Copy(io.Discard, c.socket) // ends with the client's close or with the deadline
	}
}
