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
