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
		others    []soundness
		may       bool
	}{
		{"two sound copies stay", 2, []soundness{sound, sound}, true},
		{"one of them is damaged", 2, []soundness{damaged, sound}, true},
		{"all are damaged", 2, []soundness{damaged, damaged}, false},
		{"one of them is not certainly alive", 2, []soundness{absent, sound}, false},
		{"all copies are needed for a write", 2, []soundness{sound}, false},
		{"the only copy", 1, nil, false},
	} {
		table := copiesOn(1+len(c.others), c.minInSync)
		judge := func(id ring.NodeID) soundness { return c.others[id[1]-'2'] }
		require.Equal(t, c.may, new(permits).ask(table, table.Members[0].Replica(), judge, time.Now()), c.name)
	}
}

// TestPermitsAreGivenInTurn: the partition map still shows the first node when the second asks.
func TestPermitsAreGivenInTurn(t *testing.T) {
	table, now := copiesOn(3, 2), time.Now()
	var p permits
	ask := func(i int, after time.Duration) bool {
		return p.ask(table, table.Members[i].Replica(), func(ring.NodeID) soundness { return sound }, now.Add(after))
	}
	require.True(t, ask(0, 0))
	require.False(t, ask(1, 0))
	require.True(t, ask(0, time.Second), "the answer may have been lost")
	require.True(t, ask(1, 2*permitLasts), "n1 has not used its permit")
}

func TestADamagedNodeIsNoPrimary(t *testing.T) {
	table, now := copiesOn(3, 2), time.Now()
	h := newHeartbeats(time.Second, time.Minute, 0)
	h.listen(now)
	for i, kind := range []concern.Kind{concern.Damaged, concern.ValuesLost, concern.DiskLow} {
		require.NoError(t, h.heard(&kringv1.HeartbeatRequest{
			Id: string(table.Members[i].Node), Load: new(kringv1.Load), Concerns: []*kringv1.Concern{concern.New(kind, "", "")},
		}, now))
	}
	v := h.view(table, func(ring.NodeID) bool { return true }, now)
	for i, want := range []soundness{damaged, sound, sound} {
		require.Equal(t, want, h.judgeSoundness(table, v)(table.Members[i].Node))
		require.Equal(t, want == sound, v.MayBePrimary(&table.Members[i]))
	}
}
