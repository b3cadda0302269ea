package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

// rebuildOutAfter is well above the duration of a restart. An attempt with a longer restart is void.
const rebuildOutAfter = 10 * time.Second

// absence is a cluster of 5 nodes from which one is absent, first for a short while, then permanently.
type absence struct {
	*breakable
	watch      *moveWatch
	valueBytes int
	bytes      float64 // size of all keys and values
}

const awayNode = "n3"

func startAbsence(t *testing.T, keys, valueBytes int, partitions uint32) *absence {
	t.Helper()
	a := &absence{valueBytes: valueBytes, breakable: startBreakable(t, local.TopologySpec{
		Coordinators: 3, Nodes: 5, Gateways: 2, Partitions: partitions, OutAfter: rebuildOutAfter,
	}, isolation{})}
	a.watch = watchMoves(t, a.fixture)
	a.write(t, keys)
	a.bytes = float64(keys) * float64(valueBytes+len(keyOf(0)))
	return a
}

// write writes the given number of keys.
func (a *absence) write(t *testing.T, keys int) {
	t.Helper()
	a.putAll(t, keys, a.valueBytes)
}

// restarted is the result of a short absence.
type restarted struct {
	away           time.Duration // time until the node was ready
	took           time.Duration // time until all copies were in sync
	snapshots, log float64       // bytes that all nodes received
	moved          int           // copies that were started on other nodes
	withinOutDelay bool
}

// writtenAway is the number of keys that are written during the absence. The node must receive these writes later.
const writtenAway = 20

// restart kills the node. It restarts the node after the coordinators have reported it down and some keys were written.
func (a *absence) restart(t *testing.T) restarted {
	t.Helper()
	a.untilSeen(t, a.watch)
	a.watch.take()
	before := a.transfers(t)
	delete(before, awayNode) // the new process counts from zero
	began := time.Now()
	require.NoError(t, a.Kill(awayNode))
	a.until(t, awayNode+" is down", func(context.Context) bool { return !lives(a.watch.newest(), awayNode) })
	a.write(t, writtenAway)
	require.NoError(t, a.Start(awayNode))
	a.waitReady(t, awayNode)
	r := restarted{away: time.Since(began)}
	r.withinOutDelay = r.away < rebuildOutAfter
	a.waitHealthy(t)
	a.untilSeen(t, a.watch)
	r.took = time.Since(began)
	sent := a.transfers(t).since(before)
	r.snapshots, r.log = sent.sum("in snapshot"), sent.sum("in log")
	tally := a.watch.take()
	r.moved = tally.total()
	if r.moved > 0 {
		require.GreaterOrEqual(t, tally.first.Sub(began), rebuildOutAfter, "copies moved before the node was out")
	}
	return r
}

// rebuilt is the result of a long absence.
type rebuilt struct {
	took    time.Duration       // time from the start of the first copy until the last was in sync
	copies  int                 // re-replicated copies
	bytes   float64             // bytes that nodes received
	senders []string            // nodes that sent copies, with the amount
	takers  map[ring.NodeID]int // copies, by the map: a node counts no bytes of the log before it has learned that it joins
	atOnce  int                 // maximum number of joiners at a time
}

// lose kills the node and waits until other nodes hold all its copies.
func (a *absence) lose(t *testing.T) rebuilt {
	t.Helper()
	a.untilSeen(t, a.watch)
	held := copiesOf(a.watch.newest(), awayNode)
	a.watch.take()
	before := a.transfers(t)
	require.NoError(t, a.Kill(awayNode))
	others := slices.DeleteFunc(a.control.Nodes(), func(id string) bool { return id == awayNode })
	a.waitEven(t, others)
	a.untilSeen(t, a.watch)
	tally := a.watch.take()
	require.Equal(t, held, tally.total(), "each copy is made once: %v", tally.began)
	sent := a.transfers(t).since(before)
	r := rebuilt{took: tally.took(), copies: held, bytes: sent.sum("in "), takers: tally.began, atOnce: tally.most}
	for _, id := range others {
		if bytes := sent[id].sum("out "); bytes > 0 {
			r.senders = append(r.senders, fmt.Sprintf("%s %s", id, mib(bytes)))
		}
	}
	return r
}

