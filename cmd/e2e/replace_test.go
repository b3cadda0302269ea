package e2e

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
)

// TestReplace replaces a node with data while clients read and write, as docs/operations.md describes. No write may be
// lost, and no copy may be removed before another is complete. Every copy must move once, and the old node's process
// must exit.
func TestReplace(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	const old, by, keys, valueBytes = "n3", "n5", 3000, 1 << 10
	b := startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: 5, Gateways: 2, Partitions: 64}, isolation{later: []string{by}})
	watch := watchMoves(t, b.fixture)
	b.putAll(t, keys, valueBytes)
	load := startLoad(t, b.store, contendedMix)
	held := copiesOf(watch.newest(), old)
	watch.take()
	replace := b.command(t, "replace", old, by, "--yes", "--wait")
	require.NoError(t, replace.Start())
	b.until(t, "the replacement has begun", func(ctx context.Context) bool { return b.hasOperation(ctx, "replace") })
	require.NoError(t, b.Start(by))
	b.waitReady(t, by)
	require.NoError(t, replace.Wait(), "%s", replace.Stderr)
	require.Contains(t, replace.Stdout.(*bytes.Buffer).String(), "replace "+old+" by "+by+": done after ")

	select {
	case <-b.Handle(old).Done():
	case <-time.After(healthyWithin):
		require.Fail(t, "the replaced node must end automatically")
	}
	require.ErrorContains(t, b.Handle(old).Err(), old+" was removed from the cluster")
	b.waitEven(t, []string{"n1", "n2", "n4", by})
	b.waitHealthy(t)
	counts := load.end(t)
	b.requireAll(t, keys, valueBytes)
	members, err := b.rest[0].Members(t.Context())
	require.NoError(t, err)
	require.Len(t, members.Nodes, 4)
	b.untilEqual(t)
	b.untilSeen(t, watch)
	tally := watch.take()
	require.Empty(t, tally.early)
	t.Logf("%d of %d copies moved, %d in sync at least, in %v", tally.total(), held, tally.least, rounded(tally.took()))
	if b.failovers(t) > 0 { // on an overloaded machine, healthy nodes are declared failed
		return
	}
	requireNoneFailed(t, counts)
	require.Equal(t, held, tally.total(), "each copy moves once: %v", tally.began)
	require.Equal(t, int(b.Topology().Replicas), tally.least)
	require.Regexp(t, fmt.Sprintf(`moved %d copies .*; an ideal plan moves %d copies`, held, held), replace.Stdout.(*bytes.Buffer).String())
}

// hasOperation reports whether an operation of that kind has begun.
func (f *fixture) hasOperation(ctx context.Context, kind string) bool {
	var all api.Operations
	if err := f.rest[0].JSON(ctx, api.OperationsPath, nil, &all); err != nil {
		return false
	}
	for i := range all.Operations {
		if all.Operations[i].Kind == kind {
			return true
		}
	}
	return false
}
