package node

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

// layout returns the first partition map of a cluster. The last empty members hold no copy.
func layout(t *testing.T, settings ring.Settings, nodes, empty int) *ring.Table {
	settings.ClusterID = "test"
	table := &ring.Table{Settings: settings}
	for i := range nodes {
		table.Members = append(table.Members, ring.Member{
			Node: ring.NodeID(fmt.Sprintf("n%04d", i)), Store: ring.StoreID(i + 1), Weight: ring.DefaultWeight, State: ring.MemberUp,
		})
	}
	var err error
	table.Partitions, err = ring.Initial(settings, table.Members[:nodes-empty])
	require.NoError(t, err)
	return table
}

// TestNeighbours: every node has at least two neighbours, and each of them keeps a link back.
func TestNeighbours(t *testing.T) {
	groups, single := inGroups, ring.Settings{Partitions: 64, Replicas: 1, MinInSync: 1}
	groups.Partitions = 1024
	for name, c := range map[string]struct {
		table *ring.Table
		most  int
	}{
		"1,000 nodes in groups": {layout(t, groups, 1000, 0), 3},
		"a node without copies": {layout(t, groups, 10, 1), 3},
		"one replica":           {layout(t, single, 20, 0), 2 * monitoringPeerCount},
		"three nodes":           {layout(t, single, 3, 0), 2},
	} {
		all := map[ring.Replica]map[ring.Replica]bool{}
		for _, m := range c.table.Members {
			all[m.Replica()] = permanentPeers(c.table, m.Replica())
		}
		for self, found := range all {
			require.GreaterOrEqual(t, len(found), minPartitionPeers, "%s: %v", name, self)
			require.LessOrEqual(t, len(found), c.most, "%s: %v", name, self)
			require.NotContains(t, found, self, name)
			for other := range found {
				require.True(t, all[other][self], "%s: %v and %v", name, self, other)
			}
		}
	}
}
