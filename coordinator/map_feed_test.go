package coordinator

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/coordinator/state/statetest"
	"github.com/kringdb/kring/ring"
)

// TestMapFeedMergesWhatAWatcherMissed checks that one merged change brings a watcher to the newest partition map, however
// many changes it has missed.
func TestMapFeedMergesWhatAWatcherMissed(t *testing.T) {
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 2))
		s := statetest.Formed(t)
		f := newMapFeed()
		f.publish(s.State.Published())
		seen := []*ring.Table{s.State.Table}
		for range 150 {
			for range 1 + r.IntN(3) {
				s.Index++
				s.State.Apply(s.Index, statetest.RandomCommand(r, s.State.Table)) // refused commands belong to the mix
			}
			if s.State.Table.Version == f.table().Version {
				continue
			}
			f.publish(s.State.Published())
			seen = append(seen, f.table())
			old := seen[r.IntN(len(seen))]
			if old.Version == f.table().Version {
				continue
			}
			change, ok := f.changesSince(old.Version)
			require.True(t, ok)
			got, err := ring.Apply(old, change)
			require.NoError(t, err)
			require.Equal(t, f.table(), got)
		}
	}
}

// A coordinator that catches up publishes a failure and the return as one empty change.
func TestMapFeedContinuesOnlyItsOwnVersions(t *testing.T) {
	f, up := newMapFeed(), ring.Member{Node: "n1", State: ring.MemberUp}
	before := new(ring.Table).WithMember(1, up)
	between := before.WithMember(2, ring.Member{Node: "n1", State: ring.MemberDown})
	f.publish(before)
	f.publish(between.WithMember(3, up))
	_, ok := f.changesSince(between.Version)
	require.False(t, ok, "the watcher would keep n1 down")
	_, ok = f.changesSince(before.Version)
	require.True(t, ok)
}

func TestMapFeedForgets(t *testing.T) {
	f := newMapFeed()
	table := &ring.Table{Version: 1, Settings: ring.Settings{ClusterID: "k", Partitions: 1}}
	f.publish(table)
	_, ok := f.changesSince(0)
	require.False(t, ok, "settings do not travel in changes")
	for v := uint64(2); v < 3*maxMapChanges; v++ {
		table = table.WithMember(v, ring.Member{Node: "n1", Boot: v})
		f.publish(table)
		require.LessOrEqual(t, len(f.history), maxMapChanges)
	}
	_, ok = f.changesSince(5)
	require.False(t, ok)
	change, ok := f.changesSince(table.Version - 3)
	require.True(t, ok)
	require.Len(t, change.Members, 1)
	_, ok = f.changesSince(table.Version + 1)
	require.False(t, ok)
}

func TestMapFeedBoundsItems(t *testing.T) {
	f := newMapFeed()
	table := &ring.Table{Version: 1, Settings: ring.Settings{ClusterID: "k", Partitions: ring.MaxPartitions},
		Partitions: make([]ring.Partition, ring.MaxPartitions)}
	f.publish(table)
	for v := uint64(2); v < 12; v++ {
		next := make([]ring.Partition, len(table.Partitions))
		for i := range next {
			next[i] = ring.Partition{ID: ring.PartitionID(i), Epoch: ring.Epoch(v)}
		}
		table = table.WithPartitions(v, next...)
		f.publish(table)
		require.LessOrEqual(t, f.historyItems, maxMapChangeItems)
	}
}
