package coordinator

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/concern"
)

// copiesOn returns a partition map with one partition, which is in sync on all of its nodes.
func copiesOn(nodes int, minInSync uint32) *ring.Table {
	t := &ring.Table{Settings: ring.Settings{MinInSync: minInSync}, Partitions: make([]ring.Partition, 1)}
	for i := range nodes {
		m := ring.Member{Node: ring.NodeID(fmt.Sprint("n", i+1)), Store: ring.StoreID(i + 1), State: ring.MemberUp}
		t.Members, t.Partitions[0].InSync = append(t.Members, m), append(t.Partitions[0].InSync, m.Replica())
	}
	return t
}

func TestWhoMayGiveUpAStore(t *testing.T) {
	for _, c := range []struct {
		name      string
		minInSync uint32
		others    []storeHealth
		may       bool
	}{
		{"two sound copies stay", 2, []storeHealth{storeHealthy, storeHealthy}, true},
		{"one of them is damaged", 2, []storeHealth{storeDamaged, storeHealthy}, true},
		{"all are damaged", 2, []storeHealth{storeDamaged, storeDamaged}, false},
		{"one of them is not certainly alive", 2, []storeHealth{storeUnavailable, storeHealthy}, false},
		{"all copies are needed for a write", 2, []storeHealth{storeHealthy}, false},
		{"the only copy", 1, nil, false},
	} {
		table := copiesOn(1+len(c.others), c.minInSync)
		healthOf := func(id ring.NodeID) storeHealth { return c.others[id[1]-'2'] }
		require.Equal(t, c.may, new(wipePermits).tryGrant(table, table.Members[0].Replica(), healthOf, time.Now()), c.name)
	}
}

// TestPermitsAreGivenInTurn: the partition map still shows the first node when the second asks.
func TestPermitsAreGivenInTurn(t *testing.T) {
	table, now := copiesOn(3, 2), time.Now()
	var p wipePermits
	ask := func(i int, after time.Duration) bool {
		return p.tryGrant(table, table.Members[i].Replica(), func(ring.NodeID) storeHealth { return storeHealthy }, now.Add(after))
	}
	require.True(t, ask(0, 0))
	require.False(t, ask(1, 0))
	require.True(t, ask(0, time.Second), "the answer may have been lost")
	require.True(t, ask(1, 2*wipePermitDuration), "n1 has not used its permit")
}

func TestADamagedNodeIsNoPrimary(t *testing.T) {
	table, now := copiesOn(3, 2), time.Now()
	h := newHeartbeatTracker(time.Second, time.Minute, 0)
	h.startListening(now)
	for i, kind := range []concern.Kind{concern.Damaged, concern.ValuesLost, concern.DiskLow} {
		require.NoError(t, h.recordHeartbeat(&kringv1.HeartbeatRequest{
			Id: string(table.Members[i].Node), Load: new(kringv1.Load), Concerns: []*kringv1.Concern{concern.New(kind, "", "")},
		}, now))
	}
	v := h.healthView(table, func(ring.NodeID) bool { return true }, now)
	for i, want := range []storeHealth{storeDamaged, storeHealthy, storeHealthy} {
		require.Equal(t, want, h.classifyStores(table, v)(table.Members[i].Node))
		require.Equal(t, want == storeHealthy, v.MayBePrimary(&table.Members[i]))
	}
}
