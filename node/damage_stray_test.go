package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/node/store"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// strayFixture is a cluster of four nodes with three copies. Its last node has had both partitions.
type strayFixture struct {
	*fragile
	out  *member
	keys [fragilePartitions][]string
}

// newStrayFixture writes keys, and then removes the last node from some partitions. It is the primary of the
// others.
func newStrayFixture(t *testing.T, keyCount, valueBytes int, strays ...ring.PartitionID) *strayFixture {
	f := &strayFixture{fragile: newFragile(t, 1, 4, threeCopies)}
	f.out = f.members[3]
	for id := range ring.PartitionID(fragilePartitions) {
		f.coordinator.decide(t, id, func(p *ring.Partition) {
			joiner := slices.IndexFunc(f.members, func(m *member) bool { return !p.IsInSync(m.node.self()) })
			p.Joining = []ring.Replica{f.members[joiner].node.self()}
		})
		await.Until(t, "all nodes have the partition", func() bool {
			return len(f.coordinator.current().Partition(id).Joining) == 0
		})
	}
	for i := range keyCount {
		key := fmt.Sprintf("key-%03d", i)
		id := ring.PartitionOf([]byte(key), fragilePartitions)
		f.keys[id] = append(f.keys[id], key)
		f.put(key, f.noise(valueBytes))
	}
	f.fillPartition(0, 0)
	for id := range ring.PartitionID(fragilePartitions) {
		leaves, leads := f.members[2], f.out
		if slices.Contains(strays, id) {
			leaves, leads = f.out, f.members[0]
		}
		f.coordinator.decide(t, id, func(p *ring.Partition) {
			*p = without(*p, leaves.node.self())
			p.Primary = leads.node.self()
		})
	}
	await.Until(t, "the node has the new map", func() bool {
		return f.out.node.table.Load().Version == f.coordinator.current().Version
	})
	f.healthy()
	return f
}

// outrun writes to a partition, so that its stray copy is behind.
func (f *strayFixture) outrun(id ring.PartitionID) { f.put(f.keys[id][0], f.noise(100)) }

func (f *strayFixture) hasCopy(id ring.PartitionID) bool {
	return f.out.store.LastApplied(id) > 0
}

// requirePromptRepair requires that a check ends without damage, long before an intact stray copy is deleted.
func (f *strayFixture) requirePromptRepair() {
	began := time.Now()
	state := f.check(f.out, func() {})
	require.Empty(f.t, state.GetDamage())
	require.Zero(f.t, f.out.node.repairer.Damage().Pending)
	require.Less(f.t, time.Since(began), strayCheckInterval)
}

// A block is replaced as a whole, and a stray copy in it cannot be repaired. It must not delay the copies in use.
func TestDamagedBlockWithStrayCopy(t *testing.T) {
	for down := range 2 {
		t.Run(fmt.Sprintf("%d nodes down", down), func(t *testing.T) {
			bubble.Run(t, func(t *testing.T) {
				f := newStrayFixture(t, 8, 100, 0)
				f.outrun(0)
				for _, m := range f.members[3-down : 3] {
					f.kill(m)
					f.setState(m.id, ring.MemberDown)
					f.coordinator.decide(t, 0, func(p *ring.Partition) { *p = without(*p, m.node.self()) })
				}
				f.flipValue(f.out, f.keys[1][0], ".sst")
				f.requirePromptRepair()
				require.False(t, f.hasCopy(0))
				f.requireAnswers()
			})
		})
	}
}

// The stray copy comes last in the block, so an attempt that fetched in order would be repeated.
func TestRepairBesideStrayCopyFetchesOnce(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		const valueBytes = 300
		f := newStrayFixture(t, 6, valueBytes, 1)
		f.flipValue(f.out, f.keys[0][0], ".sst")
		f.requirePromptRepair()
		require.False(t, f.hasCopy(1))
		needed := len(f.keys[0])*valueBytes + len(f.want["filler"])
		require.InEpsilon(t, needed, f.out.node.repairer.Damage().FetchedBytes, 0.2)
		f.requireAnswers()
	})
}

func TestOnlyDamagedStrayCopiesAreDeletedEarly(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newStrayFixture(t, 120, 1000, 0, 1)
		f.flipValue(f.out, f.keys[1][len(f.keys[1])/2], ".sst")
		f.requirePromptRepair()
		require.True(t, f.hasCopy(0))
		require.False(t, f.hasCopy(1))
	})
}

// A table can have hundreds of stray copies, so one attempt must find them all.
func TestDamagedStrayCopiesAreDeletedTogether(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newStrayFixture(t, 8, 100, 0, 1)
		f.flipValue(f.out, f.keys[1][1], ".sst")
		_, err := f.out.node.checker.StartCheck(t.Context(), nil)
		require.NoError(t, err)
		await.Until(t, "a copy is deleted", func() bool { return !f.hasCopy(0) })
		f.pass(time.Millisecond)
		require.False(t, f.hasCopy(1))
	})
}

// A partition with one live copy may need its stray copy. The node then reports the damage, so that it loses its
// primaries.
func TestDamagedStrayCopyOfEndangeredPartitionStays(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newStrayFixture(t, 8, 100, 0)
		f.outrun(0)
		for _, m := range f.members[1:3] {
			f.setState(m.id, ring.MemberDown)
		}
		f.flipValue(f.out, f.keys[1][0], ".sst")
		began := time.Now()
		require.Contains(t, f.check(f.out, func() {}).GetDamage(), "partition 0")
		require.Less(t, time.Since(began), 15*time.Second)
		require.Len(t, f.concerns(f.out, concern.Damaged), 1)
		f.pass(2 * strayGracePeriod)
		require.True(t, f.hasCopy(0))
		require.Zero(t, f.out.node.repairer.Damage().FetchedBytes, "the retries fetch what they cannot use")

		f.setState(f.members[1].id, ring.MemberUp)
		await.Until(t, "the block is repaired", func() bool { return f.out.node.repairer.Damage().Pending == 0 })
		require.False(t, f.hasCopy(0))
		f.requireAnswers()
	})
}

// A node without a coordinator cannot know which copies the partition still has.
func TestDamagedStrayCopyStaysWithoutACoordinator(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newStrayFixture(t, 8, 100, 0)
		f.outrun(0)
		f.fabric.setCut("coordinator", string(f.out.id), true)
		f.pass(2 * maxHeartbeatResponseAge)
		f.flipValue(f.out, f.keys[0][1], ".sst")
		require.Contains(t, f.check(f.out, func() {}).GetDamage(), "no longer in use")
		require.True(t, f.hasCopy(0))
	})
}

// A damaged value blocks no other copy. Its stray copy stays, because it may have the only intact copy of another one.
func TestDamagedValueLeavesTheStrayCopy(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		f := newStrayFixture(t, 8, fragileLarge, 0)
		overwritten, needed := f.keys[0][0], f.keys[0][1]
		f.flipValue(f.out, overwritten, ".val")
		f.outrun(0)
		f.pass(time.Second) // the followers apply that write, and no longer serve the old version
		_, _, err := f.out.store.Get(0, []byte(overwritten))
		require.ErrorIs(t, err, store.ErrCorrupt)
		f.pass(strayGracePeriod / 2)
		require.NotZero(t, f.out.node.repairer.Damage().Pending)
		require.Empty(t, f.concerns(f.out, concern.Damaged))

		for _, m := range f.members[:3] {
			f.flipValue(m, needed, ".val")
		}
		f.requireAnswers()
		await.Until(t, "the damage ends", func() bool { return f.out.node.repairer.Damage().Pending == 0 })
		require.False(t, f.hasCopy(0))
	})
}
