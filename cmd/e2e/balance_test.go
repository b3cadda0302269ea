package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/bench/faults"
	"github.com/kringdb/kring/cmd/internal/local"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/ring"
)

const (
	hotTagEvery                     = 10 * time.Millisecond // between two reads of a hot tag
	largeTagValues, largeValueBytes = 96, 512 << 10
)

// skew makes some hash tags hot until the test ends, and the first of them large. Their primaries begin on one node. It returns the tags
// once the leader has weighed both.
func (b *breakable) skew(t *testing.T, node ring.NodeID, count int) (tags []string) {
	t.Helper()
	table := watchMoves(t, b.fixture).newest()
	var taken []ring.PartitionID
	for i := 0; len(tags) < count; i++ {
		tag := fmt.Sprintf("{skew%d}", i)
		if id := ring.PartitionOf([]byte(tag), table.Settings.Partitions); table.Partitions[id].Primary.Node == node && !slices.Contains(taken, id) {
			tags, taken = append(tags, tag), append(taken, id)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var reading sync.WaitGroup
	t.Cleanup(func() { cancel(); reading.Wait() })
	for _, tag := range tags {
		_, err := b.store.Put(ctx, tag, []byte("hot"), faults.PutOptions{})
		require.NoError(t, err)
		reading.Go(func() {
			for ticks := time.Tick(hotTagEvery); ctx.Err() == nil; <-ticks {
				// Other tests check the errors.
				if value, err := b.get(ctx, 0, []byte(tag)); err == nil && string(value) != "hot" {
					t.Errorf("%s is %q", tag, value)
				}
			}
		})
	}
	for i := range largeTagValues {
		_, err := b.store.Put(ctx, fmt.Sprint(tags[0], i), make([]byte, largeValueBytes), faults.PutOptions{})
		require.NoError(t, err)
	}
	await.Until(t, "the leader weighs the tags", func() bool {
		<-time.After(time.Second)
		events := operate(t, b.fixture).ok(t, "events")
		return strings.Contains(events, "hot partition") && strings.Contains(events, "1 large partition")
	})
	return tags
}

// TestSkewInGroups changes to groups under load. Hot tags then get a node each, and the groups end again.
func TestSkewInGroups(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	b := startBreakable(t, local.TopologySpec{Coordinators: 1, Nodes: 6, Gateways: 1, Partitions: 64}, isolation{})
	b.succeeds(t, "sideline", "--auto", "off")
	b.putAll(t, 200, 100)
	watch := watchMoves(t, b.fixture)
	withinGroups := func() bool {
		table := watch.newest()
		return table.Settings.GroupSize == 3 && !slices.ContainsFunc(table.Partitions, func(p ring.Partition) bool {
			group := table.Member(p.Primary.Node).Group
			return group == 0 || slices.ContainsFunc(p.InSync, func(r ring.Replica) bool { return table.Member(r.Node).Group != group })
		})
	}
	require.Regexp(t, `group 2 of 2: n\d, n\d, n\d`, b.succeeds(t, "groups", "3", "--dry-run"))
	b.loaded(t, 0, "", func(func() map[string]uint64) { b.succeeds(t, "groups", "3", "--wait") })
	await.Until(t, "each partition is within a group", withinGroups)

	tags := b.skew(t, "n1", 4)
	await.Until(t, "each hot tag has a node of its own", func() bool {
		table, primaries := watch.newest(), map[ring.NodeID]bool{}
		for _, tag := range tags {
			primaries[table.Partitions[ring.PartitionOf([]byte(tag), table.Settings.Partitions)].Primary.Node] = true
		}
		return len(primaries) == len(tags) && withinGroups()
	})
	await.Until(t, "the status names the large partition", func() bool {
		return strings.Contains(strings.Join(strings.Fields(b.status(t)), " "), `its largest key is "`+tags[0])
	})
	b.succeeds(t, "groups", "--none", "--wait")
	await.Until(t, "no node has a group", func() bool {
		return !slices.ContainsFunc(watch.newest().Members, func(m ring.Member) bool { return m.Group != 0 })
	})
}
