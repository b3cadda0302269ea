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
// beyond a first slice needs one of Core.CPUSlots. A client's work runs to its end in order, and makes way for other
// clients after each slice. No holder of a processor waits for anything else.

const (
	stepsPerTimeSlice = 1 << 15 // a script needs about half a millisecond for these
	bytesPerStep      = 16      // applies to a collection that is decoded or encoded
)

// timeLimit is the time of all attempts of some tasks.
type timeLimit struct {
	parent          context.Context //nolint:containedctx // ctx derives from it
	ctx             context.Context //nolint:containedctx // it ends at deadline
	cancel          context.CancelFunc
	initialDeadline time.Time // the deadline before any extension
	deadline        time.Time
}

// newTimeLimit returns the time limit of tasks, which use the shares of the first one's client. The caller must end it.
func (s *Server) newTimeLimit(tasks []*task, deadline time.Time) *timeLimit {
	parent := admission.WithTurn(admission.WithCaller(s.ctx, tasks[0].caller), tasks[0].turn)
	l := &timeLimit{parent: parent, initialDeadline: deadline, deadline: deadline}
	l.ctx, l.cancel = context.WithDeadline(l.parent, deadline)
	return l
}

func (l *timeLimit) release() { l.cancel() }

// extend replaces ctx with one that ends later.
func (l *timeLimit) extend(by time.Duration) {
	l.cancel()
	l.deadline = l.deadline.Add(by)
	l.ctx, l.cancel = context.WithDeadline(l.parent, l.deadline)
}

// cpuUsage is an attempt's use of the processors.
type cpuUsage struct {
	cpuTicket      admission.Ticket
	stepsInSlice   int
	finishedSlices int
}

// chargeCPU counts work. At the end of a slice, it may wait for a processor.
func (at *attempt) chargeCPU(steps int) error {
	at.stepsInSlice += steps
	if at.stepsInSlice < stepsPerTimeSlice {
		return nil
	}
	at.stepsInSlice, at.finishedSlices = 0, at.finishedSlices+1
	netpoll.Yield()
	if at.cpuTicket.Cost() > 0 && !at.CPUSlots.HasSmallerWaiter(at.tasks[0].caller) {
		return nil
	}
	at.releaseCPU()
	leaveGates(at.tasks) // the processors limit it from now on
	caller := at.tasks[0].caller
	if at.CPUSlots.Resize(&at.cpuTicket, caller, 1, false) {
		return nil
	}
	at.scheduler.markLongRunning(keysToWrite(at.tasks))
	began := time.Now()
	var err error
	at.cpuTicket, err = at.CPUSlots.Enter(at.timeLimit.parent, admission.Request{
		Caller: caller, Cost: 1, Resumed: at.finishedSlices > 1, Deadline: at.hardDeadline(), CallerGone: at.clientGaveUp,
	})
	if err != nil {
		return at.CPUSlots.ErrFull
	}
	return at.extendDeadline(time.Since(began))
}

// releaseCPU returns the processor. It must precede each call to the cluster.
func (at *attempt) releaseCPU() { at.cpuTicket.Release() }

// hardDeadline returns the end of all extensions.
func (at *attempt) hardDeadline() time.Time {
	return at.timeLimit.initialDeadline.Add(at.config.clientTimeout)
}

// clientGaveUp reports whether the attempt has exceeded its usual time, and a client has left. That client may have sent
// its command again.
func (at *attempt) clientGaveUp() bool {
	return time.Now().After(at.timeLimit.initialDeadline) && slices.ContainsFunc(at.tasks, (*task).clientLeft)
}

// extendDeadline moves the deadline by a time that was not the running command's own.
func (at *attempt) extendDeadline(lost time.Duration) error {
	if at.clientGaveUp() || time.Now().After(at.hardDeadline()) {
		return at.CPUSlots.ErrFull
	}
	at.timeLimit.extend(lost)
	at.ctx, at.waitTime = at.timeLimit.ctx, at.waitTime+lost
	return nil
}

// runTaskExtendingDeadline runs a task. If it computes for long, that time does not count for the other tasks of the attempt.
func (at *attempt) runTaskExtendingDeadline(t *task) error {
	if !at.hasManyTasks || !slices.ContainsFunc(t.steps, func(s step) bool { return s.script != nil }) {
		return at.runTask(t)
	}
	began, waited, before := time.Now(), at.waitTime, at.finishedSlices
	if err := at.runTask(t); err != nil || at.finishedSlices <= before+1 {
		return err
	}
	at.scheduler.markLongRunning(keysToWrite([]*task{t}))
	return at.extendDeadline(time.Since(began) - (at.waitTime - waited))
}

// appendAnswer encodes an answer. One with many elements waits for a processor.
func (c *conn) appendAnswer(v resp.Value) {
	if size := v.Size(); size >= flushBytes {
		c.answerBuffer = slices.Grow(c.answerBuffer, size) // append could take more memory than was counted
	}
	if len(v.Items)*resp.ItemOverheadBytes >= stepsPerTimeSlice*bytesPerStep {
		// The command has run, so it gets its answer also without a turn.
		if turn, err := c.CPUSlots.Enter(c.ctx, admission.Request{Caller: c.admissionCaller(), Cost: 1, Resumed: true}); err == nil {
			defer turn.Release()
		}
	}
	c.answerBuffer = v.Append(c.answerBuffer, c.protocol)
}
