package redis

import (
	"context"
	"slices"
	"time"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
)

// longPipeline is the number of tasks from which a pipeline is patient. Its client sends no faster than the connection
// reads, so waiting slows it down.
const longPipeline = 16

// admitted is a connection's part in admission.
type admitted struct {
	slot *core.Slot // nil: it has none
	// request and ticket are the places of the pipeline that runs. A command that blocks must end them before it waits.
	request, ticket admission.Ticket
	gone            func() bool // hasLeft
	halfClosed      bool        // the client's data has ended right behind its commands
	waited          bool        // for the memory of the next command
	address         string      // of the client
}

// clientName returns the name under which the connection's commands wait.
func (c *conn) clientName() string { return core.ClientName(c.caller.Secret(), c.address) }

func (c *conn) share() admission.Caller { return admission.Caller{Client: c.clientName()} }

// inShare returns a context whose calls use the shares of the connection's client.
func (c *conn) inShare() context.Context { return admission.WithCaller(c.ctx, c.share()) }

// takeSlot waits briefly for a slot, which a connection of REST may give up. Redis's connections last, so they cannot take
// turns. They count for their host, apart from its REST connections.
func (c *conn) takeSlot() (slot *core.Slot, ok bool) {
	host := "redis " + core.ClientName("", c.address)
	if slot = c.Connections.Try(host); slot == nil {
		ctx, cancel := context.WithTimeout(c.ctx, c.config.commandTimeout)
		defer cancel()
		guest, err := c.Connections.Join(ctx, host, nil)
		if err != nil {
			return nil, false
		}
		if slot, err = guest.Await(host, nil); err != nil {
			return nil, false
		}
	}
	if c.seated.Add(1) > int64(c.maxConnections()) {
		c.releaseSlot(slot)
		return nil, false
	}
	return slot, true
}

func (s *Server) releaseSlot(slot *core.Slot) {
	if slot != nil {
		s.seated.Add(-1)
		slot.Release()
	}
}

// hasLeft reports whether the client has given up. A client may send commands and close its sending direction at once, so
// the first call must come before the connection waits.
func (c *conn) hasLeft() bool {
	finished := socket.Finished(c.tcp)
	if !c.late() {
		c.halfClosed = finished
		return false
	}
	return finished && (!c.halfClosed || socket.Broken(c.tcp))
}

// takeMemory waits for the memory of what the client has sent.
func (c *conn) takeMemory(bytes int) error {
	if used := c.memory.Used(); core.Counted(used) == 0 && core.Counted(used+bytes) > 0 {
		c.memory.Caller = c.share()
	}
	if c.memory.Try(bytes) {
		return nil
	}
	c.beginBacklog()
	c.hasLeft()
	c.waited = true
	return c.waitFor(&c.memory)(bytes)
}

// waitFor returns a function that waits for further bytes of a charge.
func (c *conn) waitFor(memory *core.Charge) func(bytes int) error {
	return func(bytes int) error {
		c.ticket.Skip()
		return memory.Wait(c.ctx, admission.Request{Cost: bytes, Gone: c.gone})
	}
}

// enter waits for the turn of a pipeline. If it returns an error, none of the tasks may reach the cluster. The caller must
// call leave in any case.
func (c *conn) enter(tasks []*task, keys, bytes int) (err error) {
	if !slices.ContainsFunc(tasks, (*task).needsCluster) {
		return nil
	}
	r := admission.Request{Caller: c.share(), Cost: 1, Deadline: time.Now().Add(c.config.clientTimeout), Gone: c.gone}
	for _, t := range tasks {
		t.caller = r.Caller
	}
	r.Patient = len(tasks) >= longPipeline || c.reader.Begun()
	waited := c.waited
	c.waited = false
	switch {
	case r.Patient: // its data may end at any time, and mayBegin finds out whether it has left
		r.Gone = nil
	case waited && c.hasLeft():
		return errClientLeft
	case c.Admission.Crowded():
		c.hasLeft()
	}
	if !r.Patient {
		c.Admission.NoteRead(c.socket)
	}
	if c.request, err = c.Requests.Enter(c.ctx, r); err != nil {
		return err
	}
	r.Cost = admission.Cost(keys, bytes)
	if writes := slices.ContainsFunc(tasks, func(t *task) bool { return t.writes }); writes || !slices.ContainsFunc(tasks, (*task).lists) {
		c.ticket, err = c.Admission.Enter(c.ctx, writes, r)
	} else {
		r.Cost = core.ListingCost
		c.ticket, err = c.Admission.EnterListing(c.ctx, r)
	}
	return err
}

func (t *task) lists() bool {
	return slices.ContainsFunc(t.steps, func(s step) bool { return s.verb != nil && s.traits&listing != 0 })
}

func (c *conn) leave() {
	c.ticket.Leave()
	c.request.Leave()
}
