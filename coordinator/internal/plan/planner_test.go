package plan

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestPlannerNoticesThatThePrimaryHasOpened(t *testing.T) {
	table := drained(testTable(ring.Partition{Primary: rA, InSync: reps(rA, rB)}), "b")
	table.Settings.Replicas, table.Settings.MinInSync = 1, 1
	var planner Planner
	copies := func(opening bool) []ring.Replica {
		v := viewOf(table, Healthy)
		v["a"] = Condition{Opening: opening}
		_, err := planner.Refresh(inputOf(table, v, nil), func() time.Time { return time.Time{} })
		require.NoError(t, err)
		changes, _, _ := planner.Steps()
		return applyChanges(t, table, changes).Partitions[0].InSync
	}
	require.Equal(t, reps(rA, rB), copies(true))
	require.Equal(t, reps(rA), copies(false))
}

// Handovers for balance wait until no partition is degraded, so the re-replication that ends this must not wait for them. In a
// healthy cluster they can begin, and new targets wait for their end.
func TestRetryForRoomWaitsOnlyForHandoversThatCanBegin(t *testing.T) {
	for name, degraded := range map[string]bool{"degraded": true, "healthy": false} {
		t.Run(name, func(t *testing.T) {
			table := testTable(ring.Partition{Primary: rA, InSync: reps(rA, rB, rC)})
			for id := range ring.PartitionID(7) {
				table.Partitions = append(table.Partitions, ring.Partition{ID: id + 1, Epoch: 5, Primary: rA, InSync: reps(rA, rB, rC)})
			}
			table.Settings.Partitions = uint32(len(table.Partitions))
			var failed []ring.NodeID
			if degraded {
				table.Partitions[0].InSync, failed = reps(rA, rep("e")), []ring.NodeID{"e"}
			}
			roomy, crowded := viewOf(table, Failed, failed...), viewOf(table, Failed, failed...)
			for id, c := range crowded {
				c.Reported, c.Room = true, ring.Room{Ample: -1, Tight: -1}
				crowded[id] = c
			}

			var planner Planner
			now := time.Unix(1e9, 0)
			refresh := func(v View) (changes, handovers int) {
				_, err := planner.Refresh(inputOf(table, v, nil), func() time.Time { return now })
				require.NoError(t, err)
				c, h, _ := planner.Steps()
				return len(c), len(h)
			}
			changes, handovers := refresh(crowded)
			require.Zero(t, changes)
			require.Positive(t, handovers)
			now = now.Add(lowDiskReplanInterval)
			changes, _ = refresh(roomy)
			require.Equal(t, degraded, changes > 0)
		})
	}
}
