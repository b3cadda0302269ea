package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestReadyMeansItHasItsCopies(t *testing.T) {
	n1, n2, self, n4 := ring.Replica{Node: "n1", Store: 1}, ring.Replica{Node: "n2", Store: 2}, ring.Replica{Node: "n3", Store: 3}, ring.Replica{Node: "n4", Store: 4}
	oldDisk := ring.Replica{Node: "n3", Store: 99}
	set := func(r ...ring.Replica) []ring.Replica { return r }
	table := func(down ring.NodeID, inSync, joining []ring.Replica) *ring.Table {
		m := &ring.Table{Settings: ring.Settings{Replicas: 3}, Partitions: []ring.Partition{{Primary: n1, InSync: inSync, Joining: joining}}}
		for _, r := range set(n1, n2, self, n4) {
			state := ring.MemberUp
			if r.Node == down {
				state = ring.MemberDown
			}
			m.Members = append(m.Members, ring.Member{Node: r.Node, Store: r.Store, State: state})
		}
		return m
	}
	for name, c := range map[string]struct {
		table        *ring.Table
		ready, stays bool
	}{
		"in sync":                             {table("", set(n1, n2, self), nil), true, true},
		"behind":                              {table("", set(n1, n2), set(self)), false, false},
		"behind, and n2 is down":              {table("n2", set(n1, n2), set(self)), true, false},
		"the map still names its old disk":    {table("", set(n1, n2, oldDisk), nil), false, false},
		"its lost copy has no joiner yet":     {table("", set(n1, n2), nil), false, false},
		"its lost copy is made on n4":         {table("", set(n1, n2), set(n4)), false, false},
		"its lost copy was made on n4":        {table("", set(n1, n2, n4), nil), true, true},
		"it gets an additional copy":          {table("", set(n1, n2, n4), set(self)), true, true},
		"the copy of n4, which is down, lags": {table("n4", set(n1, n2), set(n4)), true, true},
		"another copy is missing":             {table("", set(n1, self), nil), true, true},
	} {
		var r catchUp
		require.Equal(t, c.ready, r.isDone(c.table, self), name)
		require.Equal(t, c.stays, r.isDone(table("", set(n1, n2), set(self)), self), name)
	}
	sidelined := table("", set(n1, n2), set(self))
	sidelined.Member(self.Node).Sidelined = true
	require.True(t, new(catchUp).isDone(sidelined, self), "it stays a joiner on purpose")
}
