package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/internal/testkit/await"
	"github.com/kringdb/kring/internal/testkit/slowtest"
	kringv1 "github.com/kringdb/kring/proto/kring/v1"
	"github.com/kringdb/kring/ring"
	"github.com/kringdb/kring/ring/ringpb"
)

// recorded returns a formed cluster of three nodes that all have the same partition map, and that map.
func recorded(t *testing.T) (*cluster, *ring.Table) {
	t.Helper()
	c := newCluster(t, 3, ring.Settings{Partitions: 16, Replicas: 3, MinInSync: 2})
	await.Until(t, "all nodes hold the table", func() bool {
		for _, m := range c.members {
			if held := m.node.table.Load(); held == nil || !held.Formed() || held.Version != c.coordinator.current().Version {
				return false
			}
		}
		return true
	})
	return c, c.members[0].node.table.Load()
}

func records(t *testing.T, n *Node, req *kringv1.GetRecordsRequest) *kringv1.GetRecordsResponse {
	t.Helper()
	resp, err := n.GetRecords(t.Context(), req)
	require.NoError(t, err)
	return resp
}

// sameEpochs checks that a node has reported the configurations in held.
func sameEpochs(t *testing.T, resp *kringv1.GetRecordsResponse, held *ring.Table) {
	t.Helper()
	require.Len(t, resp.GetConfigurations(), len(held.Partitions))
	for i, p := range resp.GetConfigurations() {
		got, want := ringpb.ToPartition(p), held.Partitions[i]
		require.Equal(t, want.Epoch, got.Epoch)
		require.Equal(t, want.InSync, got.InSync)
		require.Equal(t, want.Primary, got.Primary)
	}
}

// TestRecordsOutliveARestart: a running node reports the decisions that it knows. After a restart without a
// coordinator, it reports them from its disk alone.
func TestRecordsOutliveARestart(t *testing.T) {
	c, held := recorded(t)
	m := c.members[0]
	resp := records(t, m.node, &kringv1.GetRecordsRequest{WithTable: true})
	require.Equal(t, held.Version, resp.GetTableVersion())
	require.Equal(t, "n1", resp.GetMember().GetNodeId())
	table, err := ringpb.ToTable(resp.GetTable())
	require.NoError(t, err)
	require.Equal(t, held.Partitions, table.Partitions)
	sameEpochs(t, resp, held)
	require.Nil(t, records(t, m.node, &kringv1.GetRecordsRequest{}).GetTable())

	c.coordinator.server.Stop()
	c.kill(m)
	c.start(m)
	resp = records(t, m.node, &kringv1.GetRecordsRequest{WithTable: true})
	require.Zero(t, resp.GetTableVersion())
	require.Nil(t, resp.GetTable())
	require.Equal(t, "test", resp.GetClusterId())
	require.Equal(t, held.Settings, ringpb.ToSettings(resp.GetSettings()))
	sameEpochs(t, resp, held)
}

// TestDecisionsOfBeforeARestoreAreRefused: after a node has answered restored coordinators, it ignores the decisions of
// others, because its answer did not contain them.
func TestDecisionsOfBeforeARestoreAreRefused(t *testing.T) {
	c, held := recorded(t)
	n := c.members[0].node
	c.coordinator.server.Stop()
	take := func(version uint64) bool {
		table := *held
		table.Version = version
		n.applyMap(&table)
		return n.tableVersion() == version
	}
	v := held.Version
	require.True(t, take(v+1))
	records(t, n, &kringv1.GetRecordsRequest{})
	records(t, n, &kringv1.GetRecordsRequest{TablesAbove: v + 100, ClusterId: "another"})
	records(t, n, &kringv1.GetRecordsRequest{TablesAbove: v + 100})
	require.True(t, take(v+2), "no coordinator of this cluster that will decide has asked")
	records(t, n, &kringv1.GetRecordsRequest{TablesAbove: v + 100, ClusterId: "test"})
	records(t, n, &kringv1.GetRecordsRequest{TablesAbove: v + 50, ClusterId: "test"})
	require.False(t, take(v+3))
	require.False(t, take(v+100))
	require.True(t, take(v+101))
}

// TestDecisionsOfBeforeARestoreAreRefusedAfterARestart: a restarted node still ignores the old coordinators. If they
// accept its start, that does not count, because the restored ones would not know of that start.
func TestDecisionsOfBeforeARestoreAreRefusedAfterARestart(t *testing.T) {
	slowtest.Mark(t)
	c, held := recorded(t)
	m := c.members[0]
	above := held.Version + 1000
	records(t, m.node, &kringv1.GetRecordsRequest{TablesAbove: above, ClusterId: "test"})
	c.kill(m)
	registers := func() int {
		c.coordinator.mu.Lock()
		defer c.coordinator.mu.Unlock()
		return c.coordinator.registers
	}
	before := registers()
	c.start(m)
	await.Until(t, "the node asks again, though it has been accepted", func() bool { return registers() >= before+2 })
	_, starts := m.store.Starts()
	require.NotEmpty(t, starts, "it does not count as accepted")
	n := m.node
	table := *held
	table.Version = above
	n.applyMap(&table)
	require.Zero(t, n.tableVersion())
	require.Equal(t, above, records(t, n, &kringv1.GetRecordsRequest{}).GetTablesAbove())

	c.coordinator.mu.Lock()
	c.coordinator.update(func(t *ring.Table) *ring.Table {
		next := *t
		next.Version = above
		return &next
	})
	c.coordinator.mu.Unlock()
	await.Until(t, "the node follows the restored coordinators", func() bool { return n.tableVersion() > above })
	_, starts = m.store.Starts()
	require.Empty(t, starts)
}
