package redis

import (
	"slices"

	"github.com/kringdb/kring/gateway/internal/core"
	"github.com/kringdb/kring/internal/admission"
	"github.com/kringdb/kring/internal/socket"
)

// longPipeline is the number of tasks from which a pipeline is patient. Its client sends no faster than the connection
// reads, so waiting slows it down.
const longPipeline = 16

// enter waits for the turn of a pipeline. If it returns an error, none of the tasks may reach the cluster.
func (c *conn) enter(tasks []*task, keys, bytes int) error {
	if !slices.ContainsFunc(tasks, (*task).needsCluster) {
		return nil
	}
	if c.gone == nil {
		// A client may send commands and close at once. It has given up only if it has also waited for long.
		c.gone = func() bool { return c.late() && socket.Finished(c.tcp) }
		c.address = c.socket.RemoteAddr().String()
	}
	caller := admission.Caller{
		Client:  core.ClientName(c.caller.Secret(), c.address),
		Patient: len(tasks) >= longPipeline || c.reader.Begun(),
	}
	if !caller.Patient {
		c.Admission.NoteRead(c.socket)
	}
	writes := slices.ContainsFunc(tasks, func(t *task) bool { return t.writes })
	var err error
	c.ticket, err = c.Admission.Enter(c.ctx, writes, admission.Request{Caller: caller, Cost: admission.Cost(keys, bytes), Gone: c.gone})
	return err
}

// admitted is a connection's part in admission.
type admitted struct {
	// ticket is the place of the pipeline that runs. A command that blocks must call ticket.Skip before it waits.
	ticket  admission.Ticket
	gone    func() bool
	address string // of the client
}
