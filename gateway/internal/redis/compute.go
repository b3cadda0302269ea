package redis

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/redis/netpoll"
	"github.com/kringdb/kring/gateway/internal/redis/resp"
	"github.com/kringdb/kring/internal/admission"
)

// If all scripts computed at once, all would be late, and each step of another request would wait behind them. So work
// beyond a first slice needs one of Core.Processors. A client's work runs to its end in order, and makes way for other
// clients after each slice. No holder of a processor waits for anything else.

const (
	sliceSteps   = 1 << 15 // of a script: about half a millisecond
	bytesPerStep = 16      // of a collection that is decoded or encoded
)

// timeLimit is the time of all attempts of some tasks.
type timeLimit struct {
	base     context.Context //nolint:containedctx // of ctx
	ctx      context.Context //nolint:containedctx // it ends at deadline
	cancel   context.CancelFunc
	first    time.Time // the deadline before any extension
	deadline time.Time
}

// newTimeLimit returns the time limit of tasks, which use the shares of the first one's client. The caller must end it.
func (s *Server) newTimeLimit(tasks []*task, deadline time.Time) *timeLimit {
	l := &timeLimit{base: admission.WithCaller(s.ctx, tasks[0].caller), first: deadline, deadline: deadline}
	l.ctx, l.cancel = context.WithDeadline(l.base, deadline)
	return l
}

func (l *timeLimit) end() { l.cancel() }

// extend replaces ctx with one that ends later.
func (l *timeLimit) extend(by time.Duration) {
	l.cancel()
	l.deadline = l.deadline.Add(by)
	l.ctx, l.cancel = context.WithDeadline(l.base, l.deadline)
}

// computing is an attempt's use of the processors.
type computing struct {
	processor admission.Ticket
	steps     int // of this slice
	slices    int // that have ended
}

// compute counts work. At the end of a slice, it may wait for a processor.
func (at *attempt) compute(steps int) error {
	at.steps += steps
	if at.steps < sliceSteps {
		return nil
	}
	at.steps, at.slices = 0, at.slices+1
	netpoll.Yield()
	if at.processor.Cost() > 0 && !at.Processors.Wanted(at.tasks[0].caller) {
		return nil
	}
	at.rest()
	caller := at.tasks[0].caller
	if at.Processors.Resize(&at.processor, caller, 1, false) {
		return nil
	}
	at.turns.prolong(keysToWrite(at.tasks))
	began := time.Now()
	var err error
	at.processor, err = at.Processors.Enter(at.limit.base, admission.Request{
		Caller: caller, Cost: 1, Resumes: at.slices > 1, Deadline: at.latest(), Gone: at.abandoned,
	})
	if err != nil {
		return at.Processors.Full
	}
	return at.excuse(time.Since(began))
}

// rest returns the processor. It must precede each call to the cluster.
func (at *attempt) rest() { at.processor.Leave() }

// latest returns the end of all extensions.
func (at *attempt) latest() time.Time { return at.limit.first.Add(at.config.clientTimeout) }

// abandoned reports whether the attempt has exceeded its usual time, and a client has left. That client may have sent
// its command again.
func (at *attempt) abandoned() bool {
	return time.Now().After(at.limit.first) && slices.ContainsFunc(at.tasks, (*task).clientLeft)
}

// excuse moves the deadline by a time that was not the running command's own.
func (at *attempt) excuse(lost time.Duration) error {
	if at.abandoned() || time.Now().After(at.latest()) {
		return at.Processors.Full
	}
	at.limit.extend(lost)
	at.ctx, at.waited = at.limit.ctx, at.waited+lost
	return nil
}

// runOwnTime runs a task. If it computes for long, that time does not count for the other tasks of the attempt.
func (at *attempt) runOwnTime(t *task) error {
	if !at.shared || !slices.ContainsFunc(t.steps, func(s step) bool { return s.script != nil }) {
		return at.runTask(t)
	}
	began, waited, before := time.Now(), at.waited, at.slices
	if err := at.runTask(t); err != nil || at.slices <= before+1 {
		return err
	}
	at.turns.prolong(keysToWrite([]*task{t}))
	return at.excuse(time.Since(began) - (at.waited - waited))
}

// appendAnswer encodes an answer. One with many elements waits for a processor.
func (c *conn) appendAnswer(v resp.Value) {
	if size := v.Size(); size >= flushBytes {
		c.answers = slices.Grow(c.answers, size) // append could take more memory than was counted
	}
	if len(v.Items)*resp.ItemBytes >= sliceSteps*bytesPerStep {
		// The command has run, so it gets its answer also without a turn.
		if turn, err := c.Processors.Enter(c.ctx, admission.Request{Caller: c.share(), Cost: 1, Resumes: true}); err == nil {
			defer turn.Leave()
		}
	}
	c.answers = v.Append(c.answers, c.protocol)
}
