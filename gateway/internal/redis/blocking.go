package redis

import (
	"errors"
	"net"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/gateway/internal/redis/command"
	"github.com/kringdb/kring/gateway/internal/redis/layout"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/gateway/internal/redis/waiters"
	"github.com/kringdb/kring/internal/socket"
	"github.com/kringdb/kring/proto/kverr"
)

// blockingRetryTimeout is how long a blocking command tries to reach the cluster, and to learn the outcome of its commit. Its client
// expects to wait, and an unknown outcome could lose a job.
const blockingRetryTimeout = 10 * time.Second

// blockingRetryDelay separates the tries of such a command.
const blockingRetryDelay = 50 * time.Millisecond

// fenceCheckInterval is how often a waiter checks whether the cluster has become read-only.
const fenceCheckInterval = 2 * time.Second

// blockedCommand is what an attempt needs to run the command of a waiter.
type blockedCommand struct {
	*command.Wait
	spec   *command.Spec
	db     layout.Database
	caller *core.Caller
	socket *net.TCPConn
}

type waiter = waiters.Waiter[blockedCommand]

// runBlocking runs a blocking command outside of a MULTI, and answers it.
func (c *conn) runBlocking(t *task, bytes int) {
	c.runPipeline()
	began := time.Now()
	o, seen := c.tryBlocking(t, bytes)
	took, gone := time.Since(began), c.backlogOverdue()
	if o.Err == nil && o.Wait != nil {
		o, took, gone = c.awaitUnblock(t.singleKeyCommand(), o.Wait, seen), core.NoLatency, true
		c.backlog.began = time.Now()
	}
	switch {
	case o.Err != nil:
		t.answer = errorAnswer(o.Err)
	case gone && o.Undo != nil && socket.PeerClosed(c.tcp):
		c.undoPop(o.Undo)
		c.closing, o.Served = true, false
	default:
		t.answer = o.Answer
	}
	if c.closing && !o.Served {
		c.releaseAnswerMemory(t)
		return
	}
	c.finishTask(t, took)
}

// tryBlocking runs a command as if it did not block. seen is the argument for waiters.Set.Enqueue.
func (c *conn) tryBlocking(t *task, bytes int) (o waiters.Outcome, seen uint64) {
	tasks := []*task{t}
	defer c.releaseAdmission()
	o.Err = c.checkBacklog()
	if o.Err == nil {
		o.Err = c.awaitAdmission(tasks, len(t.keyAccesses), bytes)
	}
	for began := time.Now(); o.Err == nil; o.Err = nil {
		seen = c.waiters.ChangeSeq()
		o.Err = awaitCommit(c.executeTasks(tasks))
		if !isTransient(o.Err) || kverr.CodeOf(o.Err) == kverr.Busy || time.Since(began) > blockingRetryTimeout-c.config.commandTimeout ||
			socket.PeerClosed(c.tcp) {
			break
		}
		c.turn.Leave()
		select {
		case <-time.After(blockingRetryDelay):
		case <-c.stopped:
			return o, seen
		}
	}
	o.Result = command.Result{Answer: t.answer, Wait: t.wait, Undo: t.undoCommand}
	o.Served = o.Err != nil || t.wait == nil
	return o, seen
}

// awaitUnblock waits until an attempt serves the command, or its time is over. If the client leaves or the gateway stops, it sets closing.
// A client then connects again, which it would not do after an error.
func (c *conn) awaitUnblock(s *step, wait *command.Wait, seen uint64) waiters.Outcome {
	keys := make([]string, len(wait.Keys))
	for i, name := range wait.Keys {
		keys[i] = s.db.StoredKey(name)
	}
	w := waiters.NewWaiter(blockedCommand{Wait: wait, spec: s.spec, db: s.db, caller: c.caller, socket: c.tcp}, keys, wait.EndsOnDelete)
	w.Caller = c.admissionCaller()
	var timeout <-chan time.Time
	if wait.Timeout > 0 {
		timer := time.NewTimer(wait.Timeout)
		defer timer.Stop()
		timeout = timer.C
	}
	c.flush()
	c.publishInfo(true)
	defer c.publishInfo(false)
	left, stopListening := c.watchDisconnect()
	defer stopListening()
	for ; !c.closing; seen = 0 {
		if f := c.Client.Fence(); f.Closed() && s.spec.Writes() {
			return waiters.Outcome{Served: true, Err: kverr.New(kverr.ReadOnly, f.Reason())}
		}
		if err := c.waiters.Enqueue(w, seen); err != nil {
			return waiters.Outcome{Served: true, Err: err}
		}
		o, over := c.awaitOutcome(w, s.spec.Writes(), timeout, left)
		_, late := errors.AsType[*pendingCommit](o.Err)
		o.Err = awaitCommit(o.Err)
		if o.Served && (!late || o.Err == nil || isOutcomeUnknown(o.Err)) {
			return o
		}
		if over {
			break
		}
	}
	return waiters.Outcome{Result: command.Result{Answer: resp.NullArray}}
}

// awaitOutcome waits until an attempt has tried to serve a waiter. over says that its time has ended, or its connection. If the cluster
// becomes read-only, a waiter that would write leaves too. Its client could otherwise wait at the old cluster forever.
func (c *conn) awaitOutcome(w *waiter, writes bool, timeout <-chan time.Time, left <-chan struct{}) (o waiters.Outcome, over bool) {
	look := time.NewTicker(fenceCheckInterval)
	defer look.Stop()
	for {
		select {
		case o = <-w.Done():
			return o, false
		case <-look.C:
			if writes && c.Client.Fence().Closed() {
				return c.waiters.Cancel(w), false
			}
			continue
		case <-timeout:
		case <-left:
			c.closing = true
		case <-c.stopped:
			c.closing = true
		}
		return c.waiters.Cancel(w), true
	}
}

// watchDisconnect returns a channel that is closed when the client leaves. The connection must not read until stop has returned.
func (c *conn) watchDisconnect() (left <-chan struct{}, stop func()) {
	gone, stopping, stopped := make(chan struct{}), make(chan struct{}), make(chan struct{})
	c.readTimeout, c.hasReadDeadline = 0, false
	if c.socket.SetReadDeadline(time.Time{}) != nil {
		close(gone)
		return gone, func() {}
	}
	go func() {
		defer close(stopped)
		defer close(gone)
		if c.reader.Wait() != nil {
			return
		}
		// The client has sent further commands. They must stay unread, so no read can find the end behind them.
		look := time.NewTicker(time.Second)
		defer look.Stop()
		for !socket.PeerClosed(c.tcp) {
			select {
			case <-look.C:
			case <-stopping:
				return
			}
		}
	}()
	return gone, func() {
		close(stopping)
		c.interruptRead()
		<-stopped
		c.hasReadDeadline = true // makes the next read remove the deadline
	}
}

// undoPop returns the elements that a client did not stay to receive.
func (c *conn) undoPop(undo []string) {
	t := c.newTask(call{commandDef: lookupCommand(undo[0]), args: undo})
	var err error
	for began := time.Now(); time.Since(began) < blockingRetryTimeout; {
		err = c.executeTasks([]*task{t})
		if !isTransient(err) || c.ctx.Err() != nil {
			break
		}
		<-time.After(blockingRetryDelay)
	}
	c.releaseAnswerMemory(t)
	t.fail(err)
	if t.answer.IsError() {
		c.Log.Error("a Redis client has left during a blocking pop, and its element may be lost", "key", undo[1], "error", t.answer.Text)
	}
}
