package weigh

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/kringdb/kring/ring"
)

func TestAPartitionIsHotBeforeItHasAWeight(t *testing.T) {
	table := &ring.Table{Members: []ring.Member{{Node: "n1"}, {Node: "n2"}}, Partitions: make([]ring.Partition, 64)}
	sample := NewSample(64)
	for i := range table.Partitions {
		table.Partitions[i].Primary.Node, sample.Load[i] = table.Members[i%2].Node, 10
	}
	targets := []ring.NodeTarget{{Node: "n1", LoadShare: 0.5}, {Node: "n2", LoadShare: 0.5}}
	sample.Load[7] = 30
	require.Empty(t, Balance(table, nil, &sample, targets).GetHeavy(), "n2 has about its share")
	sample.Load[7] = 300
	b := Balance(table, nil, &sample, targets)
	require.Len(t, b.GetHeavy(), 1)
	require.True(t, b.GetHeavy()[0].GetHot())
	require.EqualValues(t, 7, b.GetHeavy()[0].GetPartition())
	require.Zero(t, b.GetHotPartitions(), "the planner has not acted")
}

// During a join, each old node has more than its share, whatever the load of its partitions.
func TestAJoinMakesNoPartitionHot(t *testing.T) {
	table := &ring.Table{Partitions: make([]ring.Partition, 1024)}
	var targets []ring.NodeTarget
	for _, node := range []ring.NodeID{"n1", "n2", "n3", "n4"} {
		table.Members = append(table.Members, ring.Member{Node: node})
		targets = append(targets, ring.NodeTarget{Node: node, LoadShare: 0.25})
	}
	sample := NewSample(1024)
	for i := range table.Partitions {
		table.Partitions[i].Primary.Node, sample.Load[i] = table.Members[i%3].Node, 2
	}
	sample.Load[1], sample.Load[4] = 5, 6 // they have a few more keys
	require.Empty(t, Balance(table, nil, &sample, targets).GetHeavy())

	for i := range 15 {
		sample.Load[3*i] = 13
	}
	heavy := Balance(table, nil, &sample, targets).GetHeavy()
	require.Len(t, heavy, 15, "together they overload n1")
	for _, h := range heavy {
		require.Equal(t, "n1", h.GetPrimary())
	}
}