// TestAbsence checks a short and a long absence. A node that restarts within the out-delay recovers from its own disk:
// no copy moves, and no snapshot is sent. After a longer absence, all other nodes send and receive the copies of the
// absent node.
func TestAbsence(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	a := startAbsence(t, 4000, 1<<10, 128)
	var short restarted
	untilNotVoid(t, func(int) (void string) {
		short = a.restart(t)
		t.Logf("back after %v: %.0f bytes of snapshots, %.0f of the log", rounded(short.away), short.snapshots, short.log)
		if short.withinOutDelay {
			return ""
		}
		a.waitEven(t, a.control.Nodes())
		return fmt.Sprintf("the restart took %v, and copies are re-replicated after %v", rounded(short.away), rebuildOutAfter)
	})
	require.Zero(t, short.moved)
	require.Zero(t, short.snapshots)
	require.Positive(t, short.log, "it was away")
	require.Less(t, short.log, 2*float64(writtenAway*(a.valueBytes+len(keyOf(0)))), "what was written meanwhile, and little else")

	long := a.lose(t)
	t.Logf("%d copies re-replicated in %v, sent by %v, taken in by %v, up to %d at a time", long.copies, rounded(long.took), long.senders,
		long.takers, long.atOnce)
	require.Len(t, long.senders, 4)
	require.Len(t, long.takers, 4)
	a.untilEqual(t)
}

// TestZones starts with 2 nodes in each of three zones. One zone gets a third node, and then a node fails and returns.
// The three copies of a partition must always be in three zones. The planner's test (TestZonesAreKeptApart) covers larger zones.
func TestZones(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	const size, partitions = 2, 64
	i := isolation{zones: map[string]string{}}
	for n := range 3*size + 1 {
		i.zones[fmt.Sprintf("n%d", n+1)] = string(rune('a' + n%3))
	}
	last := fmt.Sprintf("n%d", 3*size+1)
	i.later = []string{last}
	b := startBreakable(t, local.TopologySpec{
		// The out-delay is the minimum.
		Coordinators: 1, Nodes: 3*size + 1, Gateways: 1, Partitions: partitions, OutAfter: 3 * time.Second,
	}, i)
	watch := watchMoves(t, b.fixture)
	require.Zero(t, sharedZones(watch.newest()), "laid out")
	require.NoError(t, b.Start(last))
	b.waitSpread(t, watch, "joined", func(t *ring.Table) bool { return copiesOf(t, last) > 0 })
	const dead = "n2"
	require.NoError(t, b.Kill(dead))
	b.waitSpread(t, watch, "dead", func(t *ring.Table) bool { return copiesOf(t, dead) == 0 })
	require.NoError(t, b.Start(dead))
	b.waitSpread(t, watch, "back", func(t *ring.Table) bool { return copiesOf(t, dead) > 0 })
}

// waitSpread waits until all copies are in their places. It requires that no partition has two copies in one zone.
func (b *breakable) waitSpread(t *testing.T, watch *moveWatch, what string, so func(t *ring.Table) bool) {
	t.Helper()
	b.until(t, what, func(ctx context.Context) bool {
		now, err := b.rest[0].Rebalance(ctx)
		table := watch.newest()
		return err == nil && now.MovesLeft == 0 && so(table) && allInSync(table)
	})
	table := watch.newest()
	tally := watch.take()
	t.Logf("%s: %d copies moved, %d partitions with two copies in a zone", what, tally.total(), sharedZones(table))
	require.Zero(t, sharedZones(table), what)
}

// untilEqual waits until all copies of every partition exist and are equal, because backups apply the last commits a
// little later. It ignores a dead member without copies.
func (b *breakable) untilEqual(t *testing.T) {
	t.Helper()
	b.until(t, "all copies are equal", func(ctx context.Context) bool {
		_, equal, err := b.control.Unequal(ctx)
		return err == nil && equal == int(b.Topology().Partitions)
	})
}

// untilSeen waits until the watch also shows that no copy is in transfer.
func (f *fixture) untilSeen(t *testing.T, watch *moveWatch) {
	t.Helper()
	f.until(t, "the watch sees that nothing is on its way", func(context.Context) bool { return allInSync(watch.newest()) })
}

// allInSync reports whether every partition has all its copies in sync and none in transfer.
func allInSync(t *ring.Table) bool {
	for i := range t.Partitions {
		if p := &t.Partitions[i]; len(p.InSync) != int(t.Settings.Replicas) || len(p.Joining) > 0 {
			return false
		}
	}
	return true
}

// sharedZones counts the partitions with two copies in one zone.
func sharedZones(t *ring.Table) (n int) {
	for i := range t.Partitions {
		zones := map[string]bool{}
		for _, r := range t.Partitions[i].InSync {
			zones[t.Member(r.Node).Zone] = true
		}
		if len(zones) < len(t.Partitions[i].InSync) {
			n++
		}
	}
	return n
}
