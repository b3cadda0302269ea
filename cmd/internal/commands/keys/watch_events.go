package keys

import (
	"bytes"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kringdb/kring/cmd/internal/output"
	"github.com/kringdb/kring/cmd/internal/rest"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/client"
)

// watchEvents decides which events kring watch reports, and when it ends.
type watchEvents struct {
	*watchFlags
	cmd    *cobra.Command
	client *rest.Client

	stalled bool
	// The next two fields are used with --exact and --exec.
	resetPending bool // there was a reset, and no change of the key since
	keyDeleted   bool // the last change was a delete

	changes       uint64
	position      client.Position // the last one
	sincePosition []client.Item   // keys and versions since position, if the watch must end with a position
}

func (e *watchEvents) endsWithPosition() bool {
	return e.limit > 0 && e.format == output.JSON && e.command == ""
}

// handleEvent handles one event. It returns errLimitReached after the last one.
func (e *watchEvents) handleEvent(ctx context.Context, c *api.Change) error {
	e.reportStall(c)
	if e.exact && e.command != "" {
		c = e.withoutReset(c)
	}
	var item client.Item
	if c.Key != nil {
		key, _, err := rest.DecodeKeyValue(c.Key)
		if err != nil {
			return err
		}
		item = client.Item{Key: key, Version: c.Version}
	}
	enough := e.limit > 0 && e.changes >= e.limit
	if enough && (c.Event == api.ChangeReset || c.Key != nil && !e.continuesTransaction(&item)) {
		return e.printExactPosition(ctx)
	}
	if err := e.emitChange(ctx, e.cmd, c); err != nil {
		return err
	}
	switch {
	case c.Position != "" && enough:
		return errLimitReached
	case c.Position != "":
		e.position, e.sincePosition = client.Position(c.Position), e.sincePosition[:0]
	case c.Key != nil && e.endsWithPosition(): // a position follows within a second
		e.changes, e.sincePosition = e.changes+1, append(e.sincePosition, item)
	case c.Key != nil:
		e.changes++
		if e.changes == e.limit {
			return errLimitReached
		}
	}
	return nil
}

// withoutReset hides the resets of a single key. A command such as "cat > FILE" would take one for an empty value. If the
// key is missing from the state that follows, that becomes a delete.
func (e *watchEvents) withoutReset(c *api.Change) *api.Change {
	switch {
	case c.Event == api.ChangeReset:
		e.resetPending = true
		return &api.Change{Event: api.ChangePosition, Position: c.Position}
	case c.Event == api.ChangeSynced && e.resetPending && !e.keyDeleted:
		c = &api.Change{Event: api.ChangeDelete, Key: &api.Key{KeyBase64: rest.Base64([]byte(e.prefix))}}
	}
	if c.Key != nil {
		e.resetPending, e.keyDeleted = false, c.Event == api.ChangeDelete
	}
	return c
}

// continuesTransaction reports whether a change belongs to the transaction of the one before. No position lies between them.
func (e *watchEvents) continuesTransaction(next *client.Item) bool {
	last := &e.sincePosition[len(e.sincePosition)-1]
	return next.Version == last.Version && bytes.Equal(ring.HashedPart(next.Key), ring.HashedPart(last.Key))
}

// printExactPosition ends a watch whose next change has come before the next position.
func (e *watchEvents) printExactPosition(ctx context.Context) error {
	keys, partitions := client.OneKey([]byte(e.prefix)), 1
	if !e.exact {
		asking, cancel := context.WithTimeout(ctx, e.Timeout)
		defer cancel()
		cluster, err := e.client.Cluster(asking)
		if err != nil {
			return fmt.Errorf("the last position needs the number of partitions: %w", err)
		}
		keys, partitions = client.Range{Prefix: keys.Prefix}, cluster.Partitions.Total
	}
	last := &api.Change{Event: api.ChangePosition, Position: string(e.position.After(keys, partitions, e.sincePosition))}
	if err := e.emitChange(ctx, e.cmd, last); err != nil {
		return err
	}
	return errLimitReached
}

// reportStall tells the user when partitions stop to send their changes, and when they continue.
func (e *watchEvents) reportStall(c *api.Change) {
	switch {
	case c.Event == api.ChangeStalled && !e.stalled:
		e.stalled = true
		fmt.Fprintf(e.cmd.ErrOrStderr(), "The watch is incomplete: %s\n", output.Printable(c.Reason))
	case c.Event == api.ChangeSynced && e.stalled, c.Event == api.ChangePosition && e.stalled && !client.Position(c.Position).Partial():
		e.stalled = false
		fmt.Fprintln(e.cmd.ErrOrStderr(), "All partitions send their changes again.")
	}
}

// reportInterruption tells the user that the watch is interrupted, or with nil that it has resumed.
func (e *watchEvents) reportInterruption(cause error) {
	if cause == nil {
		fmt.Fprintln(e.cmd.ErrOrStderr(), "The watch has resumed.")
		return
	}
	fmt.Fprintf(e.cmd.ErrOrStderr(), "The watch is interrupted, and tries to resume: %v\n", cause)
}
