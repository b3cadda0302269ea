package role

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestFloorsTellARestoreFromARecovery(t *testing.T) {
	for _, floor := range []uint64{0, ring.OverrideGap, 7<<32 + 12345} {
		for _, ahead := range []uint64{0, 1, floorStep - ring.OverrideGap%floorStep, 1 << 44} {
			raised := NextLosslessSeq(floor, floor+ahead) + ring.OverrideGap
			require.True(t, IsLosslessFloorChange(floor, raised))
			require.False(t, IsLosslessFloorChange(raised, floor))
			recovered := NextLossySeq(floor, floor+ahead) + ring.OverrideGap
			require.False(t, IsLosslessFloorChange(floor, recovered))
			require.False(t, IsLosslessFloorChange(floor, NextLosslessSeq(recovered, recovered+ahead)+ring.OverrideGap), "a later restore hides no recovery")
		}
	}
}

func TestWritableNeedsOnePartitionThatTakesWrites(t *testing.T) {
	a, b := ring.Replica{Node: "a", Store: 1}, ring.Replica{Node: "b", Store: 2}
	for name, c := range map[string]struct {
		change   func(*ring.Table)
		writable bool
	}{
		"healthy":           {func(*ring.Table) {}, true},
		"draining":          {func(t *ring.Table) { t.Members[0].State = ring.MemberDraining }, true},
		"one of two":        {func(t *ring.Table) { t.Partitions[0].InSync = []ring.Replica{a} }, true},
		"recovered":         {func(t *ring.Table) { t.Members[1].State, t.Partitions[0].Recovered = ring.MemberDown, true }, true},
		"too few copies":    {func(t *ring.Table) { t.Members[1].State = ring.MemberDown }, false},
		"on replaced disks": {func(t *ring.Table) { t.Members[0].Store, t.Members[1].Store = 3, 4 }, false},
		"not formed":        {func(t *ring.Table) { t.Partitions = nil }, false},
		"read-only":         {func(t *ring.Table) { t.Settings.Fence.Mode = ring.FenceReadOnly }, false},
	} {
		table := &ring.Table{
			Settings:   ring.Settings{MinInSync: 2},
			Members:    []ring.Member{{Node: "a", Store: 1, State: ring.MemberUp}, {Node: "b", Store: 2, State: ring.MemberUp}},
			Partitions: []ring.Partition{{Primary: a, InSync: []ring.Replica{a, b}}, {ID: 1, Primary: b, InSync: []ring.Replica{a, b}}},
		}
		c.change(table)
		require.Equal(t, c.writable, CheckWritable(table, table.Settings.Fence) == nil, name)
	}
}
