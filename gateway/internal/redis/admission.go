package redis

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
)

// longPipelineTasks is the number of tasks from which a pipeline counts as backpressured. Its client sends no faster
// than the connection reads, so waiting slows it down.
const longPipelineTasks = 16

// admissionState is a connection's part in admission.
type admissionState struct {
	connSlot *core.Slot // nil: it has none
	// requestTicket and turn are the slots of the pipeline that runs. A command that blocks must end them before
	// it waits.
	requestTicket   admission.Ticket
	turn            *admission.Turn
	clientGone      func() bool // caches the method value pollClientGone
	halfClosed      bool        // the client's data has ended right behind its commands
	waitedForMemory bool        // the next command has waited for its memory
	remoteAddress   string
}

// clientName returns the name under which the connection's commands wait.
func (c *conn) clientName() string { return core.ClientName(c.caller.Secret(), c.remoteAddress) }

func (c *conn) admissionCaller() admission.Caller { return admission.Caller{Client: c.clientName()} }

// callerContext returns a context whose calls use the shares of the connection's client.
func (c *conn) callerContext() context.Context {
	return admission.WithCaller(c.ctx, c.admissionCaller())
}

// acquireConnSlot waits briefly for a slot, which a connection of REST may give up. Redis's connections last, so they cannot take
// turns. They count for their host, apart from its REST connections.
func (c *conn) acquireConnSlot() (slot *core.Slot, ok bool) {
	host := "redis " + core.ClientName("", c.remoteAddress)
	if slot = c.ConnSlots.TryAcquire(host); slot == nil {
		ctx, cancel := context.WithTimeout(c.ctx, c.config.commandTimeout)
		defer cancel()
		pending, err := c.ConnSlots.Enqueue(ctx, host, nil)
		if err != nil {
			return nil, false
		}
		if slot, err = pending.AwaitSlot(host, nil); err != nil {
			return nil, false
		}
	}
	if c.admittedConns.Add(1) > int64(c.maxConnections()) {
		c.releaseConnSlot(slot)
		return nil, false
	}
	return slot, true
}

func (s *Server) releaseConnSlot(slot *core.Slot) {
	if slot != nil {
		s.admittedConns.Add(-1)
		slot.Release()
	}
}

// pollClientGone reports whether the client has given up. A client may send commands and close its sending direction at once, so
// the first call must come before the connection waits.
func (c *conn) pollClientGone() bool {
	finished := socket.PeerClosed(c.tcp)
	if !c.backlogOverdue() {
		c.halfClosed = finished
		return false
	}
	return finished && (!c.halfClosed || socket.Broken(c.tcp))
}

// reserveMemory waits for the memory of what the client has sent.
func (c *conn) reserveMemory(bytes int) error {
	if used := c.commandMemory.Used(); core.ChargedBytes(used) == 0 && core.ChargedBytes(used+bytes) > 0 {
		c.commandMemory.Caller = c.admissionCaller()
	}
	if c.commandMemory.TryAdd(bytes) {
		return nil
	}
	c.beginBacklog()
	c.pollClientGone()
	c.waitedForMemory = true
	return c.memoryWaitFunc(&c.commandMemory)(bytes)
}

// memoryWaitFunc returns a function that waits for further bytes of a charge.
func (c *conn) memoryWaitFunc(memory *core.MemoryCharge) func(bytes int) error {
	return func(bytes int) error {
		c.turn.Leave()
		return memory.WaitAdd(c.ctx, admission.Request{Cost: bytes, CallerGone: c.clientGone})
	}
}

// awaitAdmission waits for the turn of a pipeline. If it returns an error, none of the tasks may reach the cluster. The caller must
// call releaseAdmission in any case.
func (c *conn) awaitAdmission(tasks []*task, keys, bytes int) (err error) {
	if !slices.ContainsFunc(tasks, (*task).needsCluster) {
		return nil
	}
	r := admission.Request{Caller: c.admissionCaller(), Cost: 1, Deadline: time.Now().Add(c.config.clientTimeout), CallerGone: c.clientGone}
	for _, t := range tasks {
		t.caller = r.Caller
	}
	r.Backpressured = len(tasks) >= longPipelineTasks || c.reader.HasInput()
	waited := c.waitedForMemory
	c.waitedForMemory = false
	switch {
	case r.Backpressured: // its data may end at any time, and checkBacklog finds out whether it has left
		r.CallerGone = nil
	case waited && c.pollClientGone():
		return errClientLeft
	case c.Admission.HasWaiters():
		c.pollClientGone()
	}
	if !r.Backpressured {
		r.PriorWait = c.Admission.SocketWait(c.socket)
	}
	if c.requestTicket, err = c.RequestSlots.Enter(c.ctx, r); err != nil {
		return err
	}
	r.Cost, r.MaxStall = admission.Cost(keys, bytes), c.config.commandTimeout
	kind, key := core.KindOf(slices.ContainsFunc(tasks, func(t *task) bool { return t.mayWrite })), []byte(nil)
	switch {
	case kind == admission.Read && slices.ContainsFunc(tasks, (*task).isListing):
		kind, r.MaxStall = admission.Listing, 0
	case len(tasks) == 1 && len(tasks[0].keyAccesses) == 1:
		key = []byte(tasks[0].keyAccesses[0].key)
	}
	c.turn, err = c.Admission.Enter(c.ctx, kind, key, r)
	for _, t := range tasks {
		t.turn = c.turn
	}
	return err
}

// leaveGates frees the turns of tasks that begin to wait for something other than the cluster.
func leaveGates(tasks []*task) {
	for _, t := range tasks {
		t.turn.Leave()
	}
}

func (t *task) isListing() bool {
	return slices.ContainsFunc(t.steps, func(s step) bool { return s.commandDef != nil && s.flags&flagWholeDatabase != 0 })
}

func (c *conn) releaseAdmission() {
	c.turn.End()
	c.requestTicket.Release()
}
