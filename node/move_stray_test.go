package node

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/spare"
	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/bubble"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	"github.com/kringdb/kring/node/internal/replica"
	"github.com/kringdb/kring/ring"
)

// TestVirtualStrayCopy removes a node from a partition. The node keeps its copy while the partition lacks copies, and
// while the node cannot know whether it does. After that, the node deletes the copy. When it joins the partition again,
// it gets a full copy.
func TestVirtualStrayCopy(t *testing.T) {
	slowtest.Mark(t)
	bubble.Run(t, func(t *testing.T) {
		v := newVirtual(t, 4, ring.Settings{Partitions: 2, Replicas: 3, MinInSync: 2})
		cl := v.client()
		v.healthy()
		for i := range 100 {
			_, err := cl.Put(t.Context(), fmt.Appendf(nil, "key %d", i), make([]byte, 1000))
			require.NoError(t, err)
		}
		p := v.coordinator.current().Partitions[0]
		member := func(which func(r ring.Replica) bool) *member {
			return v.members[slices.IndexFunc(v.members, func(m *member) bool { return which(m.node.self()) })]
		}
		out := member(func(r ring.Replica) bool { return p.IsInSync(r) && r != p.Primary })
		in := member(func(r ring.Replica) bool { return !p.IsInSync(r) })
		keys := func() uint64 {
			c, err := out.store.Count(0)
			require.NoError(t, err)
			return c.Keys
		}
		v.pass(time.Second) // followers apply what the primary's beacons say is committed
		had := keys()
		require.NotZero(t, had)

		v.fabric.isolate(string(in.id), true)
		v.coordinator.decide(t, 0, func(p *ring.Partition) {
			p.InSync = slices.DeleteFunc(p.InSync, func(r ring.Replica) bool { return r == out.node.self() })
			p.Joining = []ring.Replica{in.node.self()}
		})
		v.pass(2 * time.Minute)
		require.Equal(t, had, keys(), "the partition has two copies without it")
		v.fabric.isolate(string(in.id), false)
		v.healthy()
		v.pass(strayGracePeriod - strayCheckInterval)
		require.Equal(t, had, keys())
		v.fabric.isolate(string(out.id), true)
		v.pass(2 * time.Minute)
		require.Equal(t, had, keys(), "it knows nothing of what has happened since")
		v.fabric.isolate(string(out.id), false)
		require.Eventually(t, func() bool { return keys() == 0 }, 2*strayGracePeriod, time.Second)

		v.kill(out)
		v.start(out)
		v.healthy()
		require.Zero(t, keys(), "nor does a restart bring it back")
		v.coordinator.decide(t, 0, func(p *ring.Partition) {
			p.InSync = slices.DeleteFunc(p.InSync, func(r ring.Replica) bool { return r == in.node.self() })
			p.Joining = []ring.Replica{out.node.self()}
		})
		v.healthy()
		await.Until(t, "a full copy again", func() bool { return keys() == had })
	})
}

func TestStrayRules(t *testing.T) {
	member := func(node ring.NodeID, store ring.StoreID, state ring.MemberState) ring.Member {
		return ring.Member{Node: node, Store: store, State: state}
	}
	table := &ring.Table{
		Settings: ring.Settings{Partitions: 1, Replicas: 3, MinInSync: 2},
		Members:  []ring.Member{member("n1", 1, ring.MemberUp), member("n2", 2, ring.MemberUp), member("n3", 3, ring.MemberDraining)},
		Partitions: []ring.Partition{{
			Epoch: 5, Primary: ring.Replica{Node: "n1", Store: 1}, InSync: []ring.Replica{{Node: "n1", Store: 1}, {Node: "n2", Store: 2}, {Node: "n3", Store: 3}},
		}},
	}
	stray, isStrayRedundant := replica.Stray{Epoch: 5}, strayRule(spare.CanDeleteStray).permits
	require.True(t, isStrayRedundant(table, stray, nil))
	require.False(t, isStrayRedundant(table, replica.Stray{Epoch: 6}, nil), "the protocol knows of more")
	require.False(t, isStrayRedundant(table, replica.Stray{Epoch: 4}, nil))
	require.False(t, isStrayRedundant(table, replica.Stray{Partition: 1, Epoch: 5}, nil))
	require.False(t, isStrayRedundant(table.WithMember(2, member("n2", 2, ring.MemberDown)), stray, nil), "a copy is on a node that is down")
	require.False(t, isStrayRedundant(table.WithMember(2, member("n2", 4, ring.MemberUp)), stray, nil), "a copy's disk is gone")
	require.False(t, isStrayRedundant(table.WithoutMember(2, "n2"), stray, nil))
	p := table.Partitions[0].Clone()
	p.InSync, p.Joining = p.InSync[:2], p.InSync[2:]
	require.False(t, isStrayRedundant(table.WithPartition(2, p), stray, nil), "one joins")

	for _, c := range []struct {
		replicas, minInSync uint32
		needed              int
	}{{3, 2, 2}, {3, 1, 2}, {3, 3, 3}, {5, 3, 3}, {2, 1, 2}, {1, 1, 1}} {
		table.Settings.Replicas, table.Settings.MinInSync = c.replicas, c.minInSync
		for live := range 4 {
			p.InSync, p.Joining = table.Partitions[0].InSync[:live], nil
			got := strayRule(spare.CanDeleteDamagedStray).permits(table.WithPartition(2, p), stray, nil)
			require.Equal(t, live >= c.needed, got, "a damaged copy with %d live ones: %+v", live, c)
		}
	}
}
