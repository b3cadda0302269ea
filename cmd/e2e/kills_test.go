package e2e

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/gateway/api"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/proto/kverr"
	"github.com/kringdb/kring/ring"
)

const (
	joiner         = "n5"
	killPartitions = 32
	killKeys       = 2000
	// 1 MB a partition is several chunks of a snapshot. The rate limit lets only one of them pass at once.
	killValueBytes = 16 << 10
	slowBytes      = 64 << 10 // bytes per second and node, the lowest limit: a copy takes about ten seconds
	killTries      = 5
)

// TestKillsDuringMoves kills members while a fifth node receives copies, each in the middle of a transfer. It kills the
// node itself, the primary that sends the copy, a follower of the partition, and the leader of the coordinators. The only
// repair is to restart the killed member. In the end, copies must be even and no acknowledged write lost. No copy may
// be removed before another one is complete.
func TestKillsDuringMoves(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	b := startBreakable(t, local.TopologySpec{Coordinators: 3, Nodes: 5, Gateways: 2, Partitions: killPartitions}, isolation{later: []string{joiner}})
	watch := watchMoves(t, b.fixture)
	b.putAll(t, killKeys, killValueBytes)
	load := startLoad(t, b.store, contendedMix)
	// Copies move one at a time and at the lowest rate, whatever the client latency. With the guard on, enough clients
	// would hold copies back. On a busy machine with few clients, copies would move too fast. Transfers from a log get
	// the same rate as snapshots.
	b.limit(t, func(l *api.Limits) {
		l.NodeBytesPerSecond, l.RepairFloorBytesPerSecond, l.Guard.Off = slowBytes, slowBytes, true
		l.Transfers, l.TransfersPerNode = 1, 1
		l.Paused = true
	})
	watch.take()
	// Nodes receive limits with their heartbeats. Nothing moves before the joiner is a member, and that takes several
	// heartbeats of every node.
	require.NoError(t, b.Start(joiner))
	b.until(t, "the joiner is a member", func(context.Context) bool { return watch.newest().Member(joiner) != nil })
	b.limit(t, func(l *api.Limits) { l.Paused = false })

	for _, kill := range []struct {
		what string
		whom func(m move) string
	}{
		{"the joining node", func(m move) string { return joiner }},
		{"the primary, which sends it", func(m move) string { return m.source }},
		{"another that has a copy", func(m move) string { return m.follower }},
		{"the leader of the coordinators", func(move) string { return b.leader(t) }},
	} {
		b.killAmidMove(t, watch, kill.what, kill.whom)
	}
	b.limit(t, func(l *api.Limits) {
		l.NodeBytesPerSecond = unlimited
		l.Transfers, l.TransfersPerNode = 0, 0 // the defaults
	})
	b.waitEven(t, b.control.Nodes())
	b.waitHealthy(t)
	load.end(t)
	b.requireAll(t, killKeys, killValueBytes)
	b.untilEqual(t)
	b.untilSeen(t, watch)
	tally := watch.take()
	require.Empty(t, tally.early)
	b.joinIsDone(t)
	t.Logf("%d copies moved, %d fell behind, %d in sync at least, in %v", tally.total(), tally.behind, tally.least, rounded(tally.took()))
}

// getInTheEnd repeats a read that failed with an error other than NotFound. On a busy machine, such an error does not
// show that data is missing.
func (b *breakable) getInTheEnd(ctx context.Context, key []byte) ([]byte, error) {
	for attempt := 1; ; attempt++ {
		read, err := b.store.Get(ctx, string(key))
		if err == nil || kverr.CodeOf(err) == kverr.NotFound || attempt == maxAttempts {
			return read.Value, err
		}
	}
}

// joinIsDone requires that the node's join is the only operation and has succeeded.
func (f *fixture) joinIsDone(t *testing.T) {
	t.Helper()
	f.until(t, "the join is done", func(ctx context.Context) bool {
		var all api.Operations
		if err := f.rest[0].JSON(ctx, api.OperationsPath, nil, &all); err != nil {
			return false
		}
		return len(all.Operations) == 1 && all.Operations[0].Kind == "join" && all.Operations[0].State == "done"
	})
}

// move is a copy in transfer to the joiner.
type move struct {
	partition uint32
	source    string // the node that sends the copy
	follower  string // another node with a copy
}

// killAmidMove kills the member that whom returns while a copy is in transfer. It restarts the member, and tries again
// if the transfer had already ended.
func (b *breakable) killAmidMove(t *testing.T, watch *moveWatch, what string, whom func(m move) string) {
	t.Helper()
	for range killTries {
		m := b.awaitMove(t, watch)
		id := whom(m)
		require.NoError(t, b.Kill(id))
		amid := joins(watch.newest(), m.partition)
		require.NoError(t, b.Start(id))
		b.waitReady(t, id)
		if amid {
			t.Logf("killed %s (%s) while %s took in partition %d from %s", what, id, joiner, m.partition, m.source)
			return
		}
	}
	require.Fail(t, "no copy is on its way for long enough", "to kill %s", what)
}

// waitReady waits until a started member is ready.
func (f *fixture) waitReady(t *testing.T, id string) {
	t.Helper()
	m, ok := f.Topology().Member(id)
	require.True(t, ok)
	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	require.NoError(t, local.AwaitReady(ctx, m.Endpoint()+"/readyz"))
}

// awaitMove waits until the joiner has received a part of a copy whose partition has a follower.
func (b *breakable) awaitMove(t *testing.T, watch *moveWatch) (m move) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), healthyWithin)
	defer cancel()
	require.NoError(t, b.rest[0].Wait(ctx, func(ctx context.Context) (bool, string, error) {
		now, err := b.rest[0].Rebalance(ctx)
		if err != nil {
			return false, "", err
		}
		table := watch.newest()
		for _, tr := range now.Transfers {
			if tr.To != joiner || tr.BytesDone == 0 || tr.Phase == "waits" || !joins(table, tr.Partition) {
				continue
			}
			for _, r := range table.Partitions[tr.Partition].InSync {
				if string(r.Node) != tr.From {
					m = move{partition: tr.Partition, source: tr.From, follower: string(r.Node)}
				}
			}
		}
		return m.follower != "", fmt.Sprintf("a copy on its way: %s has %d copies; under way are %+v; %d moves left", joiner,
			copiesOf(table, joiner), now.Transfers, now.MovesLeft), nil
	}))
	return m
}

// joins reports whether the joiner is not yet in sync for the partition.
func joins(t *ring.Table, partition uint32) bool {
	p := &t.Partitions[partition]
	for _, r := range p.Joining {
		if r.Node == joiner {
			return true
		}
	}
	return false
}
