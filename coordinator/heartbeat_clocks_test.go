package coordinator

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
)

// clocksOf returns the clocks that nodes receive. walls and kept are the errors of the nodes' wall clocks and kept
// times. own is how far the clock of this coordinator is behind.
func clocksOf(t *testing.T, own time.Duration, walls, kept []time.Duration) (*heartbeatTracker, *ring.Table, *kringv1.Clocks) {
	t.Helper()
	table, h := new(ring.Table), listener()
	for n := range walls {
		b := beatOf(n+1, 1)
		table.Members = append(table.Members, ring.Member{
			Node: ring.NodeID(b.GetId()), Store: ring.StoreID(b.GetStoreId()), Boot: 1, State: ring.MemberUp,
		})
		at := 900 + 10*n // heartbeats arrive at different times
		b.UnixNanos = after(at).Add(own + walls[n]).UnixNano()
		if n < len(kept) {
			b.KeptUnixNanos = after(at).Add(own + kept[n]).UnixNano()
		}
		require.NoError(t, h.recordHeartbeat(b, after(at)))
	}
	h.clusterClocks(table, after(990))
	return h, table, h.clusterClocks(table, after(1000)) // the first readings, carried forward
}

func TestClocksAreThoseOfMost(t *testing.T) {
	const far = 8 * time.Hour
	for name, c := range map[string]struct {
		own                time.Duration
		walls, kept        []time.Duration
		from, to           time.Duration
		keptFrom, keptTo   time.Duration
		keptTold, leadsAll bool
	}{
		"one of three is ahead":         {walls: []time.Duration{far, 0, 0}, leadsAll: false},
		"this coordinator is behind":    {own: far, walls: []time.Duration{0, 0, 0}, from: far, to: far, leadsAll: true},
		"one node and its coordinator":  {walls: []time.Duration{far}, from: 0, to: far, leadsAll: true},
		"the wrong one keeps the time":  {walls: []time.Duration{far, 0, 0}, kept: []time.Duration{0, 0, 0}, keptTold: true, leadsAll: true},
		"one keeps another time":        {walls: []time.Duration{0, 0, 0}, kept: []time.Duration{0, far, 0}, keptTold: true},
		"two keep times that are apart": {walls: []time.Duration{0, 0, 0}, kept: []time.Duration{0, far}, keptTold: true, keptTo: far, leadsAll: true},
	} {
		h, table, got := clocksOf(t, c.own, c.walls, c.kept)
		at := func(off time.Duration) int64 { return after(1000).Add(off).UnixNano() }
		require.Equal(t, []int64{at(c.from), at(c.to)}, []int64{got.GetWallFrom(), got.GetWallTo()}, name)
		if c.keptTold {
			require.Equal(t, []int64{at(c.keptFrom), at(c.keptTo)}, []int64{got.GetKeptFrom(), got.GetKeptTo()}, name)
		} else {
			require.Zero(t, got.GetKeptFrom(), name)
		}
		require.Equal(t, c.from != c.to, got.GetEarly(), "%s: a tie gives only a guess", name)
		v, all := h.healthView(table, gossipAlive, after(1000)), true
		for i := range table.Members {
			all = all && v.MayBePrimary(&table.Members[i])
		}
		require.Equal(t, c.leadsAll, all, name)
	}
}

// TestWallIsThatOfMost checks that a leader with a wrong clock uses the clocks of the nodes. Otherwise it would
// misjudge how long nodes have been down.
func TestWallIsThatOfMost(t *testing.T) {
	for _, own := range []time.Duration{0, 12 * time.Hour, -12 * time.Hour} {
		h, table, _ := clocksOf(t, own, []time.Duration{0, 0, 0}, nil)
		require.Equal(t, after(1000).Add(own).UnixNano(), h.clusterTime(table, after(1000)).UnixNano())
	}
}

func TestClocksAreEarlyAfterAnElection(t *testing.T) {
	h := listener()
	require.True(t, h.clusterClocks(new(ring.Table), after(100)).GetEarly())
	require.False(t, h.clusterClocks(new(ring.Table), after(1000)).GetEarly())
}

func TestLeadersClockAloneIsNoAnswer(t *testing.T) {
	h, b := listener(), beatOf(1, 1)
	table := &ring.Table{Members: []ring.Member{{Node: ring.NodeID(b.GetId()), Store: ring.StoreID(b.GetStoreId()), Boot: 1}}}
	h.clusterTime(table, after(1000))
	b.UnixNanos = after(1010).Add(-time.Hour).UnixNano()
	require.NoError(t, h.recordHeartbeat(b, after(1010)))
	got := h.clusterClocks(table, after(1010))
	require.Equal(t, b.GetUnixNanos(), got.GetWallFrom())
	require.True(t, got.GetEarly())
}
