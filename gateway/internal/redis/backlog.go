package redis

import (
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

// backlog is the state of the commands that a client has sent ahead of their answers. It ends when the connection has no more
// input. It keeps these commands from running long after the client has stopped waiting, when they could replace newer values.
type backlog struct {
	began time.Time
	// timedOut says that a command has waited for the cluster in vain. The client's own timeout is then nearly over.
	timedOut bool
}

var (
	errEarlierCommandTimedOut = kverr.New(kverr.Unavailable, "an earlier command of the pipeline has timed out: this one was not run, so try again")
	errClientLeft             = kverr.New(kverr.Unavailable, "the client has left")
)

// backlogOverdue reports whether the client may have stopped waiting. Before that, a client may send commands and close at once.
func (c *conn) backlogOverdue() bool { return time.Since(c.backlog.began) > c.config.commandTimeout/5 }

// beginBacklog precedes the commands of one read.
func (c *conn) beginBacklog() {
	if c.backlog.began.IsZero() {
		c.backlog.began = time.Now()
	}
}

// endBacklog follows the commands of one read. It must precede their last answers, after which a client sends new commands.
func (c *conn) endBacklog() {
	if !c.backlogOverdue() || !c.hasInput() {
		c.backlog = backlog{}
	}
}

// hasInput reports whether more has arrived. A read that does not wait finds what TLS has taken from the socket.
func (c *conn) hasInput() bool {
	c.readTimeout = time.Nanosecond
	return socket.Readable(c.tcp) || c.reader.Wait() == nil
}

// isTimeout reports whether a command that took so long has waited for the cluster in vain.
func (s *Server) isTimeout(answer resp.Value, took time.Duration) bool {
	// The client of the cluster ends a call early if no time is left for another try.
	return answer.IsError() && took > s.config.commandTimeout*3/4 && (errorCodeOf(answer) == codeUnavailable || errorCodeOf(answer) == codeUncertain)
}

// recordIfTimedOut sets timedOut if a command that took so long has timed out.
func (c *conn) recordIfTimedOut(answer resp.Value, took time.Duration) {
	c.backlog.timedOut = c.backlog.timedOut || c.isTimeout(answer, took)
}

// checkBacklog returns an error if the next command must not reach the cluster.
func (c *conn) checkBacklog() error {
	if c.backlog.timedOut {
		return errEarlierCommandTimedOut
	}
	if !c.backlogOverdue() {
		return nil
	}
	c.flush() // a client that has left answers with a reset
	if c.closing || socket.Broken(c.tcp) {
		c.closing = true
		return errClientLeft
	}
	return nil
}
