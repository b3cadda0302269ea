package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// drainWithin bounds a drain of a small node on a busy machine.
const drainWithin = 2 * time.Minute

// TestDrainAndRemove drains a node under load while the leader of the coordinators is killed. The operation must
// continue under its ID, the waiting command must succeed, and no request may fail. Then the node is removed, and the
// cluster must refuse its directory.
func TestDrainAndRemove(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	const leaving = "n4"
	f := startProcesses(t, local.TopologySpec{Coordinators: 3, Nodes: 4, Gateways: 2})
	n := min(keyCount(t), 2000)
	require.NoError(t, each(t, n, func(ctx context.Context, i int) error { return f.putInTheEnd(ctx, i, 0) }))
	load := startLoad(t, f.store, evenMix)
	compareEvents := f.followEvents(t)

	setTransfers := func(n string) bool { return f.command(t, "rebalance", "limits", "--transfers", n).Run() == nil }
	require.True(t, setTransfers("1"), "the drain must last until its leader is killed")
	drain := f.command(t, "drain", leaving, "--wait")
	require.NoError(t, drain.Start())
	var op api.Operation
	f.until(t, "some copies have left", func(ctx context.Context) bool {
		var all api.Operations
		if err := f.rest[0].JSON(ctx, api.OperationsPath, nil, &all); err != nil || len(all.Operations) == 0 {
			return false
		}
		op = all.Operations[0]
		return op.Progress != nil && op.Progress.CopiesLeft < op.CopiesTotal
	})
	leader := f.leader(t)
	require.NoError(t, f.Kill(leader))
	f.until(t, "the next leader has the default limit", func(context.Context) bool { return setTransfers("64") })
	require.NoError(t, drain.Wait(), "%s", drain.Stderr)
	require.Contains(t, drain.Stdout.(*bytes.Buffer).String(), "drain "+leaving+": done after ")
	same, err := f.rest[1].Operation(t.Context(), op.ID)
	require.NoError(t, err)
	require.Equal(t, []string{"drain", leaving, "done"}, []string{same.Kind, same.Node, same.State})
	require.Positive(t, same.CopiesTotal)
	require.Equal(t, same.CopiesTotal, same.Moved.Copies)
	require.EqualValues(t, f.Topology().Partitions*3/4, same.Minimum.Copies, "the account continues under the next leader")
	require.GreaterOrEqual(t, same.Moved.Copies, same.Minimum.Copies)
	members, err := f.rest[0].Members(t.Context())
	require.NoError(t, err)
	for _, m := range members.Nodes {
		require.Equal(t, map[bool]int{true: 0, false: int(f.Topology().Partitions)}[m.Node == leaving], m.Copies, m.Node)
	}
	require.NoError(t, f.Start(leader))
	requireNoneFailed(t, f.endAndDelete(t, load))
	f.waitHealthy(t)
	f.audit(t, n)
	compareEvents()

	require.NoError(t, f.Stop(leaving))
	remove := f.command(t, "remove", leaving, "--yes", "--wait")
	require.NoError(t, remove.Run(), "%s", remove.Stderr)
	members, err = f.rest[0].Members(t.Context())
	require.NoError(t, err)
	require.Len(t, members.Nodes, 3)
	f.removedIsRefused(t, leaving)
	f.readAll(t, 1, n, 0)
}

// followEvents reads the event stream of the second gateway. compare requires that the stream delivered every event in
// the first gateway's list, once and in order.
func (f *fixture) followEvents(t *testing.T) (compare func()) {
	t.Helper()
	before, err := f.rest[1].Events(t.Context(), 0)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	told, ended := make(chan uint64, 8192), make(chan error, 1)
	go func() {
		ended <- f.rest[1].FollowEvents(ctx, before.NewestID, func(e api.Event, lost bool) error {
			if lost {
				return fmt.Errorf("events before %d were lost", e.ID)
			}
			told <- e.ID
			return nil
		})
	}()
	return func() {
		t.Helper()
		list, err := f.rest[0].Events(t.Context(), before.NewestID)
		require.NoError(t, err)
		require.NotEmpty(t, list.Events)
		deadline := time.After(healthyWithin)
		for _, e := range list.Events {
			select {
			case id := <-told:
				require.Equal(t, e.ID, id, e.Text)
			case err := <-ended:
				require.NoError(t, err)
			case <-deadline:
				require.Fail(t, "an event did not come", e.Text)
			}
		}
		t.Logf("%d events, each once and in order", len(list.Events))
		cancel()
		require.ErrorIs(t, <-ended, context.Canceled)
	}
}

// removedIsRefused starts the process of a removed node. The process must exit and say what to do.
func (f *fixture) removedIsRefused(t *testing.T, id string) {
	t.Helper()
	require.NoError(t, f.Start(id))
	h := f.Handle(id)
	select {
	case <-h.Done():
	case <-time.After(healthyWithin):
		require.Fail(t, "it must end automatically")
	}
	require.ErrorContains(t, h.Err(), id+" was removed from the cluster")
	require.ErrorContains(t, h.Err(), "delete the data directory")
}

// command returns a kring command for the cluster.
func (f *fixture) command(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	kring, err := binary()
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), drainWithin)
	t.Cleanup(cancel)
	c := exec.CommandContext(ctx, kring, append(args, "--addr", strings.Join(f.bases, ","))...)
	c.Stdout, c.Stderr = new(bytes.Buffer), new(bytes.Buffer)
	return c
}

// until waits until so returns true.
func (f *fixture) until(t *testing.T, what string, so func(ctx context.Context) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	require.NoError(t, f.rest[0].Wait(ctx, func(ctx context.Context) (bool, string, error) { return so(ctx), what, nil }))
}

// leader waits until the coordinators have a leader, and returns it. On a busy machine, an election may begin at any time.
func (f *fixture) leader(t *testing.T) (id string) {
	t.Helper()
	f.until(t, "the coordinators have a leader", func(ctx context.Context) bool {
		members, err := f.rest[0].Members(ctx)
		if err != nil {
			return false
		}
		for _, c := range members.Coordinators {
			if c.Leader {
				id = c.ID
			}
		}
		return id != ""
	})
	return id
}
